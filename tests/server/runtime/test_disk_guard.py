"""What the guard does to get space back, on a disk whose figures are the test's own."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from balsadb.server.runtime.disk_guard import DiskGuard
from balsadb.storage.state.rocksdb import Compaction
from balsadb.storage.state.usage import MIB, Usage
from replica.rig import Rig
from replica.test_following import do, fresh

ROOMY = Usage(free=90_000 * MIB, state=10_000 * MIB, upper=0, is_layered=True, is_merged=False)
LOW = Usage(free=6_000 * MIB, state=94_000 * MIB, upper=0, is_layered=True, is_merged=False)


def guard_of(rig: Rig, usage: Usage) -> tuple[DiskGuard, Mock]:
    """Return a guard, and the checkpoint writer that it acts on."""
    checkpoints = Mock(waiting_bytes=0, written_bytes=0)
    checkpoints.store.usage.return_value = usage
    release = Mock()
    return DiskGuard(rig.replica, Mock(bytes=0), checkpoints, lambda: False, release, lambda: None), release


def look(guard: DiskGuard) -> Compaction:
    async def once() -> None:
        guard.start()
        guard.look()  # unlike the periodic call, this one does not swallow exceptions
        guard.stop()

    asyncio.run(once())
    return guard.budget.compaction


@pytest.mark.parametrize(
    ("add", "delete", "compaction"),
    [
        ("RPUSH queue" + 200 * (" " + 4_000 * "v"), "LTRIM queue 0 0", Compaction.EAGER),
        ("RAFT.PART 0 data", "RAFT.PART", Compaction.EAGER),
        ("RPUSH queue a b c", "DEL queue", Compaction.LAZY),
    ],
    ids=["elements", "parts", "little"],
)
def test_a_node_that_is_low_on_space_compacts_after_much_is_deleted(add, delete, compaction):
    rig = fresh()
    do(rig, *(f"SET key{number} v" for number in range(1_000)), add)
    guard, _ = guard_of(rig, LOW)
    assert look(guard) is Compaction.LAZY
    do(rig, delete)
    assert look(guard) is compaction


@pytest.mark.parametrize(("usage", "is_released"), [(ROOMY, False), (LOW, True)])
def test_a_node_that_is_low_on_space_keeps_no_unused_snapshot(usage, is_released):
    guard, release = guard_of(fresh(), usage)
    look(guard)
    assert release.called is is_released
