"""Encodes values for Redis to read, in the plain (not compact) encodings that even old RDB versions have."""

from __future__ import annotations

import struct
from io import BytesIO
from typing import Final

from balsadb.kv.rdb.checksum import checksum
from balsadb.kv.rdb.content import Content, Elements, Entries, Fields, JsonText, ReadingGroup, Scores
from balsadb.kv.rdb.loading import VALKEY_HASH
from balsadb.kv.rdb.modules import JSON_HEAD, JSON_TAIL, MODULE
from balsadb.kv.rdb.packed import write_listpack
from balsadb.kv.rdb.payload import VALKEY_VERSION, write_length, write_string
from balsadb.kv.store.pages import LIST
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_strings import COPIED_BYTES, write_part
from balsadb.kv.types.streams import FIRST, Entry, split_id

OLDEST_VERSION: Final = 9
"""The RDB version of Redis 5 and 6, whose streams lack the entries-added and entries-read counters."""
VERSION: Final = 10
"""The RDB version of Redis 7.0."""
VERSION_WITH_DEADLINES: Final = 12
"""The RDB version of Redis 7.4, which added hash field expiry."""
_STRING, _LIST, _SET, _HASH, _SORTED_SET, _STREAM, _EXPIRING_HASH = 0, 1, 2, 4, 5, 19, 24
_OLD_STREAM: Final = 15
_DOUBLE: Final = struct.Struct("<d")
_STREAM_NODE_ENTRIES: Final = 100
"""Entries per stream node, as in Redis."""


class _Output:
    """A DUMP payload under construction, which is never copied as a whole."""

    __slots__ = ("buffer", "meter")

    def __init__(self, meter: WorkMeter | None) -> None:
        self.buffer = BytesIO()
        self.meter = meter or WorkMeter()

    def add(self, *parts: bytes) -> None:
        """Append bytes that are already encoded."""
        self._write(b"".join(parts))

    def string(self, text: bytes) -> None:
        """Append a string."""
        self.buffer.write(write_length(len(text)))
        self._write(text)

    def _write(self, data: bytes) -> None:
        self.meter.add(1)
        if len(data) > COPIED_BYTES:
            write_part(self.meter, self.buffer, data, 0, len(data))
        else:
            self.meter.reserve(len(data) * 9 // 8)
            self.buffer.write(data)


def dump(content: Content, meter: WorkMeter | None = None) -> bytes:
    """Return the DUMP payload of a value."""
    version = VERSION_WITH_DEADLINES if isinstance(content, Fields) and content.deadlines else VERSION
    out = _Output(meter)
    _value(out, content, version, False)
    out.add(version.to_bytes(2, "little"))
    with out.buffer.getbuffer() as body:
        crc = checksum(body, 0, meter)
    out.add(crc.to_bytes(8, "little"))
    return out.buffer.getvalue()


def encode(content: Content, version: int, is_tight: bool = False) -> bytes:
    """Encode a value, preceded by its type byte, in an RDB version.

    `is_tight` selects the listpack variant of Redis 8.8 and Valkey 9.1 (`packed.DISPUTED_SIZES`).
    """
    out = _Output(None)
    _value(out, content, version, is_tight)
    return out.buffer.getvalue()


def _value(out: _Output, content: Content, version: int, is_tight: bool) -> None:
    if isinstance(content, bytes):
        out.add(bytes([_STRING]))
        out.string(content)
    elif isinstance(content, Elements):
        out.add(bytes([_LIST if content.kind == LIST else _SET]), write_length(len(content.elements)))
        for element in content.elements:
            out.string(element)
    elif isinstance(content, Scores):
        out.add(bytes([_SORTED_SET]), write_length(len(content.pairs)))
        for member, score in content.pairs:
            out.string(member)
            out.add(_DOUBLE.pack(score))
    elif isinstance(content, Entries):
        _stream(out, content, version >= VERSION, is_tight)
    elif isinstance(content, JsonText):
        out.add(bytes([MODULE]), JSON_HEAD)
        out.string(content.text)
        out.add(JSON_TAIL)
    elif version == VALKEY_VERSION:
        _valkey_fields(out, content)
    else:
        _fields(out, content)


def _time(time_ms: int) -> bytes:
    return max(0, time_ms).to_bytes(8, "little")


def _fields(out: _Output, content: Fields) -> None:
    deadlines = content.deadlines
    first = min(deadlines.values(), default=0)
    out.add(bytes([_EXPIRING_HASH]) + _time(first) if deadlines else bytes([_HASH]))
    out.add(write_length(len(content.pairs)))
    for field, value in content.pairs:
        if deadlines:
            out.add(write_length(deadlines[field] - first + 1 if field in deadlines else 0))
        out.string(field)
        out.string(value)


def _valkey_fields(out: _Output, content: Fields) -> None:
    out.add(bytes([VALKEY_HASH]), write_length(len(content.pairs)))
    for field, value in content.pairs:
        out.string(field)
        out.string(value)
        out.add(_time(content.deadlines[field]) if field in content.deadlines else b"\xff" * 8)


def _stream(out: _Output, content: Entries, has_counters: bool, is_tight: bool) -> None:
    entries = content.entries
    starts = range(0, len(entries), _STREAM_NODE_ENTRIES)
    out.add(bytes([_STREAM if has_counters else _OLD_STREAM]), write_length(len(starts)))
    for start in starts:
        out.string(entries[start][0])
        out.string(_node(entries[start : start + _STREAM_NODE_ENTRIES], is_tight, out.meter))
    out.add(write_length(len(entries)), _id(content.last))
    if has_counters:
        out.add(_id(entries[0][0] if entries else FIRST), _id(content.deleted), write_length(content.added))
    out.add(write_length(len(content.groups)))
    for group in content.groups:
        _group(out, group, has_counters)


def _id(id: bytes) -> bytes:
    return b"".join(map(write_length, split_id(id)))


def _node(entries: list[Entry], is_tight: bool, meter: WorkMeter) -> bytes:
    """Return the listpack of a stream node, with each id stored relative to the node's first id."""
    millis, number = split_id(entries[0][0])
    shared = entries[0][1][::2]
    words: list[bytes | int] = [len(entries), 0, len(shared), *shared, 0]
    for id, pairs in entries:
        own_millis, own_number = split_id(id)
        meter.add(1 + len(pairs) // 8)
        begin = len(words)
        same = pairs[::2] == shared
        words += [2 if same else 0, own_millis - millis, own_number - number]
        words += pairs[1::2] if same else [len(pairs) // 2, *pairs]
        words.append(len(words) - begin)
    return write_listpack(words, is_tight, meter)


def _group(out: _Output, group: ReadingGroup, has_counters: bool) -> None:
    out.add(write_string(group.name), _id(group.delivered))
    if has_counters:
        out.add(write_length(group.read & (1 << 64) - 1))
    out.add(write_length(len(group.pending)))
    for id, (delivered_ms, times) in group.pending.items():
        out.add(id, _time(delivered_ms), write_length(times))
    out.add(write_length(len(group.consumers)))
    for consumer in group.consumers:
        out.add(write_string(consumer.name), _time(consumer.seen_ms), write_length(len(consumer.pending)))
        for id in consumer.pending:
            out.add(id)
