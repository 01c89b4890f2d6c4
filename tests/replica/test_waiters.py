"""Commands that wait until a key has something for them."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.blocking import awaited_by
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.protocol.errors import SYNTAX_ERROR, WRONG_TYPE
from balsadb.protocol.reply import Blocked, ErrorReply, NullArray
from balsadb.replica.blocking.waiters import SPARE_TIMES, Waiters
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from kv.conftest import Fed
from replica.rig import Rig
from replica.test_snapshots import commands, state_of


def begin(rig: Rig, line: str, waits: bool = True) -> Request:
    """Submit one write on a connection of its own."""
    argv = [word.encode() for word in line.split()]
    request = Request(ConnectionOrder(), RequestKind.WRITE, [argv], (), 1, sum(map(len, argv)))
    request.waits = waits
    rig.replica.submit(request)
    rig.turn()
    return request


def do(rig: Rig, line: str) -> object:
    """Return the reply to a write that does not wait."""
    [reply] = begin(rig, line, waits=False).replies
    return reply


@pytest.fixture
def rig() -> Rig:
    made = Rig(1, (1,))
    made.lead()
    made.replica.levels[made.node.id] = NEWEST
    made.tick(5)
    assert made.machine.level == NEWEST
    made.finished.clear()
    return made


def test_a_pop_waits_for_an_element_without_an_entry(rig):
    pop = begin(rig, "BLPOP q 0")
    last = rig.node.last_index
    rig.tick(500)
    assert (rig.finished, rig.node.last_index) == ([], last)
    do(rig, "RPUSH q one two")
    assert pop.replies == [[b"q", b"one"]]


def test_the_first_to_come_is_served_first_and_an_element_goes_to_one(rig):
    pops = [begin(rig, "BLPOP q 0") for _ in range(3)]
    do(rig, "RPUSH q a b")
    assert [pop.replies for pop in pops] == [[[b"q", b"a"]], [[b"q", b"b"]], None]


def test_an_element_wakes_one_wait_without_a_pop_and_stays(rig):
    waits = [begin(rig, "BLMPOP 0 2 other q RIGHT nopop") for _ in range(3)]
    do(rig, "RPUSH q a")
    assert [wait.replies for wait in waits] == [[[b"q", []]], None, None]
    assert rig.machine.read([b"LLEN", b"q"]) == 1
    assert do(rig, "BLMPOP 0 1 q RIGHT COUNT 1 NOPOP") == SYNTAX_ERROR


def test_a_wait_without_a_pop_is_a_syntax_error_at_level_4():
    fed = Fed(4)
    fed.do("RPUSH q a")
    assert fed.do("BLMPOP 0 1 q RIGHT NOPOP") == "-ERR syntax error"


def test_a_pop_that_comes_too_late_keeps_its_place(rig):
    first, second = begin(rig, "BLPOP q 0"), begin(rig, "BLPOP q 0")
    request = Request(
        ConnectionOrder(), RequestKind.WRITE, [[b"RPUSH", b"q", b"a"], [b"LPOP", b"q"]], (), 2, 9
    )
    rig.replica.submit(request)
    rig.turn()
    assert (first.replies, second.replies) == (None, None)
    do(rig, "RPUSH q b")
    assert (first.replies, second.replies) == ([[b"q", b"b"]], None)


def test_an_element_that_comes_behind_it_in_the_same_entry_is_not_missed(rig):
    rig.prompt = False
    begin(rig, "SET a 1", waits=False)  # while it is written, the others collect for one entry
    pop, push = begin(rig, "BLPOP q 0"), begin(rig, "RPUSH q a", waits=False)
    while rig.writing is not None:
        rig.persist()
        rig.turn()
    assert push.replies == [1]
    assert pop.replies == [[b"q", b"a"]]


def test_a_wait_ends_with_its_time(rig):
    pop = begin(rig, "BLPOP q 0.05")
    rig.tick(4)
    assert pop.replies is None
    rig.tick(2)
    assert pop.replies == [NullArray()]
    assert rig.replica.queues.waiting == 0
    do(rig, "RPUSH q a")
    assert rig.machine.read([b"LLEN", b"q"]) == 1


def test_a_waiter_that_was_served_or_left_long_before_its_timeout_takes_no_memory():
    waiters = Waiters()
    stays = Request(ConnectionOrder(), RequestKind.WRITE, [], (), 1, 0)
    awaited = awaited_by([b"BLPOP", b"q", b"3600"], 0)
    waiters.park(stays, awaited, [b"q"], Blocked(3_600_000, NullArray(), (0, 0)), 0)
    for _ in range(10 * SPARE_TIMES):
        served = Request(ConnectionOrder(), RequestKind.WRITE, [], (), 1, 0)
        waiters.park(served, awaited, [b"q"], Blocked(3_600_000, NullArray(), (0, 0)), 0)
        waiters.forget(served)
    assert waiters.times < 2 * SPARE_TIMES
    assert [request for request, _ in waiters.overdue(3_600_000)] == [stays]
    assert (len(waiters), waiters.times) == (0, 0)


def test_a_client_that_is_away_takes_nothing(rig):
    gone, stays = begin(rig, "BLPOP q 0"), begin(rig, "BLPOP q 0")
    assert rig.replica.queues.unblock(gone, ErrorReply(b"UNBLOCKED"))
    assert not rig.replica.queues.unblock(gone)
    do(rig, "RPUSH q a")
    assert stays.replies == [[b"q", b"a"]]


def test_in_a_session_a_wait_keeps_its_number_and_a_repetition_gets_the_same_element(rig):
    id = do(rig, "SESSION OPEN n 60000").decode()
    pop = begin(rig, f"ONCE {id} 1 1 BLPOP q 0")
    do(rig, "RPUSH q a b")
    assert pop.replies == [[b"q", b"a"]]
    assert do(rig, f"ONCE {id} 1 1 BLPOP q 0") == [b"q", b"a"]
    assert rig.machine.read([b"LLEN", b"q"]) == 1


def test_in_a_session_a_number_whose_time_is_over_takes_nothing_later(rig):
    id = do(rig, "SESSION OPEN n 60000").decode()
    pop = begin(rig, f"ONCE {id} 1 1 BLPOP q 0.05")
    rig.tick(7)
    assert pop.replies == [NullArray()]
    do(rig, "RPUSH q a")
    late = begin(rig, f"ONCE {id} 1 1 BLPOP q 0.05")  # the same attempt, by way of another node
    assert late.replies == [NullArray()]
    assert rig.machine.read([b"LLEN", b"q"]) == 1


def test_in_a_session_a_number_gets_its_element_though_another_attempt_took_it(rig):
    id = do(rig, "SESSION OPEN n 60000").decode()
    attempts = [begin(rig, f"ONCE {id} 1 1 BLPOP q 0.05") for _ in range(2)]
    do(rig, "RPUSH q a")
    rig.tick(7)
    assert [attempt.replies for attempt in attempts] == [[[b"q", b"a"]]] * 2


def test_the_session_of_a_blocked_command_is_not_evicted(rig, monkeypatch):
    monkeypatch.setattr("balsadb.kv.state.sessions.SESSIONS_MAX", 4)
    busy, idle = (do(rig, f"SESSION OPEN evictable:{name} 3600000").decode() for name in "ab")
    pop = begin(rig, f"ONCE {busy} 1 1 BLPOP q 0")
    for _ in range(14):
        rig.pass_time(5_000)
        rig.tick()
    do(rig, "SESSION OPEN n 60000")
    do(rig, "RPUSH q a")
    assert pop.replies == [[b"q", b"a"]]
    assert isinstance(do(rig, f"SESSION INFO {idle}"), ErrorReply)


def test_in_a_transaction_nothing_waits(rig):
    request = Request(
        ConnectionOrder(), RequestKind.WRITE, [[b"EXEC", b"1"], [b"BLPOP", b"q", b"0"]], (), 1, 9
    )
    rig.replica.submit(request)
    rig.turn()
    assert request.replies == [[NullArray()]]


def test_keys_that_are_waited_for_are_counted(rig):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    for line in ("BLPOP q other 0", "BLPOP q 0", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"):
        begin(rig, line)
    assert rig.replica.queues.waited_keys == (3, 1)
    do(rig, "DEL s")
    assert rig.replica.queues.waited_keys == (2, 0)


def test_a_blocked_move_to_a_list_takes_nothing_from_a_client_that_waits_for_that_list(rig):
    move, pop = begin(rig, "BLMOVE a b LEFT LEFT 0"), begin(rig, "BLPOP b 0")
    do(rig, "RPUSH b x")
    assert (move.replies, pop.replies) == (None, [[b"b", b"x"]])


@pytest.mark.parametrize("other", ["SADD q x", "SET q x", "ZADD q 1 x", "XADD q * f v"])
def test_a_key_that_holds_something_else_wakes_no_waiter(rig, other):
    pop = begin(rig, "BLPOP q 0")
    do(rig, other)
    assert pop.replies is None
    do(rig, "DEL q")
    do(rig, "RPUSH q a")
    assert pop.replies == [[b"q", b"a"]]


@pytest.mark.parametrize("change", ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1"])
def test_a_wait_is_for_a_key_of_its_database_whatever_becomes_of_that(rig, change):
    do(rig, "SET other 1")
    pop = begin(rig, "BLPOP q 0")
    do(rig, change)
    do(rig, "RPUSH q a")
    assert pop.replies == [[b"q", b"a"]]


def test_a_database_that_takes_the_place_of_another_may_have_what_is_waited_for(rig):
    do(rig, "RPUSH q a")
    do(rig, "SWAPDB 0 1")
    pop = begin(rig, "BLPOP q 0")
    do(rig, "SWAPDB 0 1")
    assert pop.replies == [[b"q", b"a"]]


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ("DEL s", b"NOGROUP"),
        ("SET s 1", b"WRONGTYPE"),
        ("FLUSHALL", b"NOGROUP"),
        ("XGROUP DESTROY s g", b"NOGROUP"),
        ("SWAPDB 0 1", b"NOGROUP"),
    ],
)
def test_a_reader_that_waits_in_a_group_is_told_that_the_group_is_gone(rig, change, code):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    read = begin(rig, "XREADGROUP GROUP g ann BLOCK 0 STREAMS s >")
    assert read.replies is None
    do(rig, change)
    [reply] = read.replies
    assert reply.text.startswith(code)


def test_many_readers_that_wait_in_a_group_do_not_wake_each_other_for_ever(rig):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    reads = [begin(rig, f"XREADGROUP GROUP g c{number} BLOCK 0 STREAMS s >") for number in range(5)]
    do(rig, "XADD s 1-0 f v")
    last = rig.node.last_index
    rig.tick(20)
    assert rig.node.last_index == last
    assert sum(read.replies is not None for read in reads) == 1


def test_a_reader_that_begins_to_wait_in_the_entry_that_removes_the_group_is_told(rig):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    rig.prompt = False
    begin(rig, "SET a 1", waits=False)  # while it is written, the others collect for one entry
    read, gone = begin(rig, "XREADGROUP GROUP g ann BLOCK 0 STREAMS s >"), begin(rig, "DEL s", waits=False)
    while rig.writing is not None:
        rig.persist()
        rig.turn()
    assert gone.replies == [1]
    [reply] = read.replies
    assert reply.text.startswith(b"NOGROUP")


def test_a_stream_that_expires_ends_the_wait_in_its_group(rig):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    do(rig, "PEXPIRE s 50")
    read = begin(rig, "XREADGROUP GROUP g ann BLOCK 0 STREAMS s >")
    rig.tick(20)
    [reply] = read.replies
    assert reply.text.startswith(b"NOGROUP")


def test_an_element_that_the_first_can_not_take_goes_to_the_next(rig):
    do(rig, "SET text 1")
    first, second = begin(rig, "BRPOPLPUSH q text 0"), begin(rig, "BRPOPLPUSH q list 0")
    do(rig, "RPUSH q a")
    assert (first.replies, second.replies) == ([WRONG_TYPE], [b"a"])


def test_a_reader_that_was_woken_in_vain_keeps_its_timeout(rig):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    first, second = (begin(rig, f"XREADGROUP GROUP g c BLOCK {ms} STREAMS s >") for ms in (0, 100))
    rig.tick(5)
    do(rig, "XADD s 1-0 f v")
    assert (first.replies is None, second.replies) == (False, None)
    rig.tick(7)
    assert second.replies == [NullArray()]


def test_an_element_in_the_state_of_another_node_is_not_missed():
    rig = Rig(2, (1, 2, 3))
    rig.follow()
    level = encode_batch(1, 1, 1, [[RAISE_LEVEL, b"%d" % NEWEST]])
    rig.append(commands(1, level), commit=1)
    begin(rig, "BLPOP q 0")
    [(_, pop)] = rig.proposed()
    rig.append(commands(2, pop), commit=2)
    assert (rig.replica.queues.waiting, len(rig.proposed())) == (1, 1)
    base, state = state_of(level, pop, encode_batch(1, 1, 2, [[b"RPUSH", b"q", b"a"]]))
    assert rig.replica.begin_install(state.index)
    assert rig.replica.install(base, state)
    rig.turn()
    assert len(rig.proposed()) == 2


XREAD = [b"XREAD", b"BLOCK", b"0", b"STREAMS", b"s", b"$"]
XADD = [b"XADD", b"s", b"1-0", b"f", b"v"]


def read_stream(rig: Rig) -> Request:
    """Submit an XREAD that waits for new entries."""
    request = Request(ConnectionOrder(), RequestKind.READ, [XREAD], (), 1, 20)
    request.waits = True
    rig.replica.submit(request)
    rig.turn()
    return request


def test_a_reader_behind_a_transaction_that_wrote_its_stream_waits(rig):
    rig.replica.submit(Request(ConnectionOrder(), RequestKind.WRITE, [[b"EXEC", b"1"], XADD], (), 1, 20))
    rig.turn()
    read = read_stream(rig)
    assert (read.replies, rig.replica.queues.waiting) == (None, 1)
    do(rig, "XADD s 2-0 g w")
    assert b"2-0" in repr(read.replies).encode()


@pytest.mark.parametrize("commands", [[[b"EXEC", b"1"], XADD], [[b"SET", b"a", b"1"], XADD]])
def test_a_state_from_disk_has_no_change_behind_a_reader(commands):
    """Or the reader would be woken again and again: after a start or a snapshot, until the next entry."""
    level = encode_batch(1, 1, 1, [[RAISE_LEVEL, b"%d" % NEWEST]])
    machine = StateMachine((1, 2, 3), *state_of(level, encode_batch(1, 1, 2, commands), noops=0))
    blocked = machine.read(XREAD)
    [name] = machine.awaited.names_of(awaited_by(XREAD, 0))
    assert machine.awaited.changed_since(name, (blocked.since[0], 0))
    assert not machine.awaited.changed_since(name, blocked.since)


def test_a_reader_that_claims_wakes_when_a_pending_entry_has_become_idle(rig):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    first = begin(rig, "XREADGROUP GROUP g ann BLOCK 0 STREAMS s >")
    claims = [begin(rig, f"XREADGROUP GROUP g {who} BLOCK 0 CLAIM 300 STREAMS s >") for who in ("bob", "eve")]
    do(rig, "XADD s 1-0 f v")
    assert first.replies is not None
    last = rig.node.last_index
    rig.tick(28)
    assert (claims[0].replies, rig.node.last_index) == (None, last)
    rig.tick(4)
    assert claims[0].replies[0].pairs == [(b"s", [[b"1-0", [b"f", b"v"], 300, 1]])]
    assert claims[1].replies is None
    rig.tick(32)
    assert claims[1].replies[0].pairs == [(b"s", [[b"1-0", [b"f", b"v"], 300, 2]])]


def test_a_reader_that_claims_keeps_its_timeout_and_is_not_retried_afterwards(rig):
    do(rig, "XGROUP CREATE s g $ MKSTREAM")
    do(rig, "XADD s 1-0 f v")
    do(rig, "XREADGROUP GROUP g ann STREAMS s >")
    read = begin(rig, "XREADGROUP GROUP g bob BLOCK 100 CLAIM 200 STREAMS s >")
    last = rig.node.last_index
    rig.tick(30)
    assert (read.replies, rig.node.last_index) == ([NullArray()], last)
