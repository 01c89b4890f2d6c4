"""What the guard does to get space back, on a disk whose figures are the test's own."""

from __future__ import annotations

import asyncio
import time
from unittest.mock import Mock

import pytest

from balsadb.server.runtime import disk_guard
from balsadb.server.runtime.disk_guard import DiskGuard
from balsadb.storage.state.rocksdb import Compaction
from balsadb.storage.state.usage import MIB, Usage
from replica.rig import Rig
from replica.test_following import do, fresh

ROOMY = Usage(free=90_000 * MIB, state=10_000 * MIB, upper=0, is_layered=True, is_merged=False)
LOW = Usage(free=6_000 * MIB, state=94_000 * MIB, upper=0, is_layered=True, is_merged=False)
FULL = Usage(free=100 * MIB, state=200 * MIB, upper=200 * MIB, is_layered=False, is_merged=False)


def guard_of(rig: Rig, usage: Usage, sharers: int = 1) -> tuple[DiskGuard, Mock]:
    """Return a guard, and its callback that releases a snapshot."""
    checkpoints = Mock(waiting_bytes=0, written_bytes=0)
    checkpoints.store.usage.return_value = usage
    checkpoints.store.oldest_view.return_value = None
    checkpoints.store.count_tombstones.return_value = 0
    release = Mock()
    parts = rig.replica, Mock(bytes=0), checkpoints
    return DiskGuard(*parts, lambda: False, release, Mock(), Mock(), lambda shards: sharers), release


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


@pytest.mark.parametrize(
    ("state", "room", "is_discarded"), [(200, 20, False), (200, -1, True), (1, 5, True)], ids=str
)
def test_transfers_are_aborted_only_when_the_reserve_is_in_use(state, room, is_discarded):
    usage = FULL._replace(state=state * MIB, upper=state * MIB)
    guard, _ = guard_of(fresh(), usage._replace(free=usage.compaction_bytes() + room * MIB))
    look(guard)
    assert guard.budget.is_full
    assert guard._discard_snapshot.called == is_discarded


@pytest.mark.parametrize(
    ("copied_ago", "deleted", "is_checkpointed"),
    [(0, 1, False), (2, 1, False), (6, 1, True), (0, 50, True)],
    ids=["in a transfer", "between two transfers", "after the transfer", "many deletions"],
)
def test_a_few_deletions_on_a_full_disk_wait_for_a_transfer(
    monkeypatch, copied_ago, deleted, is_checkpointed
):
    now = 100.0
    monkeypatch.setattr(disk_guard, "monotonic", lambda: now)
    rig = fresh()
    do(rig, *(f"SET key{number} v" for number in range(100)))
    rig.replica.take_snapshot = Mock()
    guard, _ = guard_of(rig, FULL._replace(free=FULL.compaction_bytes() + 20 * MIB))
    guard._is_copied = lambda: now <= 110
    look(guard)
    guard._checkpoints.store.is_writing.return_value = False
    do(rig, *(f"DEL key{number}" for number in range(deleted)))
    for now in (110, 110 + copied_ago):  # noqa: B007
        look(guard)
    assert guard.budget.is_full
    assert rig.replica.take_snapshot.called == is_checkpointed


@pytest.mark.parametrize(("usage", "is_released"), [(ROOMY, False), (LOW, True)])
def test_a_node_that_is_low_on_space_keeps_no_unused_snapshot(usage, is_released):
    guard, release = guard_of(fresh(), usage)
    look(guard)
    assert release.called is is_released


@pytest.mark.parametrize(
    ("usage", "seconds", "live", "why"),
    [
        (ROOMY._replace(pinned=10_000 * MIB), 3_000, None, ""),
        (ROOMY, 3_601, None, "more than 3600 s"),
        (LOW._replace(pinned=5_000 * MIB), 10, None, "obsolete files"),
        (LOW._replace(pinned=5_000 * MIB), 0, None, ""),
        (FULL._replace(pinned=MIB), 10, None, ""),
        (FULL, 10, MIB, "deleted data"),
    ],
)
def test_the_oldest_read_view_is_closed_past_the_budget(capfd, usage, seconds, live, why):
    guard, _ = guard_of(fresh(), usage)
    store, guard._live.bound = guard._checkpoints.store, lambda written: live
    store.oldest_view.return_value = Mock(opened=time.monotonic() - seconds)
    look(guard)
    assert store.close_view.called == bool(why)
    assert why in capfd.readouterr().err


def test_nodes_on_one_disk_together_plan_with_no_more_than_is_free():
    usage = Usage(free=2_400 * MIB, state=20_000 * MIB, upper=0, is_layered=True, is_merged=False)
    alone, shared = guard_of(fresh(), usage)[0], guard_of(fresh(), usage, sharers=2)[0]
    look(alone)
    look(shared)
    assert 2 * (shared.budget.room + usage.compaction_bytes()) <= usage.free
    assert (alone.budget.is_full, shared.budget.is_full) == (False, True)
