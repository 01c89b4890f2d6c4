"""The compact form in which an aggregation holds its result, and the reply that is made of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import chain
from typing import Final

import msgspec

from balsadb.kv.documents.scratch import Scratch
from balsadb.kv.search.replies.aggregation.values import Values, shown
from balsadb.kv.search.replies.results import PAIR_BYTES, RESULT_BYTES, named_fields, resp3_reply
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import total_length
from balsadb.protocol.reply import ByProtocol, MapReply, Reply, Streamed

_CHUNK_BYTES: Final = 32 * 1024
"""A chunk of a streamed reply ends with the row with which it takes about this much memory."""
_MAPPED_BYTES: Final = 32 * 1024 * 1024
"""The allocator maps a larger block by itself, so the part that is never written takes no memory."""


def pack_row(row: Values, meter: WorkMeter) -> bytes:
    """Return a row in its compact form."""
    words = [word for name, value in row.items() for word in (name, shown(value, meter))]
    packed = msgspec.msgpack.encode(words)
    # msgspec returns its whole buffer, which is up to half as large again.
    return packed if len(packed) > _MAPPED_BYTES else bytes(memoryview(packed))


def page_of(space: Keyspace, total: int, rows: list[bytes]) -> Reply:
    """Return the reply with some packed rows. It takes over the list, to free the rows that it unpacks."""
    size = total_length(space.meter, rows)
    if 0 < space.streamed_bytes < size + RESULT_BYTES * len(rows):
        return _streamed(total, rows, size)
    rows.reverse()
    flat: list[Reply] = [total]
    results: list[Reply] = []
    with Scratch(space.meter) as scratch:
        scratch.track(flat)
        scratch.track(results)
        while rows:
            row = rows.pop()
            space.meter.reserve(RESULT_BYTES + len(row))
            words = msgspec.msgpack.decode(row)
            space.meter.reserve(PAIR_BYTES * len(words) // 2)
            space.meter.add(2 + len(words) // 8 + len(row) // 1_024)
            flat.append(words)
            results.append(_result(words))
        scratch.keep_all()
    return ByProtocol(flat, resp3_reply(total, results))


def _result(words: list[Reply]) -> Reply:
    """Return a row as RESP3 has it."""
    return named_fields(extra_attributes=MapReply(list(zip(words[::2], words[1::2], strict=True))), values=[])


def _streamed(total: int, rows: list[bytes], size: int) -> Reply:
    """Return a reply that unpacks its rows as they are sent."""
    head: list[Reply] = [total]
    flat = Streamed([], 1 + len(rows), chain([head], _chunks(rows, list)), size)
    return ByProtocol(flat, resp3_reply(total, Streamed([], len(rows), _chunks(rows, _result), size)))


def _chunks(rows: list[bytes], shape: Callable[[list[Reply]], Reply]) -> Iterator[Reply]:
    chunk: list[Reply] = []
    size = 0
    for row in rows:
        chunk.append(shape(msgspec.msgpack.decode(row)))
        size += RESULT_BYTES + len(row)
        if size >= _CHUNK_BYTES:
            yield chunk
            chunk = []
            size = 0
    yield chunk
