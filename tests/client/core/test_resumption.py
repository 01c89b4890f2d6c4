"""When a subscriber stops looking for a node that has its messages."""

from balsadb.client.core.call import ClerkOptions, Connect, Send
from balsadb.client.core.router import Router
from balsadb.client.failover.connection import FailoverConnection
from balsadb.client.failover.policy import Policy
from balsadb.client.failover.state import ConnectionState
from balsadb.resp.encode import encode_reply
from balsadb.resp.parser import CommandParser
from client.core.test_core import SERVERS, Highest

MEMBERS = [[0, 16383, *[[host.encode(), port] for host, port in SERVERS]]]
REPLIES = {
    b"HELLO": encode_reply([b"tag", MEMBERS, 0], False),
    b"HEARTBEAT": b"$4\r\nbeat\r\n",
    b"POSITIONS": b"+OK\r\n",
    b"news": b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n-tag POSITION log 7 0 0\r\n",
    b"log 7 0 0": b"-COMPACTED no\r\n",
}
"""By the last word of a command."""


def test_one_node_that_refuses_twice_ends_it_if_no_other_answers():
    core = Router(SERVERS, ClerkOptions(fail_fast=False), Highest(), secure=True, raw=True)
    connection = FailoverConnection(ConnectionState(), Policy(core, 100), {})
    connection.enqueue([[b"SUBSCRIBE", b"news"]])
    now, resumptions, numbers = 1.0, 0, []
    while now < 30 and not connection.has_ended:
        now += 0.05
        core.tick(now)
        connection.advance(now)
        if connection.take_ready():  # the confirmation
            core.lost(numbers[-1], "cut", now)
        for action in core.actions(now):
            if isinstance(action, Send):
                words = [argv[-1] for argv in CommandParser().feed(action.data)]
                resumptions += words.count(b"log 7 0 0")
                core.received(action.number, b"".join(REPLIES[word] for word in words), now)
            elif isinstance(action, Connect) and action.address == SERVERS[0]:
                numbers.append(action.number)
                core.connected(action.number, now)
            elif isinstance(action, Connect):
                core.connect_failed(action.number, "refused", now)
    assert (connection.has_ended, connection.was_not_resumed, resumptions) == (True, True, 2)
