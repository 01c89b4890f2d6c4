"""Decodes RDB payloads, in every encoding of Redis up to 8.8 and Valkey up to 9.1."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from balsadb.kv.protocol.errors import CommandFailed, too_many_items
from balsadb.kv.protocol.features import ROBUST
from balsadb.kv.protocol.limits import Limits
from balsadb.kv.protocol.numbers import INTEGER_MAX, integer
from balsadb.kv.rdb.content import UNTOLD, Consumer, Content, Elements, Entries, Fields, ReadingGroup, Scores
from balsadb.kv.rdb.modules import KEY_METADATA, skip_key_metadata
from balsadb.kv.rdb.packed import read_intset, read_listpack, read_ziplist, read_zipmap
from balsadb.kv.rdb.payload import VALKEY_VERSION, unseal, version_of
from balsadb.kv.rdb.reader import UNLIMITED, BadPayloadError, Reader
from balsadb.kv.store.pages import LIST, SET
from balsadb.kv.types.streams import FIRST, Entry, make_id, split_id

DEADLINE_MAX: Final = 2**46 - 1
"""The latest expiry time of a hash field, because Redis stores that time in 46 bits."""
_ID_BYTES: Final = 16
_PLAIN_NODE: Final = 1
"""Marks a quicklist node that holds one element too large for a listpack."""
_DELETED, _SAME_FIELDS = 1, 2
"""Flags of an entry in a stream's listpack."""
_GROUPS_MAX: Final = 4_096
_UNKNOWN: Final = 2**64 - 1
VALKEY_HASH: Final = 22
"""The RDB type byte of a Valkey hash with field expiry, the only type that Valkey adds. Release candidates of
Redis 7.4 used the same number for another encoding."""
EXPIRING_HASHES: Final = (VALKEY_HASH, 24, 25)
"""The RDB type bytes of hashes whose fields may expire."""
_SINCE_ROBUST: Final = (9, VALKEY_HASH, 26, 27)
"""The RDB type bytes that RESTORE accepts only from feature level `features.ROBUST` on."""
NOBODY: Final = b""
"""The consumer name for pending entries that Redis' XNACK has released from their consumer. It is empty, as
in Redis' XPENDING."""


def load_payload(payload: bytes, level: int) -> Content:
    """Decode a DUMP payload within the limits of RESTORE. Raises CommandFailed or BadPayloadError."""
    body = unseal(payload, level)
    kind = body[0] if body else 0
    if kind >= VALKEY_HASH and (kind == VALKEY_HASH) != (version_of(payload) == VALKEY_VERSION):
        raise BadPayloadError("an unknown type")
    return read(Reader(body, level=level))


def load_whole(payload: bytes) -> Content:
    """Decode a DUMP payload without any size limit. Raises CommandFailed or BadPayloadError."""
    return read(Reader(unseal(payload), Limits(items=UNLIMITED, change_bytes=UNLIMITED)))


def load(body: bytes) -> Content:
    """Decode a DUMP payload whose version and checksum have been stripped. Raises BadPayloadError."""
    return read(Reader(body))


def read(reader: Reader) -> Content:
    """Read one value, which must extend to the end of the input."""
    kind = reader.number(1)
    if kind == KEY_METADATA and reader.level >= ROBUST:
        skip_key_metadata(reader)
        kind = reader.number(1)
    loader = _LOADERS.get(kind)
    if loader is None or (reader.level < ROBUST and kind in _SINCE_ROBUST):
        raise BadPayloadError("an unknown type")
    try:
        content = loader(reader)
    except BadPayloadError:
        raise
    except (IndexError, ValueError) as error:
        raise BadPayloadError("it is damaged") from error
    if not reader.at_end:
        raise BadPayloadError("something stands behind the value")
    return content


def _count(reader: Reader) -> int:
    count = reader.length()
    _check(reader, count)
    return count


def _check(reader: Reader, count: int) -> None:
    if count > reader.items_max:
        raise CommandFailed(too_many_items(b"RESTORE", reader.items_max, b"the commands of its type"))


def _listpack(reader: Reader) -> list[bytes]:
    return read_listpack(reader.string(), reader.level)


def _number(word: bytes) -> int:
    value = integer(word)
    if value is None:
        raise BadPayloadError("no integer where one must be")
    return value


def _bounded(value: int, most: int) -> int:
    if not 0 <= value <= most:
        raise BadPayloadError("a number is out of range")
    return value


# ------------------------------------------------------------- lists and sets


def _list(reader: Reader) -> Content:
    return _elements(LIST, [reader.string() for _ in range(_count(reader))])


def _elements(kind: int, elements: list[bytes]) -> Content:
    if not elements or (kind == SET and len(set(elements)) < len(elements)):
        raise BadPayloadError("nothing, or twice the same")
    return Elements(kind, elements)


def _quicklist(reader: Reader) -> Content:
    found: list[bytes] = []
    for _ in range(reader.length()):
        found += read_ziplist(reader.string())
        _check(reader, len(found))
    return _elements(LIST, found)


