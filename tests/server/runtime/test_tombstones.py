"""Many tombstones are compacted away without further writes, at a bounded cost."""

from __future__ import annotations

import asyncio
from contextlib import closing
from unittest.mock import Mock

import pytest

from balsadb.kv.store.records import encode_record
from balsadb.server.runtime.disk_guard import DiskGuard
from balsadb.server.runtime.tombstones import TOMBSTONES_MIN, TombstonePurge
from balsadb.storage.state.rocksdb import Compaction, StateStore
from balsadb.storage.state.usage import MIB, Usage
from kit.waiting import until
from replica.test_following import fresh

SMALL = Usage(free=90_000 * MIB, state=64 * MIB, upper=0, is_layered=False, is_merged=False)


def purge_of(tombstones: int) -> tuple[TombstonePurge, Mock]:
    count = Mock(return_value=tombstones)
    return TombstonePurge(Mock(count_tombstones=count, oldest_view=lambda: None)), count


@pytest.mark.parametrize(
    ("tombstones", "usage", "is_copied", "is_on"),
    [
        (20_000, SMALL, False, True),
        (10_000, SMALL._replace(state=MIB), False, False),
        (20_000, SMALL._replace(state=1_000 * MIB), False, False),
        (300_000, SMALL._replace(state=1_000 * MIB), False, True),
        (20_000, SMALL._replace(is_merged=True), False, False),
        (20_000, SMALL, True, False),
    ],
    ids=["many", "few", "few for the state", "many for the state", "nothing to merge", "in a transfer"],
)
def test_a_purge_begins_only_if_it_pays_off(tombstones, usage, is_copied, is_on):
    purge, _ = purge_of(tombstones)
    assert purge.is_on(0, usage, 0, is_copied) is is_on


def test_a_node_that_always_deletes_purges_for_a_small_part_of_the_time():
    purge, _ = purge_of(1_000_000)
    seconds = [now for now in range(1_000) if purge.is_on(now, SMALL, now, False)]
    assert len(seconds) < 250
    assert seconds[-1] > 950


@pytest.mark.parametrize(
    ("usage", "checkpoint_seconds", "first"),
    [
        (SMALL, 1_000, 316),
        (SMALL, 300, None),
        (SMALL._replace(is_merged=True), 1_000, None),
        (SMALL._replace(state=MIB // 2), 1_000, None),
    ],
    ids=["quiet", "not for long enough", "nothing to merge", "tiny"],
)
def test_a_quiet_state_is_purged_without_tombstones(usage, checkpoint_seconds, first):
    purge, _ = purge_of(0)
    seconds = [now for now in range(600) if purge.is_on(now, usage, now // checkpoint_seconds, False)]
    assert seconds == ([] if first is None else list(range(first, first + 5)))


def test_few_tombstones_are_counted_again_only_after_a_checkpoint():
    purge, count = purge_of(0)
    for now, checkpoints in enumerate([0, 0, 0, 1, 1]):
        purge.is_on(now, SMALL, checkpoints, False)
    assert count.call_count == 2


def test_a_purge_waits_for_a_read_view_of_an_older_checkpoint():
    store = Mock(count_tombstones=lambda: 20_000, oldest_view=lambda: Mock(opened=5))
    purge = TombstonePurge(store)
    assert not purge.is_on(10, SMALL, 1, False)
    store.oldest_view = lambda: Mock(opened=11)
    assert purge.is_on(12, SMALL, 1, False)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["keys", "expiry entries"])
def test_a_node_drops_the_tombstones_that_it_finds_at_its_start(tmp_path, kind):
    names = [b"key%06d" % number for number in range(TOMBSTONES_MIN)]
    with closing(StateStore(str(tmp_path))) as store:
        for is_present in (True, False):
            batch = store.batch()
            batch.put(b"kept", encode_record((b"v", 1, 0)))
            for name in names:
                if kind == "expiry entries":
                    batch.set_expiry_entry(name, is_present)
                elif is_present:
                    batch.put(name, encode_record((b"v", 1, 0)))
                else:
                    batch.remove(name)
            store.write(batch)

    async def watch(store: StateStore) -> None:
        checkpoints = Mock(store=store, waiting_bytes=0, written_bytes=0, written=0)
        guard = DiskGuard(fresh().replica, Mock(bytes=0), checkpoints, lambda: False, Mock(), Mock(), Mock())
        guard.start()
        try:
            await until(lambda: not store.count_tombstones() and guard.budget.compaction is Compaction.LAZY)
        finally:
            guard.stop()

    with closing(StateStore(str(tmp_path))) as store:
        assert store.count_tombstones() == len(names)
        asyncio.run(watch(store))
        assert (store.slice(b"", 10), store.expiry_entries(b"", 10)) == (([(b"kept", 0)], None), [])
