"""When a subscriber stops looking for a node that has its messages, and when it stops waiting for them."""

import pytest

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


@pytest.mark.parametrize(("behind", "notices"), [(b"PSUBSCRIBE", 1), (b"PUNSUBSCRIBE", 0)])
def test_a_node_hears_of_a_subscription_that_is_queued_behind_an_unsubscribe(behind, notices):
    core = Router(SERVERS, ClerkOptions(fail_fast=False), Highest(), secure=True, raw=True)
    connection = FailoverConnection(ConnectionState(), Policy(core, 100), {})
    commands = [b"SUBSCRIBE", b"news"], [b"UNSUBSCRIBE", b"never"], [b"PING"], [behind, b"*"], [b"PING"]
    words = []
    for argv in commands:
        connection.enqueue([argv])
        for _ in range(5):
            connection.advance(1.0)
            for action in core.actions(1.0):
                if isinstance(action, Connect):
                    core.connected(action.number, 1.0)
                elif isinstance(action, Send):
                    words += (new := [argv[-1] for argv in CommandParser().feed(action.data)])
                    if b"never" not in words:
                        core.received(action.number, b"".join(REPLIES[word] for word in new), 1.0)
    assert words[words.index(b"never") + 1 :] == [b"SUBSCRIBING"] * notices
