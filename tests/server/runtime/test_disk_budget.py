"""How a node divides its free disk space, and that RocksDB gives space back when it is told to."""

from __future__ import annotations

import os

import pytest

from balsadb.server.runtime.disk_budget import Budget, must_close_views, plan
from balsadb.server.runtime.live_size import LiveSize
from balsadb.storage.state.rocksdb import Compaction, StateStore
from balsadb.storage.state.usage import MIB, Usage
from kit.waiting import wait_until

GIB = 1024 * MIB
FRESH = Budget()


def budget(disk, state, before=FRESH, *, unsaved=0, live=None, is_copied=False, upper=200 * MIB):
    usage = Usage(disk - state, state, min(state, upper), state > upper, False)
    return plan(before, usage, 0, unsaved, live, is_copied)


@pytest.mark.parametrize("disk", [32 * MIB, 200 * MIB, 2 * GIB, 1000 * GIB])
def test_a_growing_state_is_warned_of_then_compacted_eagerly_then_full_and_never_paused(disk):
    now, seen = FRESH, []
    for state in range(0, disk, disk // 10_000):
        now = budget(disk, state, now)
        if not seen or seen[-1][0] != (now.state, now.compaction):
            seen.append(((now.state, now.compaction), state))
        if now.is_full:
            break
    assert [what for what, _ in seen[-2:]] == [("low", Compaction.EAGER), ("full", Compaction.EAGER)]
    warned = next(state for what, state in seen if what[0] == "low")
    assert warned < 0.8 * seen[-1][1]
    assert seen[-1][1] > (0.3 * disk if disk < GIB else disk - 1.3 * GIB)


@pytest.mark.parametrize(("free", "pinned", "must"), [(10, 30, True), (10, 0, False), (40, 30, False)])
def test_no_view_may_pin_files_once_the_margin_is_in_use(free, pinned, must):
    usage = Usage(free * MIB, 100 * MIB, 100 * MIB, False, False)._replace(pinned=pinned * MIB)
    assert must_close_views(usage, plan(FRESH, usage, 0, 0, None, True)) is must


def test_a_full_disk_stays_full_until_it_has_regained_half_its_margin():
    full = budget(256 * MIB, 113 * MIB)
    assert (full.is_full, full.spare) == (True, 0)
    assert not budget(256 * MIB, 108 * MIB).is_full
    assert budget(256 * MIB, 108 * MIB, full).is_full
    assert not budget(256 * MIB, 100 * MIB, full).is_full


def test_changes_that_are_not_on_disk_yet_count_as_if_they_were():
    assert budget(256 * MIB, 60 * MIB, unsaved=30 * MIB).room == budget(256 * MIB, 90 * MIB).room


def test_compaction_is_paused_while_its_output_might_not_fit():
    assert budget(256 * MIB, 140 * MIB).compaction is Compaction.PAUSED
    assert budget(256 * MIB, 140 * MIB, live=50 * MIB).compaction is Compaction.EAGER
    assert budget(256 * MIB, 100 * MIB).compaction is Compaction.EAGER
    assert budget(256 * MIB, 100 * MIB, is_copied=True).compaction is Compaction.PAUSED


def test_a_lagging_node_starts_no_compaction_that_its_backlog_would_outgrow():
    assert budget(55 * MIB, 20 * MIB).compaction is Compaction.EAGER
    assert budget(55 * MIB, 20 * MIB, unsaved=9 * MIB).compaction is Compaction.PAUSED


def test_a_large_disk_changes_nothing():
    ample = budget(100 * GIB, 10 * GIB)
    assert (ample.state, ample.compaction, ample.is_tight) == ("ok", Compaction.LAZY, False)
    assert ample.step > GIB


@pytest.mark.slow
def test_eager_compaction_frees_the_space_of_deleted_records(tmp_path):
    store = StateStore(str(tmp_path / "state"), paused=True)
    try:
        for remove in (False, True):
            batch = store.batch()
            for number in range(100):
                batch.remove(b"%d" % number) if remove else batch.put(b"%d" % number, os.urandom(20_000))
            store.write(batch)
        usage = store.usage()
        assert usage.upper >= usage.state > 2_000_000
        assert (usage.is_merged, store.is_writing()) == (False, False)
        live = LiveSize(store)
        live.advance(written=5_000, free=MIB)
        assert live.bound(written=5_100) == 100
        store.save_space(Compaction.EAGER, is_tight=True)
        store.compact_soon()
        wait_until(lambda: store.usage().state <= 100_000, 30)
    finally:
        store.close()
