"""CLOCK entries: log time goes on in an idle cluster when something is due, and only then (rule S6).

And dates are those of the clocks, also when these were put back or forth.
"""

from __future__ import annotations

from typing import Any

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.metadata import decode_metadata
from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import EntryKind
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from kv.commands.test_expiry import ExpiryIndex
from replica.rig import WALL_MS, Rig


def kinds(rig: Rig, first: int) -> list[EntryKind]:
    log = rig.node.log
    return [entry.kind for entry in log.cached(first, log.last_index, 1 << 30)]


class Lone(Rig):
    """The only voter, with deadlines in its state."""

    def __init__(self, *deadlines: int) -> None:
        super().__init__(1, (1,))
        self.part = ExpiryIndex(*deadlines)
        self.machine._expiring = (self.part,)
        self.lead()
        self.turn()


def test_an_idle_leader_appends_a_clock_entry_for_what_is_due():
    rig = Lone(WALL_MS + 1_000)
    assert rig.part.left  # a second has not passed yet
    last = rig.node.last_index
    rig.part.left = [WALL_MS]
    rig.tick(2)
    assert kinds(rig, last + 1) == [EntryKind.CLOCK]
    assert rig.part.removed == [(last + 1, WALL_MS)]


@pytest.mark.parametrize("deadlines", [(), (WALL_MS + 1_000,)])
def test_without_anything_due_the_log_stands_still(deadlines):
    rig = Lone(*deadlines)
    last = rig.node.last_index
    rig.tick(50)
    assert rig.node.last_index == last


def test_clock_entries_follow_until_nothing_is_due():
    rig = Lone()
    last = rig.node.last_index
    rig.part.left = [WALL_MS] * (2 * EXPIRED_PER_ENTRY_MAX + 1)
    rig.tick(10)
    assert kinds(rig, last + 1) == [EntryKind.CLOCK] * 3
    assert not rig.part.left


def test_at_most_one_clock_entry_is_under_way():
    rig = Lone()
    last = rig.node.last_index
    rig.prompt = False  # nothing becomes durable, so nothing commits
    rig.part.left = [WALL_MS]
    rig.tick(20)
    assert kinds(rig, last + 1) == [EntryKind.CLOCK]
    assert rig.part.left
    rig.persist()
    rig.turn()
    assert not rig.part.left


def test_an_entry_under_way_makes_a_clock_entry_needless():
    rig = Lone()
    last = rig.node.last_index
    rig.prompt = False
    rig.submit("k")
    rig.part.left = [WALL_MS]
    rig.tick(5)
    assert kinds(rig, last + 1) == [EntryKind.COMMANDS]
    rig.persist()
    rig.turn()
    assert rig.part.removed == [(last + 1, WALL_MS)]


def test_a_follower_appends_nothing():
    rig = Rig(2, (1, 2, 3))
    rig.machine._expiring = (ExpiryIndex(1),)
    rig.follow()
    last = rig.node.last_index
    rig.tick(3)
    assert rig.node.last_index == last


DAY_MS = 86_400_000


class Clocked(Rig):
    """The only voter, whose wall clock can be put right."""

    def __init__(self) -> None:
        super().__init__(1, (1,))
        self.lead()
        self.replica.levels[1] = NEWEST
        self.tick()

    def put(self, by_ms: int) -> None:
        self.wall_ms += by_ms
        self.tick(5)

    def ask(self, *texts: str, kind: RequestKind = RequestKind.READ, transaction: bool = False) -> Any:
        commands = [text.encode().split() for text in texts]
        answers = 1 if transaction else len(commands)
        request = Request(ConnectionOrder(), kind, commands, (), answers, 1, transaction=transaction)
        self.replica.submit(request)
        self.turn()
        assert request.replies is not None
        return request.replies if answers > 1 else request.replies[0]

    def do(self, text: str) -> Any:
        return self.ask(text, kind=RequestKind.WRITE)


