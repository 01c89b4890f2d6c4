"""CHANGES: what happened to keys, without a gap, and waits that cost nothing."""

from __future__ import annotations

import pytest

from balsadb.kv.commands.keys.changes import NOT_KEPT
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state import change_feed
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import Rig


def ask(rig: Rig, line: str) -> Request:
    """Submit a read on a connection of its own."""
    argv = [word.encode() for word in line.split()]
    request = Request(ConnectionOrder(), RequestKind.READ, [argv], (), 1, len(line))
    request.waits = True
    rig.replica.submit(request)
    rig.turn()
    return request


def do(rig: Rig, *lines: str, answers: int = 0) -> list[object]:
    """Run writes that share an entry; return their replies."""
    commands = [[word.encode() for word in line.split()] for line in lines]
    request = Request(ConnectionOrder(), RequestKind.WRITE, commands, (), answers or len(commands), 9)
    rig.replica.submit(request)
    rig.turn()
    assert request.replies is not None
    return request.replies


def shown(request: Request) -> list[tuple[object, ...]]:
    """Return the changes that a client got: key, type and value."""
    assert request.replies is not None
    [[_, changes]] = request.replies
    return [(key, kind.text, value) for _, key, kind, value in changes]


def fresh() -> Rig:
    made = Rig(1, (1,))
    made.lead()
    made.replica.levels[made.node.id] = NEWEST
    made.tick(5)
    made.finished.clear()
    return made


@pytest.fixture
def rig() -> Rig:
    made = fresh()
    ask(made, "CHANGES p $")
    return made


def revision(rig: Rig) -> int:
    [[reached, _]] = ask(rig, "CHANGES p $").replies
    return reached


def test_changes_are_kept_as_soon_as_a_client_wants_them():
    rig = fresh()
    assert ask(rig, "CHANGES p $").replies == [NOT_KEPT]
    first = revision(rig)
    do(rig, "SET p1 a")
    assert shown(ask(rig, f"CHANGES p {first}")) == [(b"p1", b"string", b"a")]


def test_a_client_hears_of_its_keys_alone_in_the_order_of_the_log(rig):
    first = revision(rig)
    do(rig, "SET p1 a")
    do(rig, "SET q 1")
    do(rig, "RPUSH p2 x")
    do(rig, "DEL p1")
    expected = [(b"p1", b"string", b"a"), (b"p2", b"list", None), (b"p1", b"none", None)]
    assert shown(ask(rig, f"CHANGES p {first}")) == expected


def test_writes_that_share_an_entry_are_one_change(rig):
    first = revision(rig)
    do(rig, "SET p a", "APPEND p b", "SET p2 c", "DEL p2")
    assert shown(ask(rig, f"CHANGES p {first}")) == [(b"p", b"string", b"ab"), (b"p2", b"none", None)]


def test_a_transaction_that_is_not_done_changes_nothing(rig):
    first = revision(rig)
    do(rig, "EXEC 1 p 7:7", "SET p a", answers=1)  # it watches a key that has another version
    assert shown(ask(rig, f"CHANGES p {first}")) == []


def test_a_client_waits_without_an_entry_until_one_of_its_keys_changes(rig):
    waiting = ask(rig, "CHANGES BLOCK 0 p $")
    last = rig.node.last_index
    rig.tick(500)
    do(rig, "SET q 1")
    assert waiting.replies is None
    assert rig.node.last_index == last + 1
    do(rig, "SET p1 a")
    assert shown(waiting) == [(b"p1", b"string", b"a")]


def test_a_wait_that_ends_brings_its_client_further(rig):
    waiting = ask(rig, "CHANGES BLOCK 50 p $")
    do(rig, "SET q 1")
    rig.tick(10)
    assert waiting.replies == [[revision(rig), []]]


def test_waits_do_not_overlook_keys_of_another_length(rig):
    short, long = ask(rig, "CHANGES BLOCK 0 p $"), ask(rig, "CHANGES BLOCK 0 p:long $")
    do(rig, "SET p:lon 1")
    assert (short.replies is None, long.replies is None) == (False, True)
    do(rig, "SET p:long:1 1")
    assert shown(long) == [(b"p:long:1", b"string", b"1")]


def test_a_key_that_expires_is_a_change(rig):
    do(rig, "SET p a PX 100")
    waiting = ask(rig, "CHANGES BLOCK 0 p $")
    rig.tick(30)
    assert shown(waiting) == [(b"p", b"none", None)]


@pytest.mark.parametrize("line", ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1"])
def test_a_client_hears_when_all_keys_are_others(rig, line):
    do(rig, "SET p a")
    waiting = ask(rig, "CHANGES BLOCK 0 p $")
    do(rig, line)
    assert shown(waiting)[0] == (None, b"none", None)


def test_changes_that_are_gone_are_not_passed_over_in_silence(rig):
    rig.machine._space.state.history.bytes_max = 50 * change_feed.CHANGE_BYTES
    first = revision(rig)
    for number in range(100):
        do(rig, f"SET p{number} x")
    [refusal] = ask(rig, f"CHANGES p {first}").replies
    assert isinstance(refusal, ErrorReply)
    oldest = int(refusal.text.split(b"revision ")[1].split()[0])
    assert refusal.text.startswith(b"COMPACTED ")
    assert len(shown(ask(rig, f"CHANGES p {oldest}"))) == revision(rig) - oldest
    [refusal] = ask(rig, f"CHANGES p {oldest - 1}").replies
    assert isinstance(refusal, ErrorReply)


def test_many_changes_come_in_parts(rig, monkeypatch):
    monkeypatch.setattr(change_feed, "LOOKED_MAX", 10)
    reached = revision(rig)
    for number in range(25):
        do(rig, f"SET {'pq'[number % 2]}{number} x")
    seen = []
    while reached < revision(rig):
        request = ask(rig, f"CHANGES BLOCK 0 p {reached}")
        seen += shown(request)
        [[reached, _]] = request.replies
    assert [key for key, *_ in seen] == [b"p%d" % number for number in range(0, 25, 2)]


@pytest.mark.parametrize("line", ["SET p a", "FLUSHALL"])
def test_a_client_that_waits_misses_nothing_while_other_keys_fill_the_history(rig, line):
    rig.machine._space.state.history.bytes_max = 50 * change_feed.CHANGE_BYTES
    waiting, timed = ask(rig, "CHANGES BLOCK 0 p $"), ask(rig, "CHANGES BLOCK 50 p $")
    for number in range(100):
        do(rig, f"SET q{number} x")
    rig.tick(10)
    assert timed.replies == [[revision(rig), []]]
    do(rig, line)
    assert [key for key, *_ in shown(waiting)] == [b"p" if line == "SET p a" else None]


def test_a_client_that_waits_hears_when_changes_were_not_kept_for_a_while(rig):
    waiting = ask(rig, "CHANGES BLOCK 0 p $")
    for line in "CONFIG.EVENTS K", "SET p1 a", "CONFIG.EVENTS d", "SET p2 b":
        do(rig, line)
    assert waiting.replies[0].text.startswith(b"COMPACTED ")
