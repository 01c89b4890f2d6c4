"""WAIT and WAITAOF: how many nodes have what a connection has written."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import ErrorReply
from balsadb.raft.entry import encode_entry
from balsadb.raft.messages import Heartbeat
from balsadb.raft.types import EntryKind
from balsadb.replica.requests.request import Request, RequestKind
from replica.rig import WALL_MS, Rig, write_of


def wait(rig: Rig, words: str, after: Request | None = None) -> Request:
    """Submit a WAIT or WAITAOF on the connection of another request."""
    order = write_of("k").order if after is None else after.order
    request = Request(order, RequestKind.WAIT, [words.encode().split()], (), 1, 0)
    rig.replica.submit(request)
    rig.turn()
    return request


@pytest.fixture
def lone() -> Rig:
    made = Rig(1, (1,))
    made.lead()
    return made


@pytest.fixture
def follower() -> Rig:
    made = Rig(2, (1, 2, 3))
    made.follow()
    return made


def hear(rig: Rig, *matches: tuple[int, int]) -> None:
    rig.replica.step(Heartbeat(1, 2, 1, 0, 0, matches=matches))
    rig.turn()


def test_a_lone_node_has_no_others_and_waits_for_them_as_long_as_it_is_told(lone):
    [write] = lone.submit("a")
    assert wait(lone, "WAIT 0 0", write).replies == [0]
    assert wait(lone, "WAITAOF 1 0 0", write).replies == [[1, 0]]
    later = wait(lone, "WAIT 1 50", write)
    lone.tick(4)
    assert later.replies is None
    lone.tick(2)
    assert later.replies == [0]


def test_a_follower_tells_what_the_leader_has_told_it(follower):
    request = write_of("a")
    request.order.written = 7
    both = wait(follower, "WAIT 2 0", request)
    hear(follower, (1, 9), (2, 3), (3, 6))
    assert both.replies is None
    hear(follower, (1, 9), (2, 8), (3, 7))
    assert both.replies == [2]
    assert wait(follower, "WAITAOF 0 1 0", request).replies == [[0, 2]]


def test_the_sync_that_satisfies_a_waiting_command_causes_a_turn(follower):
    follower.prompt = False
    follower.append(encode_entry(1, 1, WALL_MS, EntryKind.NOOP, b""))
    follower.replica.set_eligible(False)  # so that no acknowledgement causes the turn
    request = write_of("a")
    request.order.written = 1
    local = wait(follower, "WAITAOF 1 0 0", request)
    assert local.replies is None
    follower.persist()
    assert follower.replica.has_work
    follower.turn()
    assert local.replies == [[1, 0]]


def test_a_client_that_has_written_nothing_does_not_wait(follower):
    assert wait(follower, "WAIT 1 0").replies == [1]


def test_a_wait_can_be_ended(lone):
    request = wait(lone, "WAIT 3 0")
    assert lone.replica.queues.waiting == 1
    assert lone.replica.queues.unblock(request, ErrorReply(b"UNBLOCKED"))
    assert (request.replies, lone.replica.queues.waiting) == ([ErrorReply(b"UNBLOCKED")], 0)


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("WAIT x 0", b"ERR value is out of range, must be positive"),
        ("WAIT 1 -1", b"ERR timeout is negative"),
        ("WAIT 1 soon", b"ERR timeout is not an integer or out of range"),
        ("WAITAOF 2 0 0", b"ERR value is out of range, must be between 0 and 1"),
    ],
)
def test_nonsense_is_refused(lone, words, text):
    assert wait(lone, words).replies == [ErrorReply(text)]