@pytest.mark.parametrize("by_ms", [-DAY_MS, -30_000, 30_000, DAY_MS])
def test_what_was_asked_for_is_what_happens_after_the_clocks_were_put_back_or_forth(by_ms):
    rig = Clocked()
    rig.do("SET old v PX 3000")
    rig.put(by_ms)
    assert abs(rig.machine.state.ahead_ms + by_ms) <= 100
    date = rig.wall_ms + 2_000
    rig.do("SET span v PX 2000")
    rig.do(f"SET date v PXAT {date}")
    rig.do("SET both v EX 100")
    assert rig.do(f"PEXPIREAT both {date}") == 1
    assert rig.ask("PEXPIRETIME date") == rig.ask("PEXPIRETIME both") == date
    assert rig.ask("EXISTS old", "PEXPIRETIME date", transaction=True) == [1, date]
    assert abs(rig.ask("PEXPIRETIME span") - date) <= 100
    assert all(abs(rig.ask(f"PTTL {key}") - 2_000) <= 100 for key in ("span", "date", "both"))
    rig.tick(185)
    assert rig.ask("EXISTS old span date both") == 4
    rig.tick(30)
    assert rig.ask("EXISTS span date both") == 0
    assert rig.ask("EXISTS old") == 1
    rig.tick(90)
    assert rig.ask("EXISTS old") == 0


def test_sessions_end_after_their_time_when_the_clocks_were_put_back():
    rig = Clocked()
    rig.put(-DAY_MS)
    session = rig.do("SESSION OPEN nonce 10000")
    rig.tick(990)
    assert not isinstance(rig.do(f"SESSION KEEPALIVE {session.decode()}"), ErrorReply)
    rig.tick(1_090)
    assert isinstance(rig.do(f"SESSION KEEPALIVE {session.decode()}"), ErrorReply)


def test_log_time_is_the_true_time_again_once_nothing_would_live_longer_for_it():
    rig = Clocked()
    rig.do("SET k v PX 5000")
    rig.put(-20_000)
    rig.tick(200)
    assert rig.machine.state.ahead_ms > 19_000
    rig.tick(2_500)
    assert (rig.machine.state.ahead_ms, rig.node.ahead_ms) == (0, 0)
    assert kinds(rig, 1).count(EntryKind.CLOCK) <= 4


def test_the_next_start_knows_how_far_log_time_is_ahead():
    rig = Clocked()
    rig.do("SET k v EX 1000")
    rig.put(-DAY_MS)
    rig.do("SET l v")
    rig.replica.take_snapshot()
    rig.turn()
    rig.write()
    metadata = decode_metadata(rig.base.data)
    assert abs(metadata.ahead_ms - DAY_MS) <= 100
    later = Rig(1, (1,))
    later.machine.restore(rig.base, metadata)
    assert later.machine.state.ahead_ms == metadata.ahead_ms


def test_time_that_has_passed_since_the_last_tick_counts():
    rig = Rig(1, (1,))
    rig.lead()
    rig.submit("k")

    def ask(kind: RequestKind, *words: bytes) -> Any:
        request = Request(ConnectionOrder(), kind, [list(words)], (), 1, 1)
        rig.replica.submit(request)
        rig.turn()
        return request.replies[0]

    rig.pass_time(7)
    assert ask(RequestKind.WRITE, b"PEXPIREAT", b"k", b"%d" % (rig.wall_ms + 1_000)) == 1
    assert ask(RequestKind.READ, b"PTTL", b"k") == 1_000
    rig.pass_time(3)
    assert ask(RequestKind.READ, b"PTTL", b"k") == 997


@pytest.mark.parametrize("kind", [RequestKind.READ, RequestKind.STALE_READ])
def test_time_passes_in_a_script_that_only_reads(kind):
    rig = Rig(1, (1,))
    rig.lead()
    rig.replica.levels[rig.node.id] = NEWEST
    rig.tick(3)

    def ask(kind: RequestKind, *words: bytes) -> Any:
        request = Request(ConnectionOrder(), kind, [list(words)], (), 1, 1)
        rig.replica.submit(request)
        rig.turn()
        return request.replies[0]

    script = b"local t = redis.call('TIME') return {t[1] * 1000 + t[2] / 1000, redis.call('PTTL', 'k')}"
    ask(RequestKind.WRITE, b"SET", b"k", b"v", b"PX", b"60000")
    (time_ms, left_ms), last = ask(kind, b"EVAL_RO", script, b"0"), rig.node.last_index
    rig.tick(20)
    assert ask(kind, b"EVAL_RO", script, b"0") == [time_ms + 200, left_ms - 200]
    assert rig.node.last_index == last
