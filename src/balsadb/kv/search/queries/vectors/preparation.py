"""Brings a field's table up to the state that a search reads.

No search waits for another, which may stay suspended. While one makes a calibration or a directory, the
others use the previous one.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

import numpy as np

from balsadb.kv.search.indexes.vector_format import HNSW
from balsadb.kv.search.queries.vectors.block import Block, slots_of
from balsadb.kv.search.queries.vectors.calibration import (
    Calibration,
    Effort,
    measure,
    sample_size,
    working_bytes,
)
from balsadb.kv.search.queries.vectors.codebook import train
from balsadb.kv.search.queries.vectors.directory import Directory
from balsadb.kv.search.queries.vectors.distances import Array
from balsadb.kv.search.queries.vectors.layout import Layout
from balsadb.kv.search.queries.vectors.loader import ANNOUNCED_UNITS, Loader
from balsadb.kv.search.queries.vectors.saved import restore, save
from balsadb.kv.search.queries.vectors.table import Table

APPROXIMATE_MIN: Final = 20_000
"""A field with fewer vectors is always searched exactly."""
TAIL_MIN: Final = 4_096
_TAIL_SHARE: Final = 64
"""The directory and the file are renewed once they lack `TAIL_MIN` vectors, and one in this many."""
_MEASURED_SHARE: Final = 8
"""The effort is measured again once one in this many vectors is new."""


def current_layout(loader: Loader) -> Layout:
    """Return the layout of the loader's state."""
    table = loader.table
    version = loader.index.vector_version
    if table.latest is not None and table.latest[0] == version:
        return table.latest[1]
    bitmaps = dict(loader.index.blocks(loader.field))
    count = sum(map(int.bit_count, bitmaps.values()))
    is_approximate = loader.format.algorithm == HNSW and count >= APPROXIMATE_MIN
    if is_approximate:
        restore(loader, count)
    is_final = not table.is_busy
    if is_approximate and is_final:
        _calibrate(loader, bitmaps, count)
    blocks = loader.blocks(bitmaps)
    while {block.codebook for block in blocks} - {table.codebook}:  # another search has changed it
        blocks = loader.blocks(bitmaps)
    calibration = table.calibration
    lacking_max = max(TAIL_MIN, count // _TAIL_SHARE)
    is_final = is_final and not table.is_busy
    if is_final:
        _renew_directory(loader, blocks[:-1], lacking_max)  # each new vector replaces the last block
    loader.meter.reserve(count)
    layout = Layout(blocks, bitmaps, table.directory, calibration if is_approximate else None, loader.meter)
    is_current = table.calibration is calibration and table.directory is layout.directory
    if is_final and is_current and all(map(table.has, blocks)):
        table.latest = version, layout
    may_save = is_approximate and calibration and calibration.codebook and len(table.blocks) >= len(blocks)
    if may_save and table.unsaved > lacking_max:
        save(loader, layout)
    return layout


@contextmanager
def _busy(table: Table) -> Iterator[None]:
    table.is_busy = True
    try:
        yield
    finally:
        table.is_busy = False
        table.latest = None


def _renew_directory(loader: Loader, blocks: list[Block], lacking_max: int) -> None:
    table = loader.table
    count = sum([len(block.slots) for block in blocks])
    listed = sum([len(block.slots) for block in blocks if table.directory.start_of(block) is not None])
    if max(count, table.directory.count) - listed <= lacking_max:
        return
    size = 2 * sum(block.least_size for block in blocks)
    if not loader.has_room(size - table.directory.size):
        return
    with _busy(table), loader.cache.building(table, loader.meter):
        loader.meter.reserve(size)
        directory = loader.meter.offload(size // 1_024 + count // 8, lambda _: Directory(blocks))
    if table.blocks:
        before = table.size
        table.directory = directory
        loader.trim(before)


def _calibrate(loader: Loader, bitmaps: dict[int, int], count: int) -> None:
    """Measure the effort, if that is due. A new codebook makes searches read all vectors, so it is rarer."""
    table = loader.table
    old = table.calibration
    end = (max(bitmaps) + 1) * loader.format.block_slots
    if old is not None and end <= old.measure_at:
        return
    measure_at = end + count // _MEASURED_SHARE
    with _busy(table), loader.cache.building(table, loader.meter):
        sample = _sample(loader, bitmaps, count)
        units = 8 * sum(map(len, sample))
        effort = None
        if old is not None and old.codebook is not None and end <= old.train_at:
            effort = loader.meter.offload(units, partial(measure, old.codebook, sample, count))
        if old is not None and effort is not None:
            table.calibration = Calibration(old.codebook, effort, measure_at, old.train_at)
        else:
            codebook = loader.meter.offload(units, partial(train, loader.format.metric, sample, count))
            effort = loader.meter.offload(units, partial(measure, codebook, sample, count))
            table.calibration = Calibration(
                codebook if effort else None, effort or Effort(0, 0, 0), measure_at, end + count
            )
        table.unsaved += count


def _sample(loader: Loader, bitmaps: dict[int, int], count: int) -> list[Array]:
    """Return evenly spaced vectors, as a matrix for each block."""
    size = min(count, sample_size(loader.format.dimensions))
    loader.meter.add(ANNOUNCED_UNITS * size)
    loader.meter.reserve(working_bytes(size, loader.vector_bytes // loader.format.dimensions))
    chosen = np.arange(size) * count // size
    sample = []
    start = 0
    for number, bits in bitmaps.items():
        slots = slots_of(bits)
        first, end = chosen.searchsorted([start, start + len(slots)])
        sample.append(loader.fetch(number, slots[chosen[first:end] - start])[1])
        start += len(slots)
        loader.meter.add(16)
    return sample
