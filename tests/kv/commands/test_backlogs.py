"""What feature level 4 allows beyond the limits of earlier levels, and that those levels still refuse it."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.state import scripts
from balsadb.protocol.errors import OVER_BUDGET
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import ErrorReply


class Machine:
    def __init__(self, level: int) -> None:
        self.machine = StateMachine([1])
        self.do(f"RAFT.LEVEL {level}")

    def batch(self, *commands) -> list:
        index = self.machine.applied_index + 1
        argvs = [one.encode().split() if isinstance(one, str) else one for one in commands]
        return self.machine.apply_commands(index, 1, index, encode_batch(1, 1, index, argvs)).replies

    def do(self, command):
        return self.batch(command)[0]

    def eval(self, script: str):
        return self.do([b"EVAL", script.encode(), b"0"])


def filled(level: int) -> Machine:
    machine = Machine(level)
    numbers = range(1, 1_001)
    machine.batch(*[f"ZADD z {n} m{n:04}" for n in numbers], *[f"RPUSH l {n % 2}" for n in numbers])
    machine.batch(*[f"XADD x {n} f v" for n in numbers], *[f"HSET h f{n} v" for n in numbers])
    return machine


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "question", "left"),
    [
        ("ZREMRANGEBYSCORE z 2 999", "ZRANGE z 0 -1", [b"m0001", b"m1000"]),
        ("ZREMRANGEBYSCORE z 2 999", "ZMSCORE z m0001 m0500", [1.0, None]),
        ("ZREMRANGEBYRANK z 1 -2", "ZCARD z", 2),
        ("ZREMRANGEBYLEX z (m0001 (m1000", "ZRANGE z 0 -1", [b"m0001", b"m1000"]),
        ("ZREMRANGEBYSCORE z -inf +inf", "EXISTS z", 0),
        ("LTRIM l 0 599", "LLEN l", 600),
        ("LREM l 0 1", "LLEN l", 500),
        ("XTRIM x MAXLEN 1", "XLEN x", 1),
        ("XADD x MAXLEN 1 2000 f v", "XLEN x", 1),
    ],
)
def test_any_number_of_elements_is_removed(command, question, left):
    old, new = filled(3), filled(4)
    old.machine._space.features.limits = new.machine._space.features.limits = Limits(items=50)
    assert old.do(command).text.startswith(b"ERR %b would have to look at" % command.split()[0].encode())
    assert not isinstance(new.do(command), ErrorReply)
    assert new.do(question) == left


@pytest.mark.parametrize("command", ["SETBIT big {} 1", "APPEND big {}", "SETRANGE big {} x"])
def test_changing_one_string_again_and_again_takes_its_size_from_the_budget_once(command):
    commands = ["SETRANGE big 1000000 x", *[command.format(8 * number) for number in range(100)]]
    assert OVER_BUDGET in Machine(3).batch(*commands)
    assert OVER_BUDGET not in Machine(4).batch(*commands)
    assert {type(reply) for reply in Machine(4).batch("EXEC 101", *commands)[0]} == {int}


def test_rewriting_is_not_free():
    machine = Machine(4)
    machine.batch("SETRANGE big 2559 x", *["SETRANGE big 0 y"] * 10)
    assert machine.machine.spent == 2_560 + 10 * 10 + 11 * len("big")


def test_loaded_scripts_make_room(monkeypatch):
    monkeypatch.setattr(scripts, "SCRIPTS_MAX", 3)
    old, new = Machine(3), Machine(4)
    for machine in (old, new):
        loaded = [machine.do([b"SCRIPT", b"LOAD", b"return %d" % number]) for number in range(3)]
    assert old.eval("return 7").text.startswith(b"ERR the cluster keeps")
    assert (new.eval("return 7"), new.eval("return 8")) == (7, 8)
    assert new.do([b"SCRIPT", b"EXISTS", *loaded]) == [0, 1, 1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "count"),
    [("HSCAN h 0", 2_000), ("ZSCAN z 0 MATCH m000*", 18), ("SSCAN s 0", 0), ("SCAN 0 TYPE list", 1)],
)
def test_a_scan_in_a_script_or_transaction_returns_everything_at_once(command, count):
    script = f"return redis.call{tuple(command.split())}"
    assert isinstance(filled(3).eval(script), ErrorReply)
    machine = filled(4)
    for cursor, found in (machine.eval(script), machine.batch("EXEC 1", command)[0][0]):
        assert (cursor, len(found)) == (b"0", count)


def test_keys_and_randomkey_see_the_writes_of_their_transaction():
    replies = filled(4).batch("EXEC 4", "DEL h l x z", "SET new v", "KEYS *", "RANDOMKEY")[0]
    assert replies[2:] == [[b"new"], b"new"]


def test_keys_finds_more_than_a_slice_of_keys():
    old, new = Machine(3), Machine(4)
    for machine in (old, new):
        machine.batch(*[f"SET cache:{number} v" for number in range(9_000)])
        assert len(machine.machine.read([b"KEYS", b"cache:*"])) == 9_000
    assert new.eval("return #redis.call('KEYS', '*')") == 9_000
    assert old.eval("return #redis.call('KEYS', '*')").text.startswith(b"ERR KEYS would have to look at")


@pytest.mark.slow
def test_a_script_runs_more_commands():
    script = "for i = 1, 120000 do redis.call('EXISTS', 'k') end return 1"
    assert b"more than 4000000 steps" in Machine(3).eval(script).text
    assert Machine(4).eval(script) == 1
