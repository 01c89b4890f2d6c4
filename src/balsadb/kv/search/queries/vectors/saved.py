"""Saves a field's calibration and codes, so that a restarted node need not read all its vectors.

A serial number stands for another vector after a rollback or a restore. So a saved block is used only if the
index still has the digest that it was saved with (rule X3).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec
import numpy as np

from balsadb.kv.search.indexes.vector_format import VectorFormat
from balsadb.kv.search.queries.vectors.block import Block
from balsadb.kv.search.queries.vectors.calibration import Calibration, Effort
from balsadb.kv.search.queries.vectors.codebook import Codebook, Codes
from balsadb.kv.search.queries.vectors.distances import Array, element_type
from balsadb.kv.search.queries.vectors.layout import Layout
from balsadb.kv.search.queries.vectors.loader import Loader

_VERSION: Final = np.uint16(1).tobytes()
"""It has the machine's byte order, like the arrays."""
_FILE_UNITS: Final = 50_000
_ROW_BYTES: Final = 32
"""The memory of a vector's row, without its code."""


class _Header(msgspec.Struct, array_like=True):
    version: bytes
    format: VectorFormat
    centre: bytes
    centroids: bytes
    effort: Effort
    measure_at: int
    train_at: int


class _SavedBlock(msgspec.Struct, array_like=True):
    number: int
    digest: bytes
    held: bytes
    slots: bytes
    numbers: bytes
    squares: bytes
    bits: bytes
    clusters: bytes


def save(loader: Loader, layout: Layout) -> None:
    """Have the blocks that have a digest written in the background."""
    files = loader.cache.files
    if files is not None and (digests := dict(loader.index.block_digests(loader.field))):
        size = sum(block.least_size for block in layout.blocks)
        files.write(loader.root, loader.field, size, _records(loader.format, layout, digests))
    loader.table.unsaved = 0


def _records(format: VectorFormat, layout: Layout, digests: dict[int, bytes]) -> Iterator[bytes]:
    assert layout.calibration is not None
    codebook, effort, measure_at, train_at = layout.calibration
    assert codebook is not None
    points = codebook.centre.tobytes(), codebook.centroids.tobytes()
    yield msgspec.msgpack.encode(_Header(_VERSION, format, *points, effort, measure_at, train_at))
    for block in layout.blocks:
        if block.codes is not None and (digest := digests.get(block.number)):
            # The block may have newer vectors too, which the digest does not cover.
            held = layout.bitmaps[block.number].to_bytes(format.block_slots // 8 + 1, "little")
            arrays = block.slots, block.numbers, block.squares, block.codes.bits, block.codes.clusters
            parts = [array.tobytes() for array in arrays]
            yield msgspec.msgpack.encode(_SavedBlock(block.number, digest, held, *parts))


def restore(loader: Loader, count: int) -> None:
    """Fill a new table from its file, if that has most of the field's `count` vectors.

    Searches that come together wait for one read, and divide the records.
    """
    table = loader.table
    if (read := table.read_file) is None:
        return
    loader.meter.reserve(count * (_ROW_BYTES + loader.format.dimensions // 8))
    records = loader.meter.offload(_FILE_UNITS, lambda _: read())
    digests = dict(loader.index.block_digests(loader.field))
    try:
        if records and table.calibration is None:
            table.calibration = _calibration(loader.format, records[0])
        while len(records) > 1 and table.read_file is read and table.codebook is not None:
            saved = msgspec.msgpack.decode(records.pop(), type=_SavedBlock)
            if digests.get(saved.number) == saved.digest:
                loader.keep(_block(saved, table.codebook))
            loader.meter.add(32)
    except msgspec.DecodeError, ValueError:
        pass  # another version has written the file
    if table.read_file is read:
        table.read_file = None
        records.clear()
        if 2 * sum(len(block.slots) for block in table.blocks.values() if block.codes) < count:
            table.calibration = None


def _calibration(format: VectorFormat, record: bytes) -> Calibration | None:
    header = msgspec.msgpack.decode(record, type=_Header)
    if (header.version, header.format) != (_VERSION, format):
        return None
    centre: Array = np.frombuffer(header.centre, element_type(format))
    centroids = np.frombuffer(header.centroids, centre.dtype).reshape(-1, format.dimensions)
    codebook = Codebook(format.metric, centre, centroids)
    return Calibration(codebook, header.effort, header.measure_at, header.train_at)


def _block(saved: _SavedBlock, codebook: Codebook) -> Block:
    slots = np.frombuffer(saved.slots, np.uint16)
    bits = np.frombuffer(saved.bits, np.uint64).reshape(-1, len(slots))
    return Block(
        saved.number,
        int.from_bytes(saved.held, "little"),
        slots,
        np.frombuffer(saved.numbers, np.int64),
        np.frombuffer(saved.squares, codebook.centre.dtype),
        Codes(codebook, bits, np.frombuffer(saved.clusters, np.uint16)),
    )
