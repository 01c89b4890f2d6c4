"""MEMORY USAGE is a true figure, and follows from the log alone."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from balsadb.kv.store.pages import ITEM_BYTES, PAGE_BYTES, UNKNOWN, Collection, Leaf
from balsadb.kv.types import sizes
from kv.commands.test_element_costs import write_checkpoint
from kv.conftest import Fed
from kv.old_batches import LEVELS

LARGE = 1_000_000
ADD = {
    "list": lambda number, value: [b"RPUSH", b"key", value],
    "hash": lambda number, value: [b"HSET", b"key", b"%05d" % number, value],
    "set": lambda number, value: [b"SADD", b"key", b"%05d" % number + value],
    "stream": lambda number, value: [b"XADD", b"key", b"*", b"f", value],
}


def fill(fed: Fed, kind: str, count: int = 3_000) -> None:
    """Add small elements, and three large ones among them."""
    fed.batch(*[ADD[kind](n, b"x" * (LARGE if n in (7, 1_234, 2_001) else 10)) for n in range(count)])


def item_bytes(fed: Fed) -> int:
    """Add up all leaves of the only key."""
    pages = [record[0] for record in fed.data().values()]
    pages += [root for page in pages if isinstance(page, Collection) for root in page.roots]
    return sum(page.size - PAGE_BYTES for page in pages if isinstance(page, Leaf))


def restart(fed: Fed) -> None:
    base = MemoryBackend()
    write_checkpoint(fed.machine, base)
    fed.machine = StateMachine([1, 2, 3], base, decode_metadata(base.data), cache_bytes_max=1)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ADD)
@pytest.mark.parametrize("level", LEVELS)
def test_few_large_elements_among_many_small_ones_count(kind, level):
    fed = Fed(level)
    fill(fed, kind)
    usage = fed.read("MEMORY USAGE key")
    assert 3 * LARGE < item_bytes(fed) < fed.read("MEMORY USAGE key SAMPLES 0") < item_bytes(fed) + 1_000
    assert usage == pytest.approx(item_bytes(fed), rel=0.02)
    fed.do(f"RAFT.LEVEL {NEWEST}")
    restart(fed)
    assert fed.do("MEMORY USAGE key") == fed.read("MEMORY USAGE key") == usage


def test_the_count_follows_every_change():
    fed = Fed()
    fields = " ".join(f"f{number} v" for number in range(500))
    large = "x" * 50_000
    for command in (
        f"HSET key {fields}",
        f"HSET key f250 {large}",
        "HEXPIRE key 3 FIELDS 2 f250 f3",
        "HDEL key f1 f2",
        [b"EVAL", b"redis.call('HSET', 'key', 'f9', ARGV[1]) error()", b"0", large.encode()],
        "HLEN key",
        "RENAME key other",
        "MOVE other 1",
        "FLUSHALL",
        f"RPUSH key {fields} {large} {fields}",
        "LTRIM key 10 -10",
        "LTRIM key 900 1100",
        "LPOP key 200",
        f"LPUSH key {fields}",
        "LREM key 0 v",
    ):
        fed.do(command)
        for value, *_ in fed.data().values():
            if isinstance(value, Collection):
                assert value.item_bytes == (item_bytes(fed) if value.pages else UNKNOWN), command


def test_older_members_get_the_figure_and_the_records_that_they_know():
    fed = Fed(3)
    fed.batch(*[[b"RPUSH", b"key", b"x" * LARGE]] * 5)
    assert fed.do("MEMORY USAGE key") == 21_443
    assert len(fed.data()[b"key"][0].plain()) == 7
    assert fed.read("MEMORY USAGE key") == 643 + 5 * (LARGE + ITEM_BYTES)


@pytest.mark.slow
def test_a_collection_of_before_the_upgrade_is_counted_once_it_has_been_small():
    fed = Fed(3)
    fill(fed, "list")
    fed.do(f"RAFT.LEVEL {4}")
    fill(fed, "list")
    assert fed.data()[b"key"][0].item_bytes == UNKNOWN
    fed.do("LTRIM key 0 0")
    fill(fed, "list")
    assert fed.data()[b"key"][0].item_bytes == item_bytes(fed)


class CountingBase(MemoryBackend):
    reads = 0

    def get(self, key, is_whole=True):
        self.reads += 1
        return super().get(key, is_whole)


@pytest.mark.patches
@pytest.mark.parametrize(("level", "room", "most"), [(4, 2**30, 1), (3, 2**30, 17), (3, 30_000, 5)])
def test_it_reads_a_bounded_part_of_the_collection(monkeypatch, level, room, most):
    monkeypatch.setattr(sizes, "READ_BYTES_MAX", room)
    fed, base = Fed(level), CountingBase()
    fed.batch(*[[b"RPUSH", b"key", b"x" * 10_000]] * 100)
    write_checkpoint(fed.machine, base)
    fed.machine, base.reads = StateMachine([1, 2, 3], base, decode_metadata(base.data)), 0
    assert fed.read("MEMORY USAGE key") == 643 + 100 * (10_000 + ITEM_BYTES)
    assert 0 < base.reads <= most
