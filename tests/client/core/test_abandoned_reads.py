"""When the core closes a connection to stop a long read, and how it treats a node's refusal of one."""

import random

import pytest

from balsadb.client.core.call import ClerkOptions, Close, Connect, Send
from balsadb.client.core.router import Router
from balsadb.client.protocol.encoding import Kind, command
from balsadb.errors import CommandError
from client.core.test_heartbeats import ACCEPTED, BEAT

SEARCH = command(Kind.READ, "FT.SEARCH", "index", "word")
GET = command(Kind.READ, "GET", "a")
INCR = command(Kind.ONCE, "INCR", "a")


class Node:
    """Accepts connections and sessions, and answers nothing else by itself."""

    def __init__(self):
        self.core = Router([("a", 1)], ClerkOptions(prefer_leader=False, discover=False), random.Random(1))
        self.now = 1.0
        self.number = 0
        self.closes = 0
        self.received = b""
        self.submit(INCR)
        self.reply(b"$1\r\ns\r\n")
        self.reply(b":1\r\n")

    def submit(self, *commands, ordered=False):
        calls = [self.core.submit(one, self.now + 1000, None, ordered) for one in commands]
        self.act()
        return calls

    def act(self):
        while actions := self.core.actions(self.now):
            for action in actions:
                match action:
                    case Connect(number):
                        self.number = number
                        self.core.connected(number, self.now)
                        self.core.received(number, ACCEPTED, self.now)
                    case Send(_, data):
                        self.received += data
                    case Close():
                        self.closes += 1

    def reply(self, data, after=0.0):
        self.now += after
        self.core.received(self.number, data, self.now)
        self.act()


@pytest.mark.parametrize(
    ("others", "ordered", "seconds", "closes"),
    [
        ([GET, INCR], False, 0.2, 1),
        ([INCR, GET], True, 0.2, 1),
        ([GET], False, 0.01, 0),
        ([GET, INCR], True, 0.2, 0),
        ([INCR], False, 59, 0),
        ([command(Kind.PLAIN, "BGSAVE")], False, 0.2, 0),
        ([command(Kind.READ, "FT.CURSOR", "READ", "index", 1)], False, 0.2, 0),
    ],
)
def test_an_abandoned_read_is_stopped_only_if_no_other_call_can_notice(others, ordered, seconds, closes):
    node = Node()
    node.core.abandon(*node.submit(SEARCH))
    calls = node.submit(*others, ordered=ordered)
    node.reply(BEAT, seconds)
    assert node.closes == closes
    assert node.received.count(SEARCH.body) == 1
    assert not any(call.done for call in calls)


def test_a_wanted_read_finishes_before_the_abandoned_one_behind_it_is_stopped():
    node = Node()
    wanted, abandoned = node.submit(SEARCH, SEARCH)
    node.core.abandon(abandoned)
    node.reply(BEAT, 0.2)
    assert node.closes == 0
    node.reply(b":7\r\n")
    assert (wanted.reply, node.closes) == (7, 1)


def test_the_read_of_a_client_that_has_left_ends_even_if_the_node_does_not_stop_it():
    node = Node()
    [call] = node.submit(SEARCH)
    node.core.leave(node.now, 30)
    node.reply(BEAT, 1)
    node.reply(BEAT, 28)
    assert (call.done, node.received.count(b"LEAVE")) == (False, 1)
    node.reply(BEAT, 2)
    assert (call.error.code, node.closes) == ("TRYAGAIN", 1)


def test_a_full_queue_is_tried_less_and_less_often():
    node = Node()
    [call] = node.submit(SEARCH)
    for _ in range(1000):
        node.reply(b"-tag TRYAGAIN too many long reads; nothing was done\r\n", 0.01)
    assert not call.done
    assert 10 <= node.received.count(SEARCH.body) <= 30


@pytest.mark.parametrize("tag", [b"", b"tag "])
def test_a_read_that_exceeds_the_memory_is_not_sent_again(tag):
    node = Node()
    [call] = node.submit(SEARCH)
    node.reply(b"-%bOOM the read needs more than memory-bytes\r\n" % tag)
    assert isinstance(call.error, CommandError)
    assert (node.received.count(SEARCH.body), node.closes) == (1, 0)