def _quicklist2(reader: Reader) -> Content:
    found: list[bytes] = []
    for _ in range(reader.length()):
        if reader.length() == _PLAIN_NODE:
            found.append(reader.string())
        else:
            found += _listpack(reader)
        _check(reader, len(found))
    return _elements(LIST, found)


def _set(reader: Reader) -> Content:
    return _elements(SET, [reader.string() for _ in range(_count(reader))])


# ------------------------------------------------------- sorted sets and hashes


def _sorted_set(reader: Reader, score: Callable[[Reader], float]) -> Content:
    scores: list[tuple[bytes, float]] = []
    for _ in range(_count(reader)):
        member = reader.string()
        scores.append((member, score(reader)))
    return _scores(scores)


def _scores(pairs: list[tuple[bytes, float]]) -> Content:
    scores = dict(pairs)
    if not pairs or len(scores) < len(pairs) or any(math.isnan(score) for _, score in pairs):
        raise BadPayloadError("nothing, twice the same, or no number")
    return Scores(scores)


def _packed_scores(words: list[bytes]) -> Content:
    return _scores([(member, float(score)) for member, score in zip(words[::2], words[1::2], strict=True)])


def _hash(reader: Reader) -> Content:
    return _packed_fields([reader.string() for _ in range(2 * _count(reader))])


