"""Scripts that may take long go into the log one at a time, and others stand between them."""

from __future__ import annotations

import pytest

from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.features import NEWEST
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import Rig

NOTE = b"redis.call('APPEND', 'log', ARGV[1]) "
LONG = NOTE + b"for i = 1, 200000 do end"


@pytest.fixture
def rig():
    rig = Rig(1, (1,), request_timeout_ms=1_000)
    rig.lead()
    ask(rig, [RAISE_LEVEL, b"%d" % NEWEST])
    rig.turn()
    return rig


def ask(rig: Rig, *commands: list[bytes], order: ConnectionOrder | None = None) -> Request:
    request = Request(order or ConnectionOrder(), RequestKind.WRITE, [*commands], [], len(commands), 1)
    request.scripts = True
    rig.replica.submit(request, rig.now_ms)
    return request


def run(script: bytes, word: bytes) -> list[bytes]:
    return [b"EVAL", script, b"0", word]


def append(word: bytes) -> list[bytes]:
    return [b"APPEND", b"log", word]


def log(rig: Rig) -> object:
    return rig.machine.read([b"GET", b"log"])


@pytest.mark.parametrize("once", [False, True])
def test_one_long_script_is_under_way_at_a_time(rig, once):
    before: list[bytes] = []
    if once:
        opened = ask(rig, [b"SESSION", b"OPEN", b"n", b"60000"])
        rig.turn()
        before = [b"ONCE", opened.replies[0], b"1", b"1"]
    for number in 1, 2, 3:
        before[2:3] = [b"%d" % number] if once else []
        ask(rig, before + run(LONG, b"%d" % number))
    rig.prompt = False
    rig.turn()
    ask(rig, append(b"-"))
    rig.prompt = True
    rig.persist()
    rig.turn()
    assert log(rig) == b"1-23"
    assert rig.replica.idle


def test_no_write_of_a_connection_overtakes_its_long_script(rig):
    order = ConnectionOrder()
    ask(rig, run(LONG, b"1"))
    ask(rig, run(LONG, b"2"), order=order)
    ask(rig, append(b"x"), order=order)
    ask(rig, append(b"-"))
    rig.turn()
    assert log(rig) == b"-12x"


def test_scripts_that_are_known_to_be_quick_wait_for_nothing(rig):
    ask(rig, run(NOTE, b"0"))
    rig.turn()
    ask(rig, run(LONG, b"1"))
    ask(rig, run(LONG, b"2"))
    for word in b"a", b"b", b"c":
        ask(rig, run(NOTE, word))
    rig.turn()
    assert log(rig) == b"0abc12"


def test_a_script_that_waits_too_long_for_its_turn_is_refused(rig):
    rig.prompt = False
    first, second = ask(rig, run(LONG, b"1")), ask(rig, run(LONG, b"2"))
    rig.turn()
    rig.tick(100)
    assert first.replies[0].text.startswith(b"UNKNOWN")
    assert second.replies[0].text.endswith(b"certainly not applied")
    rig.persist()
    rig.turn()
    assert log(rig) == b"1"
