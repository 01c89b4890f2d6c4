"""The judge finds each broken promise, and accepts each outcome that is allowed."""

from __future__ import annotations

import pytest
import redis

import balsadb
import balsadb.redis
from outages.judge import Call, Demands, Fault, History, describe, judge

GOOD = Call("good", 0.1, effects=(1,))
REFUSED = "CLUSTERDOWN no leader"
UNKNOWN = "UNKNOWN no reply"


class OperationalError(Exception):
    """Stands in for kombu's."""


def faults(history: History, **demands) -> list[Fault]:
    return [finding.fault for finding in judge(history, Demands(**demands))]


def around(call: Call) -> History:
    return History([GOOD], [call], [GOOD])


@pytest.mark.parametrize(
    ("error", "effects", "expected"),
    [
        (None, (0,), [Fault.LOST]),
        (None, (1,), []),
        (None, (2,), [Fault.TWICE]),
        (REFUSED, (0,), []),
        (REFUSED, (1,), [Fault.DENIED]),
        (REFUSED, (2,), [Fault.TWICE, Fault.DENIED]),
        (UNKNOWN, (0,), []),
        (UNKNOWN, (1,), []),
        (UNKNOWN, (2,), [Fault.TWICE]),
        (None, (1, 1), []),
        (None, (1, 0), [Fault.LOST]),
        (None, (1, 2), [Fault.TWICE]),
        (UNKNOWN, (0, 0), []),
        (UNKNOWN, (1, 0), [Fault.LOST]),
    ],
)
def test_effects_must_match_the_outcome(error, effects, expected):
    call = Call("call", 1.0, error, effects=effects)
    assert faults(around(call)) == expected
    assert faults(History([call], [GOOD], [GOOD])) == expected
    assert faults(History([GOOD], [GOOD], [call, GOOD])) == expected


@pytest.mark.parametrize(
    ("error", "is_definite"),
    [
        (balsadb.NoServer("refused"), True),
        (balsadb.CommandError("ERR no"), True),
        (balsadb.redis.NotApplied("late"), True),
        (redis.exceptions.ClusterDownError("no leader"), True),
        (RuntimeError("ReplyError: OOM command not allowed"), True),
        (RuntimeError("no server answers; nothing was done"), True),
        (balsadb.NotApplied(f"Last attempt: {UNKNOWN}"), True),
        (balsadb.OutcomeUnknown(f"Last attempt: {REFUSED}"), False),
        (balsadb.SessionExpired("late"), False),
        (balsadb.redis.OutcomeUnknown("late"), False),
        (redis.ConnectionError("closed"), False),
        (redis.ResponseError(UNKNOWN), False),
    ],
)
def test_an_error_is_definite_by_its_class_or_its_words_also_inside_of_kombus(error, is_definite):
    wrapper = OperationalError()
    wrapper.__cause__ = error
    for raised in (error, wrapper):
        assert faults(around(Call("call", 1.0, describe(raised), effects=(1,)))) == is_definite * [
            Fault.DENIED
        ]


def test_a_reply_must_be_right():
    assert faults(around(Call("call", 1.0, reply_is_right=False, effects=(1,)))) == [Fault.REPLY]


def test_a_call_must_end_in_time():
    slow = around(Call("call", 14.0, REFUSED, effects=(0,)))
    assert faults(slow, seconds_max=15) == []
    assert faults(slow, seconds_max=13) == [Fault.LATE]
    assert faults(around(Call("call", None, effects=(0,)))) == [Fault.STUCK]


def test_a_pause_allows_no_error():
    assert faults(around(Call("call", 0.1, REFUSED, effects=(0,))), may_fail=False) == [Fault.ERROR]


def test_a_program_must_work_afterwards():
    assert faults(History([GOOD], [GOOD], [])) == [Fault.STUCK]
    assert faults(History([GOOD], [GOOD], [Call("call", 0.1, REFUSED, effects=(0,))])) == [Fault.STUCK]
    assert faults(History([GOOD], [GOOD], [Call("call", 0.1, effects=(0,))])) == [Fault.LOST, Fault.STUCK]
    assert faults(History([GOOD], [GOOD], [GOOD], exits=["quitting"])) == [Fault.EXIT]


def test_a_program_that_missed_the_outage_does_not_pass():
    assert faults(History([GOOD], [], [GOOD])) == [Fault.STUCK]


@pytest.mark.parametrize(
    ("heard", "may_disconnect", "expected"),
    [
        (["abcd"], False, []),
        (["acd"], True, [Fault.LOST]),
        (["abbcd"], True, [Fault.TWICE]),
        (["acbd"], True, [Fault.ORDER]),
        (["a", "d"], True, []),
        (["a", "", "d"], True, []),
        (["a", "bd"], True, [Fault.LOST]),
        (["ac", "d"], True, [Fault.LOST]),
        (["ab", "cd"], False, [Fault.ERROR]),
    ],
)
def test_a_subscriber_misses_messages_only_between_two_connections(heard, may_disconnect, expected):
    a, b, c, d = (Call(name, 0.1, effects=("".join(heard).count(name),)) for name in "abcd")
    history = History([a], [b, c], [d], heard=[list(names) for names in heard])
    assert faults(history, may_disconnect=may_disconnect) == expected