def _packed_fields(words: list[bytes]) -> Content:
    return _fields(dict(zip(words[::2], words[1::2], strict=True)), len(words) // 2)


def _fields(values: dict[bytes, bytes], count: int, deadlines: dict[bytes, int] | None = None) -> Content:
    if not count or len(values) < count:
        raise BadPayloadError("nothing, or twice the same")
    return Fields(values, deadlines or {})


def _expiring_hash(reader: Reader) -> Content:
    first_ms = reader.number(8)
    values: dict[bytes, bytes] = {}
    deadlines: dict[bytes, int] = {}
    count = _count(reader)
    for _ in range(count):
        later_ms, field = reader.length(), reader.string()
        values[field] = reader.string()
        if later_ms:
            deadlines[field] = _bounded(first_ms + later_ms - 1, DEADLINE_MAX)
    return _fields(values, count, deadlines)


def _valkey_hash(reader: Reader) -> Content:
    values: dict[bytes, bytes] = {}
    deadlines: dict[bytes, int] = {}
    count = _count(reader)
    for _ in range(count):
        field = reader.string()
        values[field] = reader.string()
        date_ms = reader.number(8)
        if date_ms != _UNKNOWN:
            # Later times are capped at `DEADLINE_MAX`, which is in the year 4199.
            deadlines[field] = min(_bounded(date_ms, INTEGER_MAX), DEADLINE_MAX)
    return _fields(values, count, deadlines)


def _packed_expiring_hash(reader: Reader) -> Content:
    reader.take(8)  # skip the earliest expiry time of the fields
    words = _listpack(reader)
    values = dict(zip(words[::3], words[1::3], strict=True))
    times = zip(words[::3], words[2::3], strict=True)
    deadlines = {field: _bounded(_number(time), DEADLINE_MAX) for field, time in times}
    return _fields(values, len(words) // 3, {field: time for field, time in deadlines.items() if time})


# --------------------------------------------------------------------- streams


def _stream(version: int, reader: Reader) -> Content:
    entries: list[Entry] = []
    for _ in range(reader.length()):
        first = reader.string()
        if len(first) != _ID_BYTES:
            raise BadPayloadError("an id of another size")
        entries += _entries(split_id(first), _listpack(reader), reader.level)
        _check(reader, len(entries))
    count, last = reader.length(), _id(reader)
    deleted, added = FIRST, count
    if version > 1:
        _id(reader)  # skip the id of the stream's first entry
        deleted, added = _id(reader), _bounded(reader.length(), INTEGER_MAX)
    ids = [id for id, _ in entries]
    if count != len(entries) or ids != sorted(set(ids)) or (ids and ids[-1] > last):
        raise BadPayloadError("entries are missing or in another order")
    stream = Entries(entries, last, deleted, added)
    groups = reader.length()
    if groups > _GROUPS_MAX and reader.items_max != UNLIMITED:
        raise BadPayloadError("too many groups")
    for _ in range(groups):
        stream.groups.append(_group(version, reader, stream))
    if len({group.name for group in stream.groups}) < len(stream.groups):
        raise BadPayloadError("twice the same group")
    if version > 3:
        skip_producers(reader)
    return stream


def skip_producers(reader: Reader) -> None:
    """Skip a stream's `XADD IDMP` state, which BalsaDB does not support."""
    reader.length()  # how long idempotent ids are kept
    reader.length()  # how many idempotent ids are kept per producer
    for _ in range(reader.length()):
        reader.skip_string()
        for _ in range(reader.length()):
            reader.skip_string()
            _id(reader)
    reader.length()  # number of idempotent ids ever added
    reader.length()  # number of duplicates detected


def _id(reader: Reader) -> bytes:
    return make_id(reader.length(), reader.length())


def _entries(first: tuple[int, int], words: list[bytes], level: int) -> list[Entry]:
    """Return the entries of a stream node's listpack, which begins with field names that they may share."""
    count, shared = _number(words[0]) + _number(words[1]), _bounded(_number(words[2]), len(words))
    fields = words[3 : 3 + shared]
    at = 4 + shared
    found: list[Entry] = []
    for _ in range(count):
        flags = _number(words[at])
        millis, number = first[0] + _number(words[at + 1]), first[1] + _number(words[at + 2])
        # A difference of 2^63 or more from the node's first id is stored as a negative number.
        if level >= ROBUST:
            millis, number = millis & _UNKNOWN, number & _UNKNOWN
        id = make_id(_bounded(millis, _UNKNOWN), _bounded(number, _UNKNOWN))
        at += 3
        if flags & _SAME_FIELDS:
            pairs = [word for pair in zip(fields, words[at : at + shared], strict=True) for word in pair]
            at += shared + 1
        else:
            size = 2 * _bounded(_number(words[at]), len(words))
            pairs = words[at + 1 : at + 1 + size]
            if len(pairs) < size:
                raise BadPayloadError("an entry ends too early")
            at += size + 2
        if not flags & _DELETED:
            found.append((id, pairs))
    if at != len(words):
        raise BadPayloadError("something stands behind the entries")
    return found


def _group(version: int, reader: Reader, stream: Entries) -> ReadingGroup:
    name, delivered = reader.string(), _id(reader)
    read = UNTOLD
    if version > 1:
        number = reader.length()
        read = -1 if number == _UNKNOWN else _bounded(number, INTEGER_MAX)
    group = ReadingGroup(name, delivered, read)
    for _ in range(_count(reader)):
        id = reader.take(_ID_BYTES)
        delivered_ms = _bounded(reader.number(8), DEADLINE_MAX)
        group.pending[id] = delivered_ms, _bounded(reader.length(), INTEGER_MAX)
    left = set(group.pending)
    for _ in range(reader.length()):
        name, seen_ms = reader.string(), _bounded(reader.number(8), DEADLINE_MAX)
        active_ms = reader.number(8) if version > 2 else seen_ms
        active_ms = -1 if active_ms == _UNKNOWN else _bounded(active_ms, DEADLINE_MAX)
        ids = [reader.take(_ID_BYTES) for _ in range(reader.length())]
        if not left.issuperset(ids) or len(set(ids)) < len(ids):
            raise BadPayloadError("an entry is pending with two consumers, or with none")
        left.difference_update(ids)
        group.consumers.append(Consumer(name, seen_ms, active_ms, ids))
    released = [reader.take(_ID_BYTES) for _ in range(reader.length())] if version > 4 else []
    if released:
        if sorted(released) != sorted(left):
            raise BadPayloadError("other entries are released than those without a consumer")
        left.clear()
        _give_to_nobody(group, released)
    if left or len({consumer.name for consumer in group.consumers}) < len(group.consumers):
        raise BadPayloadError("an entry is pending without a consumer, or a consumer is there twice")
    return group


def _give_to_nobody(group: ReadingGroup, ids: list[bytes]) -> None:
    for consumer in group.consumers:
        if consumer.name == NOBODY:
            consumer.pending = sorted(consumer.pending + ids)
            return
    group.consumers.append(Consumer(NOBODY, 0, -1, sorted(ids)))


_LOADERS: Final[dict[int, Callable[[Reader], Content]]] = {
    0: Reader.string,
    1: _list,
    2: _set,
    3: lambda reader: _sorted_set(reader, Reader.old_double),
    4: _hash,
    5: lambda reader: _sorted_set(reader, Reader.double),
    9: lambda reader: _packed_fields(read_zipmap(reader.string())),
    10: lambda reader: _elements(LIST, read_ziplist(reader.string())),
    11: lambda reader: _elements(SET, read_intset(reader.string())),
    12: lambda reader: _packed_scores(read_ziplist(reader.string())),
    13: lambda reader: _packed_fields(read_ziplist(reader.string())),
    14: _quicklist,
    15: lambda reader: _stream(1, reader),
    16: lambda reader: _packed_fields(_listpack(reader)),
    17: lambda reader: _packed_scores(_listpack(reader)),
    18: _quicklist2,
    19: lambda reader: _stream(2, reader),
    20: lambda reader: _elements(SET, _listpack(reader)),
    21: lambda reader: _stream(3, reader),
    VALKEY_HASH: _valkey_hash,
    24: _expiring_hash,
    25: _packed_expiring_hash,
    26: lambda reader: _stream(4, reader),
    27: lambda reader: _stream(5, reader),
}
"""The decoder for each RDB type byte."""
