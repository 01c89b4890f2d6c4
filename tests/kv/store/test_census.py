"""The numbers of keys by type that a node keeps are those that a look at every record finds."""

from __future__ import annotations

from collections import Counter

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from balsadb.kv.store.pages import TYPE_NAMES
from kv.apply.test_machine_checkpoints import write_all
from kv.commands.test_against_redis import Upgraded
from kv.commands.test_types_against_redis import FIELD_EXPIRY, GRAMMAR, Draw
from tiers import few

COMING_AND_GOING = """
SET key value
MSET key value key value
PEXPIRE key 1|0
XADD key * field value
COPY key key [DB 1] [REPLACE]
MOVE key 1
JSON.SET key $ 1
SWAPDB 0 1
SORT key ALPHA STORE key
FLUSHDB|DBSIZE|DBSIZE|DBSIZE
FLUSHALL|DBSIZE|DBSIZE|DBSIZE
"""


@pytest.mark.slow
@pytest.mark.parametrize("seed", few(range(4), 2))
def test_keys_are_counted_by_type_through_all_commands_and_restarts(seed: int) -> None:
    ours, seen = Upgraded(), set()
    draws = Draw(seed, GRAMMAR + FIELD_EXPIRY), Draw(seed, COMING_AND_GOING)
    base = ours.machine.store.base
    assert isinstance(base, MemoryBackend)
    for step in range(1_500):
        commands = [draws[number == step % 4].command() for number in range(4)]
        ours.ask([[b"EXEC", b"4"], *commands] if step % 3 == 0 else commands, [])
        if step % 20 == 0:  # with nothing in memory a SET has to ask the disk what it overwrites
            ours.machine.freeze()
            write_all(ours.machine, base)
            ours.machine = StateMachine([1], base, decode_metadata(base.data))
        found: Counter[str] = Counter()
        for share in ours.machine.count_types():
            found[share.type] += share.keys
        assert len(ours.machine) == found.total()
        assert Counter(ours.machine.statistics.keys_by_type) == found, commands
        seen |= set(found)
    assert seen == set(TYPE_NAMES)
