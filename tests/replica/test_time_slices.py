"""A long command is suspended while the replica goes on with Raft, and nothing sees half of it (rule B4)."""

from __future__ import annotations

import pytest

from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.features import NEWEST
from balsadb.protocol.reply import OK
from balsadb.replica.requests.deadlines import STALL_MS_MAX
from balsadb.replica.requests.refusals import NOT_APPLIED, UNKNOWN
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import Rig

KEYS = [b"key%d" % number for number in range(2_000)]


@pytest.fixture
def rig():
    rig = Rig(1, (1,), request_timeout_ms=100)
    rig.lead()
    ask(rig, [RAISE_LEVEL, b"%d" % NEWEST])
    rig.tick(3)
    rig.replica.slices.is_over = lambda: True
    yield rig
    rig.replica.slices.abandon()


def ask(rig: Rig, *commands: list[bytes], kind: RequestKind = RequestKind.WRITE) -> Request:
    request = Request(ConnectionOrder(), kind, [*commands], [], len(commands), 1)
    rig.replica.submit(request, rig.now_ms)
    return request


def step(rig: Rig):
    """Run a tick and a single turn."""
    rig.pass_time(10)
    rig.replica.tick(rig.now_ms, rig.wall_ms)
    effects = rig.replica.turn(rig.now_ms, rig.wall_ms, True)
    if effects.write is not None:
        rig.replica.persisted(effects.write.number)
    return effects


def begin(rig: Rig, *commands: list[bytes], kind: RequestKind = RequestKind.WRITE) -> Request:
    request = ask(rig, *commands, kind=kind)
    for _ in range(5):
        step(rig)
        if rig.replica.is_busy:
            return request
    raise AssertionError("the command was not suspended")


def finish(rig: Rig) -> list:
    """Return the effects of the turns up to the last one of the suspended command."""
    turns = []
    while rig.replica.is_busy:
        turns.append(step(rig))
    return turns


def test_requests_wait_for_a_long_entry_beyond_their_timeout_and_see_all_of_it(rig):
    long = begin(rig, *[[b"SET", key, b"v"] for key in KEYS])
    applied = rig.machine.applied_index
    stale = ask(rig, [b"EXISTS", KEYS[0], KEYS[-1]], kind=RequestKind.STALE_READ)
    read, write = ask(rig, [b"DBSIZE"], kind=RequestKind.READ), ask(rig, [b"INCR", b"n"])
    for _ in range(30):  # three timeouts
        step(rig)
    assert rig.replica.is_busy
    assert (long.replies, stale.replies, read.replies, write.replies) == (None, None, None, None)
    assert rig.machine.applied_index == applied < rig.node.commit_index - 1  # the next entry has committed
    rig.turn()
    assert (stale.replies, write.replies, len(long.replies)) == ([2], [1], len(KEYS))
    assert read.replies[0] >= len(KEYS)


def test_no_checkpoint_snapshot_or_message_shows_half_of_an_entry(rig):
    begin(rig, [b"PUBLISH", b"channel", b"hello"], *[[b"SET", key, b"v"] for key in KEYS])
    rig.replica.take_snapshot()
    *during, last = finish(rig)
    assert len(during) > 10
    assert not [turn for turn in during if turn.checkpoints or turn.published]
    assert [message.content for message in last.published] == [b"hello"]
    assert [checkpoint.index for checkpoint in last.checkpoints] == [rig.machine.applied_index]


@pytest.mark.parametrize(
    "command",
    [
        [b"EVAL", b"for i = 1, 100000 do end", b"0"],
        [b"DEL", *KEYS],
        [b"MGET", *KEYS],
        [b"SADD", b"set", *KEYS],
        [b"PFADD", b"sketch", *KEYS],
        [b"PFCOUNT", *KEYS[:100]],
    ],
    ids=lambda command: command[0].decode(),
)
def test_a_single_command_is_suspended_again_and_again(rig, command):
    request = begin(rig, command)
    assert len(finish(rig)) > 10
    assert request.replies is not None


def test_a_write_waits_for_a_suspended_read_that_is_too_short_for_a_view(rig):
    ask(rig, [b"MSET", KEYS[0], b"old", KEYS[-1], b"old"])
    rig.turn()
    read = begin(rig, [b"MGET", *KEYS[:200], KEYS[-1]], kind=RequestKind.READ)
    write = ask(rig, [b"DEL", KEYS[0], KEYS[-1]])
    finish(rig)
    rig.turn()
    assert (read.replies[0][0], read.replies[0][-1], write.replies) == (b"old", b"old", [2])


def test_a_node_that_stops_answers_a_suspended_read_once(rig):
    read = begin(rig, [b"MGET", *KEYS], kind=RequestKind.READ)
    assert rig.replica.stop() == [read]
    assert not [turn for turn in finish(rig) if turn.finished]
    assert read.replies == [NOT_APPLIED]


@pytest.mark.parametrize(("wait_ms", "reply"), [(STALL_MS_MAX, OK), (STALL_MS_MAX + 200, UNKNOWN)])
def test_requests_wait_for_checkpoints_beyond_their_timeout_unless_the_disk_is_stuck(wait_ms, reply):
    rig = Rig(1, (1,), request_timeout_ms=100, checkpoint_keys_max=1)
    rig.lead()
    for key in KEYS:
        request = ask(rig, [b"SET", key, b"v"])
        rig.turn()
        if rig.replica.waits_for_checkpoints:
            break
    for _ in range(wait_ms // 10):
        step(rig)
    rig.write()
    rig.turn()
    assert request.replies == [reply]


@pytest.mark.parametrize(("size", "reply"), [(2**24, OK), (2**10, UNKNOWN)])
def test_a_pause_for_a_large_entry_does_not_count_towards_timeouts(size, reply):
    rig = Rig(1, (1,), request_timeout_ms=100)
    rig.lead()
    rig.tick()
    ask(rig, [b"SETRANGE", b"k", b"%d" % size, b"x"])
    rig.turn()
    request = ask(rig, [b"SET", b"other", b"v"])
    rig.pass_time(1_000)
    in_flight = rig.replica.turn(rig.now_ms - 1_000, rig.wall_ms, True).write
    rig.replica.tick(rig.now_ms, rig.wall_ms)
    rig.replica.persisted(in_flight.number)
    rig.turn()
    assert request.replies == [reply]


@pytest.mark.parametrize(("size", "reply"), [(2_000, OK), (100, UNKNOWN)])
def test_a_write_waits_for_the_log_while_a_large_checkpoint_is_written(size, reply):
    rig = Rig(1, (1,), request_timeout_ms=100, unwritten_bytes_max=4_000)
    rig.lead()
    ask(rig, [b"SET", b"k", bytes(size)])
    rig.turn()
    rig.replica.take_snapshot()
    rig.turn()
    request = ask(rig, [b"SET", b"other", b"v"])
    in_flight = rig.replica.turn(rig.now_ms, rig.wall_ms, True).write
    for _ in range(50):
        rig.pass_time(10)
        rig.replica.tick(rig.now_ms, rig.wall_ms)
    rig.replica.persisted(in_flight.number)
    rig.turn()
    assert request.replies == [reply]
