"""After a retryable refusal, no later write of a HEARTBEAT connection overtakes the refused one (rule P9)."""

from __future__ import annotations

import pytest

from balsadb.protocol.errors import SESSIONS_TOO_LARGE
from balsadb.protocol.reply import OK, ErrorReply
from balsadb.raft.entry import encode_entry
from balsadb.raft.types import EntryKind
from balsadb.replica.requests.refusals import BEHIND_OPEN, BEHIND_REFUSAL, BUSY, NO_LEADER, UNKNOWN
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import WALL_MS, Rig


def connect() -> ConnectionOrder:
    order = ConnectionOrder()
    order.gapless = True
    return order


def send(rig: Rig, order: ConnectionOrder, *argv: bytes, size: int = 1) -> Request:
    request = Request(
        order, RequestKind.READ if argv[0] == b"GET" else RequestKind.WRITE, [[*argv]], [], 1, size
    )
    request.scripts = argv[0] == b"EVAL"
    rig.replica.submit(request, rig.now_ms)
    return request


def test_a_write_in_flight_behind_one_that_timed_out_is_not_proposed_again_alone():
    rig, order = Rig(2, (1, 2, 3), request_timeout_ms=50), connect()
    rig.follow()
    first = send(rig, order, b"SET", b"a", b"1")
    rig.tick(3)
    second = send(rig, order, b"SET", b"a", b"2")
    rig.tick(3)
    assert (first.replies, second.replies) == ([UNKNOWN], [BEHIND_OPEN])
    rig.append(encode_entry(2, 1, WALL_MS, EntryKind.NOOP, b""), commit=1)
    assert [term for term, _ in rig.proposed()] == [1, 1]


def test_a_queued_write_behind_one_that_timed_out_is_refused_and_other_connections_go_on():
    rig, order = Rig(2, (1, 2, 3), request_timeout_ms=50), connect()
    first = send(rig, order, b"SET", b"a", b"1")
    rig.tick(3)
    second, read = send(rig, order, b"SET", b"a", b"2"), send(rig, order, b"GET", b"a")
    other = send(rig, connect(), b"SET", b"b", b"1")
    rig.tick(3)
    assert [one.replies for one in (first, second, read)] == [[NO_LEADER], [BEHIND_REFUSAL], [BEHIND_REFUSAL]]
    assert other.replies is None


def test_a_refusal_stops_later_requests_but_not_earlier_ones():
    rig, order = Rig(1, (1,), queued_bytes_max=10), connect()
    rig.lead()
    requests = [send(rig, order, b"SET", b"a", b"1", size=size) for size in (1, 100, 1)]
    rig.turn()
    assert [one.replies for one in requests] == [[OK], [BUSY], [BEHIND_REFUSAL]]


def test_a_script_that_says_tryagain_stops_nothing():
    rig, order = Rig(1, (1,)), connect()
    rig.replica.levels[1] = 4
    rig.lead()
    rig.tick(3)
    script = send(rig, order, b"EVAL", b"return redis.error_reply('TRYAGAIN later')", b"0")
    rig.turn()
    write = send(rig, order, b"SET", b"a", b"1")
    rig.turn()
    assert (script.replies, write.replies) == ([ErrorReply(b"TRYAGAIN later")], [OK])


@pytest.mark.patches
@pytest.mark.parametrize("pipelined", [0, 2])
def test_writes_behind_one_without_room_in_its_session_are_refused_and_others_run(monkeypatch, pipelined):
    monkeypatch.setattr("balsadb.kv.state.sessions.KEPT_BYTES_MAX", 0)
    rig, order = Rig(1, (1,)), connect()
    rig.replica.levels[1] = 4
    rig.lead()
    rig.tick(3)
    opened = send(rig, order, b"SESSION", b"OPEN", b"n", b"9000")
    rig.turn()
    commands = [[b"ONCE", opened.replies[0], b"1", b"1", b"INCR", b"a"], *[[b"INCR", b"a"]] * pipelined]
    first = Request(order, RequestKind.WRITE, commands, [], len(commands), 1)
    rig.replica.submit(first)
    second, other = send(rig, order, b"INCR", b"a"), send(rig, connect(), b"INCR", b"a")
    rig.turn()
    assert first.replies == [SESSIONS_TOO_LARGE, *[BEHIND_REFUSAL] * pipelined]
    assert (second.replies, other.replies) == ([BEHIND_REFUSAL], [1])


def test_the_replica_comes_to_rest_when_its_last_requests_are_refused_together():
    rig, order = Rig(2, (1, 2, 3), request_timeout_ms=50), connect()
    requests = [send(rig, order, b"GET", key) for key in (b"a", b"b")]
    rig.tick(10)
    assert all(request.replies for request in requests)
    assert not rig.replica.turn(rig.now_ms, rig.wall_ms, True).again
