"""Encodes values for Redis to read, in the plain (not compact) encodings that even old RDB versions have."""

from __future__ import annotations

import struct
from typing import Final

from balsadb.kv.rdb.content import Content, Elements, Entries, Fields, ReadingGroup, Scores
from balsadb.kv.rdb.loading import VALKEY_HASH
from balsadb.kv.rdb.packed import write_listpack
from balsadb.kv.rdb.payload import VALKEY_VERSION, seal, write_length, write_string
from balsadb.kv.store.pages import LIST
from balsadb.kv.types.streams import FIRST, Entry, split_id

OLDEST_VERSION: Final = 9
"""The RDB version of Redis 5 and 6, whose streams lack the entries-added and entries-read counters."""
VERSION: Final = 10
"""The RDB version of Redis 7.0."""
VERSION_WITH_DEADLINES: Final = 12
"""The RDB version of Redis 7.4, which added hash field expiry."""
_STRING, _LIST, _SET, _HASH, _SORTED_SET, _STREAM, _EXPIRING_HASH = 0, 1, 2, 4, 5, 19, 24
_OLD_STREAM: Final = 15
PLAIN_TYPES: Final = (_STRING, _LIST, _SET, _HASH, _SORTED_SET)
"""The RDB type bytes whose encoding is the same in all RDB versions."""
_DOUBLE: Final = struct.Struct("<d")
_STREAM_NODE_ENTRIES: Final = 100
"""Entries per stream node, as in Redis."""


def dump(content: Content) -> bytes:
    """Return the DUMP payload of a value."""
    version = VERSION_WITH_DEADLINES if isinstance(content, Fields) and content.deadlines else VERSION
    return seal(encode(content, version), version)


def encode(content: Content, version: int, is_tight: bool = False) -> bytes:
    """Encode a value, preceded by its type byte, in an RDB version.

    `is_tight` selects the listpack variant of Redis 8.8 and Valkey 9.1 (`packed.DISPUTED_SIZES`).
    """
    if isinstance(content, bytes):
        parts = [bytes([_STRING]), write_string(content)]
    elif isinstance(content, Elements):
        kind = _LIST if content.kind == LIST else _SET
        parts = [bytes([kind]), write_length(len(content.elements)), *map(write_string, content.elements)]
    elif isinstance(content, Scores):
        parts = [bytes([_SORTED_SET]), write_length(len(content.scores))]
        for member, score in content.scores.items():
            parts += [write_string(member), _DOUBLE.pack(score)]
    elif isinstance(content, Fields):
        parts = _valkey_fields(content) if version == VALKEY_VERSION else _fields(content)
    else:
        parts = _stream(content, version >= VERSION, is_tight)
    return b"".join(parts)


def _time(time_ms: int) -> bytes:
    return max(0, time_ms).to_bytes(8, "little")


def _fields(content: Fields) -> list[bytes]:
    deadlines = content.deadlines
    if not deadlines:
        parts = [bytes([_HASH]), write_length(len(content.values))]
        for field, value in content.values.items():
            parts += [write_string(field), write_string(value)]
        return parts
    first = min(deadlines.values())
    parts = [bytes([_EXPIRING_HASH]), _time(first), write_length(len(content.values))]
    for field, value in content.values.items():
        later = deadlines[field] - first + 1 if field in deadlines else 0
        parts += [write_length(later), write_string(field), write_string(value)]
    return parts


def _valkey_fields(content: Fields) -> list[bytes]:
    parts = [bytes([VALKEY_HASH]), write_length(len(content.values))]
    for field, value in content.values.items():
        date = _time(content.deadlines[field]) if field in content.deadlines else b"\xff" * 8
        parts += [write_string(field), write_string(value), date]
    return parts


def _stream(content: Entries, has_counters: bool, is_tight: bool) -> list[bytes]:
    entries = content.entries
    starts = range(0, len(entries), _STREAM_NODE_ENTRIES)
    parts = [bytes([_STREAM if has_counters else _OLD_STREAM]), write_length(len(starts))]
    for start in starts:
        parts += [
            write_string(entries[start][0]),
            _node(entries[start : start + _STREAM_NODE_ENTRIES], is_tight),
        ]
    parts += [write_length(len(entries)), _id(content.last)]
    if has_counters:
        parts += [_id(entries[0][0] if entries else FIRST), _id(content.deleted), write_length(content.added)]
    parts.append(write_length(len(content.groups)))
    for group in content.groups:
        parts += _group(group, has_counters)
    return parts


def _id(id: bytes) -> bytes:
    return b"".join(map(write_length, split_id(id)))


def _node(entries: list[Entry], is_tight: bool) -> bytes:
    """Return the listpack of a stream node, with each id stored relative to the node's first id."""
    millis, number = split_id(entries[0][0])
    shared = entries[0][1][::2]
    words: list[bytes | int] = [len(entries), 0, len(shared), *shared, 0]
    for id, pairs in entries:
        own_millis, own_number = split_id(id)
        begin = len(words)
        same = pairs[::2] == shared
        words += [2 if same else 0, own_millis - millis, own_number - number]
        words += pairs[1::2] if same else [len(pairs) // 2, *pairs]
        words.append(len(words) - begin)
    return write_string(write_listpack(words, is_tight))


def _group(group: ReadingGroup, has_counters: bool) -> list[bytes]:
    parts = [write_string(group.name), _id(group.delivered)]
    if has_counters:
        parts.append(write_length(group.read & (1 << 64) - 1))
    parts.append(write_length(len(group.pending)))
    for id, (delivered_ms, times) in group.pending.items():
        parts += [id, _time(delivered_ms), write_length(times)]
    parts.append(write_length(len(group.consumers)))
    for consumer in group.consumers:
        parts += [write_string(consumer.name), _time(consumer.seen_ms), write_length(len(consumer.pending))]
        parts += consumer.pending
    return parts
