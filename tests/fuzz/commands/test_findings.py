"""What the fuzzer has found, whatever its seeds draw by now."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import SetReply
from fuzz.commands.machines import Machines
from fuzz.commands.steps import LARGE_BYTES, LARGE_KEYS, Do, Step

FIRST = LARGE_KEYS[0].ljust(LARGE_BYTES, b".")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("add", "command", "expected"),
    [
        (b"SADD %b", b"SINTER", SetReply([b"all"])),
        (b"SADD %b", b"SDIFF", SetReply([FIRST])),
        (b"SADD %b", b"SINTERCARD 64", 1),
        (b"ZADD %b 1", b"ZINTER 64", [b"all"]),
        (b"ZADD %b 1", b"ZDIFF 64", [FIRST]),
        (b"ZADD %b 1", b"ZINTERSTORE to 64", 1),
    ],
    ids=lambda value: value.decode() if isinstance(value, bytes) else "",
)
def test_a_command_that_combines_sets_does_not_hold_all_of_them(add, command, expected):
    machines = Machines()
    fill = [[*(add % key).split(), member] for key in LARGE_KEYS for member in _members(key)]
    for step in (Step(Do.ENTRY, ([b"RAFT.LEVEL", b"3"], *fill)), Step(Do.WRITE), Step(Do.RESTART)):
        machines.run(step)
    assert machines.run(Step(Do.ENTRY, ([*command.split(), *LARGE_KEYS],), measured=True)) == [expected]


def _members(key):
    return key.ljust(LARGE_BYTES, b"."), b"all"


@pytest.mark.parametrize("command", [b"PUBLISH", b"SPUBLISH"])
def test_a_retried_message_is_charged_alike_after_a_restart(command):
    machines = Machines()
    machines.run(Step(Do.ENTRY, ([b"RAFT.LEVEL", b"7"],)))
    [session] = machines.run(Step(Do.ENTRY, ([b"SESSION", b"OPEN", b"a", b"60000"],)))
    publish = Step(Do.ENTRY, ([b"ONCE", session, b"1", b"1", command, b"channel", b"message"],))
    for step in (publish, Step(Do.WRITE), Step(Do.RESTART), publish):
        machines.run(step)
    assert machines.warm.spent == machines.cold.spent
