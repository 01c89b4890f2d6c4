"""Decodes DUMP payloads (values in RDB format), in the encodings of Redis up to 8.10 and Valkey up to 9.2."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final

from balsadb.kv.rdb import templates
from balsadb.kv.rdb.content import (
    UNTOLD,
    Consumer,
    Content,
    Elements,
    Entries,
    Fields,
    JsonText,
    ReadingGroup,
    Scores,
)
from balsadb.kv.rdb.modules import KEY_METADATA, MODULE, read_json, skip_key_metadata
from balsadb.kv.rdb.packed import read_intset, read_listpack, read_ziplist, read_zipmap
from balsadb.kv.rdb.payload import VALKEY_VERSION, unseal, version_of
from balsadb.kv.rdb.reader import UNLIMITED, BadPayloadError, Reader
from balsadb.kv.store.pages import LIST, SET
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import derive, has_duplicates, release, sort
from balsadb.kv.types.streams import FIRST, Entry, make_id, split_id
from balsadb.protocol.errors import CommandFailed, too_many_items
from balsadb.protocol.limits import CURRENT, VALUE_BYTES_MAX, Limits
from balsadb.protocol.numbers import INTEGER_MAX, integer

DEADLINE_MAX: Final = 2**46 - 1
"""The latest expiry time of a hash field, because Redis stores that time in 46 bits."""
_ID_BYTES: Final = 16
_PLAIN_NODE: Final = 1
"""Marks a quicklist node that holds one element too large for a listpack."""
_DELETED, _SAME_FIELDS = 1, 2
"""Flags of an entry in a stream's listpack."""
_GROUPS_MAX: Final = 4_096
_PACKED_MAX: Final = VALUE_BYTES_MAX // 2
"""The most elements that RESTORE unpacks: as many as the longest payload can hold without compression."""
_UNKNOWN: Final = 2**64 - 1
VALKEY_HASH: Final = 22
"""The RDB type byte of a Valkey hash with field expiry, the first type that Valkey adds. Release candidates
of Redis 7.4 used the same number for another encoding."""
EXPIRING_HASHES: Final = (VALKEY_HASH, 24, 25)
"""The RDB type bytes of hashes whose fields may expire."""
_SINCE_TEMPLATES: Final = (templates.PACKED, templates.PLAIN)
"""The RDB type bytes that RESTORE accepts only with `Features.template_payloads`."""
_SINCE_ROBUST: Final = (9, VALKEY_HASH, 26, 27)
"""The RDB type bytes that RESTORE accepts only from feature level 4 on."""
NOBODY: Final = b""
"""The consumer name for pending entries that Redis' XNACK has released from their consumer. It is empty, as
in Redis' XPENDING."""


def load_payload(payload: bytes, level: int, limits: Limits, meter: WorkMeter) -> Content:
    """Decode a DUMP payload within the limits of RESTORE. Raises CommandFailed or BadPayloadError."""
    reader = Reader(_own_type(unseal(payload, level, meter), version_of(payload)), limits, level)
    reader.meter = meter
    if reader.features.newer_payloads:
        reader.string_max, reader.packed_room = limits.value_bytes, _PACKED_MAX
    return read(reader)


def load_whole(payload: bytes) -> Content:
    """Decode a DUMP payload without any size limit. Raises CommandFailed or BadPayloadError."""
    body = _own_type(unseal(payload), version_of(payload))
    return read(Reader(body, Limits(items=UNLIMITED, change_bytes=UNLIMITED)))


def _own_type(body: bytes, version: int) -> bytes:
    """Return `body`, unless its type byte would be decoded as the other server's: from 22 on, they differ."""
    kind = body[0] if body else 0
    if kind >= VALKEY_HASH and (kind == VALKEY_HASH) != (version >= VALKEY_VERSION):
        raise BadPayloadError("an unknown type")
    return body


def load(body: bytes) -> Content:
    """Decode a DUMP payload whose version and checksum have been stripped. Raises BadPayloadError."""
    return read(Reader(body, CURRENT))


def read(reader: Reader) -> Content:
    """Decode one value in RDB format, which must extend to the end of the input."""
    kind = reader.number(1)
    if kind == KEY_METADATA and reader.features.newer_payloads:
        skip_key_metadata(reader)
        kind = reader.number(1)
    loader = (
        None if kind in _SINCE_TEMPLATES and not reader.features.template_payloads else _LOADERS.get(kind)
    )
    if loader is None or (not reader.features.newer_payloads and kind in _SINCE_ROBUST):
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


def _check_packed(reader: Reader, count: int) -> None:
    """Check the element count of a compactly encoded value against the limit, from feature level 4 on."""
    if reader.features.newer_payloads:
        _check(reader, count)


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
    return _elements(reader, LIST, [reader.string() for _ in range(_count(reader))])


def _elements(reader: Reader, kind: int, elements: list[bytes]) -> Content:
    if not elements or (kind == SET and has_duplicates(reader.meter, elements)):
        raise BadPayloadError("nothing, or twice the same")
    _check_packed(reader, len(elements))
    return Elements(kind, elements)


def _quicklist(reader: Reader) -> Content:
    found: list[bytes] = []
    for _ in range(reader.length()):
        found += read_ziplist(reader)
        _check(reader, len(found))
    return _elements(reader, LIST, found)


def _quicklist2(reader: Reader) -> Content:
    found: list[bytes] = []
    for _ in range(reader.length()):
        if reader.length() == _PLAIN_NODE:
            found.append(reader.string())
        else:
            found += read_listpack(reader)
        _check(reader, len(found))
    return _elements(reader, LIST, found)


def _set(reader: Reader) -> Content:
    return _elements(reader, SET, [reader.string() for _ in range(_count(reader))])


# ------------------------------------------------------- sorted sets and hashes


def _sorted_set(reader: Reader, score: Callable[[Reader], float]) -> Content:
    scores: list[tuple[bytes, float]] = []
    for _ in range(_count(reader)):
        member = reader.string()
        scores.append((member, score(reader)))
    return _scores(reader, scores)


def _scores(reader: Reader, pairs: list[tuple[bytes, float]]) -> Content:
    meter = reader.meter
    invalid = derive(meter, pairs, lambda some: [score for _, score in some if math.isnan(score)][:1])
    if not pairs or invalid or has_duplicates(meter, pairs, 0):
        raise BadPayloadError("nothing, twice the same, or no number")
    _check_packed(reader, len(pairs))
    return Scores(pairs)


def _pairs(reader: Reader, words: list[bytes], value: Callable[[bytes], Any]) -> list[tuple[bytes, Any]]:
    """Pair up consecutive `words`, converting the second of each pair with `value`. Empties `words`."""
    pairs = derive(
        reader.meter, words, lambda some: list(zip(some[::2], map(value, some[1::2]), strict=True))
    )
    release(reader.meter, words)
    return pairs


def _packed_scores(reader: Reader, words: list[bytes]) -> Content:
    return _scores(reader, _pairs(reader, words, float))


def _hash(reader: Reader) -> Content:
    return _fields(reader, [(reader.string(), reader.string()) for _ in range(_count(reader))], {})


def _packed_fields(reader: Reader, words: list[bytes]) -> Content:
    return _fields(reader, _pairs(reader, words, bytes), {})


def _fields(reader: Reader, pairs: list[tuple[bytes, bytes]], deadlines: dict[bytes, int]) -> Content:
    if not pairs or has_duplicates(reader.meter, pairs, 0):
        raise BadPayloadError("nothing, or twice the same")
    _check_packed(reader, len(pairs))
    return Fields(pairs, deadlines)


def _templated_hash(reader: Reader, is_packed: bool) -> Content:
    names = templates.read_names(reader)
    _check(reader, len(names))
    return _fields(
        reader, templates.read_pairs(reader, names, read_listpack(reader) if is_packed else None), {}
    )


def _expiring_hash(reader: Reader) -> Content:
    first_ms = reader.number(8)
    pairs: list[tuple[bytes, bytes]] = []
    deadlines: dict[bytes, int] = {}
    for _ in range(_count(reader)):
        later_ms, field = reader.length(), reader.string()
        pairs.append((field, reader.string()))
        if later_ms:
            deadlines[field] = _bounded(first_ms + later_ms - 1, DEADLINE_MAX)
    return _fields(reader, pairs, deadlines)


def _valkey_hash(reader: Reader) -> Content:
    pairs: list[tuple[bytes, bytes]] = []
    deadlines: dict[bytes, int] = {}
    for _ in range(_count(reader)):
        field = reader.string()
        pairs.append((field, reader.string()))
        date_ms = reader.number(8)
        if date_ms != _UNKNOWN:
            # Cap the field's expiry time at `DEADLINE_MAX`, which is in the year 4199.
            deadlines[field] = min(_bounded(date_ms, INTEGER_MAX), DEADLINE_MAX)
    return _fields(reader, pairs, deadlines)


def _packed_expiring_hash(reader: Reader) -> Content:
    reader.take(8)  # skip the earliest expiry time of the fields
    words = read_listpack(reader)
    pairs: list[tuple[bytes, bytes]] = []
    deadlines: dict[bytes, int] = {}
    for at in range(0, len(words), 3):
        reader.meter.add(1)
        field, value, time = words[at : at + 3]
        pairs.append((field, value))
        if date_ms := _bounded(_number(time), DEADLINE_MAX):
            deadlines[field] = date_ms
    release(reader.meter, words)
    return _fields(reader, pairs, deadlines)


# --------------------------------------------------------------------- streams


def _stream(version: int, reader: Reader) -> Content:
    entries: list[Entry] = []
    for _ in range(reader.length()):
        first = reader.string()
        if len(first) != _ID_BYTES:
            raise BadPayloadError("an id of another size")
        entries += _entries(split_id(first), read_listpack(reader), reader)
        _check(reader, len(entries))
    count, last = reader.length(), _id(reader)
    deleted, added = FIRST, count
    if version > 1:
        _id(reader)  # skip the id of the stream's first entry
        deleted, added = _id(reader), _bounded(reader.length(), INTEGER_MAX)
    if count != len(entries) or not _ascends(reader.meter, entries) or (entries and entries[-1][0] > last):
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


def _ascends(meter: WorkMeter, entries: list[Entry]) -> bool:
    previous = b""
    for id, _ in entries:
        if id <= previous:
            return False
        previous = id
        meter.add(1)
    return True


def skip_producers(reader: Reader) -> None:
    """Skip a stream's `XADD IDMP` state, which is not restored."""
    reader.length()  # skip how long `XADD IDMP` remembers an id
    reader.length()  # skip how many ids `XADD IDMP` remembers per producer
    for _ in range(reader.length()):
        reader.skip_string()
        for _ in range(reader.length()):
            reader.skip_string()
            _id(reader)
    reader.length()  # skip the number of ids that `XADD IDMP` has ever added
    reader.length()  # skip the number of duplicates that `XADD IDMP` has detected


def _id(reader: Reader) -> bytes:
    return make_id(reader.length(), reader.length())


def _entries(first: tuple[int, int], words: list[bytes], reader: Reader) -> list[Entry]:
    """Return the stream entries in a listpack, whose first (master) entry lists shared field names."""
    count, shared = _number(words[0]) + _number(words[1]), _bounded(_number(words[2]), len(words))
    fields = words[3 : 3 + shared]
    at = 4 + shared
    found: list[Entry] = []
    for _ in range(count):
        reader.meter.add(1 + shared // 8)
        flags = _number(words[at])
        millis, number = first[0] + _number(words[at + 1]), first[1] + _number(words[at + 2])
        # Ids are stored as signed 64-bit offsets from the stream node's first id, so an offset of 2^63 or
        # more reads as negative. Wrap the sums around at 2^64.
        if reader.features.newer_payloads:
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
    left: dict[bytes, None] = {}
    for _ in range(_count(reader)):
        id = reader.take(_ID_BYTES)
        delivered_ms = _bounded(reader.number(8), DEADLINE_MAX)
        group.pending[id] = delivered_ms, _bounded(reader.length(), INTEGER_MAX)
        left[id] = None
    for _ in range(reader.length()):
        name, seen_ms = reader.string(), _bounded(reader.number(8), DEADLINE_MAX)
        active_ms = reader.number(8) if version > 2 else seen_ms
        active_ms = -1 if active_ms == _UNKNOWN else _bounded(active_ms, DEADLINE_MAX)
        ids = [reader.take(_ID_BYTES) for _ in range(reader.length())]
        _take_pending(reader.meter, left, ids)
        group.consumers.append(Consumer(name, seen_ms, active_ms, ids))
    released = [reader.take(_ID_BYTES) for _ in range(reader.length())] if version > 4 else []
    if released:
        _take_pending(reader.meter, left, released)
        _give_to_nobody(reader.meter, group, released)
    if left or has_duplicates(reader.meter, derive(reader.meter, group.consumers, _names)):
        raise BadPayloadError("an entry is pending without a consumer, or a consumer is there twice")
    return group


def _names(consumers: list[Consumer]) -> list[bytes]:
    return [consumer.name for consumer in consumers]


def _take_pending(meter: WorkMeter, left: dict[bytes, None], ids: list[bytes]) -> None:
    """Remove one consumer's `ids` from `left`, the group's pending ids that have no consumer yet."""
    for id in ids:
        if id not in left:
            raise BadPayloadError("an entry is pending with two consumers, or with none")
        del left[id]
        meter.add(1)


def _give_to_nobody(meter: WorkMeter, group: ReadingGroup, ids: list[bytes]) -> None:
    for consumer in group.consumers:
        if consumer.name == NOBODY:
            consumer.pending = sort(meter, consumer.pending + ids)
            return
    group.consumers.append(Consumer(NOBODY, 0, -1, sort(meter, ids)))


_LOADERS: Final[dict[int, Callable[[Reader], Content]]] = {
    0: Reader.string,
    1: _list,
    2: _set,
    3: lambda reader: _sorted_set(reader, Reader.old_double),
    4: _hash,
    5: lambda reader: _sorted_set(reader, Reader.double),
    MODULE: lambda reader: JsonText(read_json(reader)),
    9: lambda reader: _packed_fields(reader, read_zipmap(reader)),
    10: lambda reader: _elements(reader, LIST, read_ziplist(reader)),
    11: lambda reader: _elements(reader, SET, read_intset(reader)),
    12: lambda reader: _packed_scores(reader, read_ziplist(reader)),
    13: lambda reader: _packed_fields(reader, read_ziplist(reader)),
    14: _quicklist,
    15: lambda reader: _stream(1, reader),
    16: lambda reader: _packed_fields(reader, read_listpack(reader)),
    17: lambda reader: _packed_scores(reader, read_listpack(reader)),
    18: _quicklist2,
    19: lambda reader: _stream(2, reader),
    20: lambda reader: _elements(reader, SET, read_listpack(reader)),
    21: lambda reader: _stream(3, reader),
    VALKEY_HASH: _valkey_hash,
    24: _expiring_hash,
    25: _packed_expiring_hash,
    26: lambda reader: _stream(4, reader),
    27: lambda reader: _stream(5, reader),
    templates.PACKED: lambda reader: _templated_hash(reader, True),
    templates.PLAIN: lambda reader: _templated_hash(reader, False),
}
"""The decoder for each RDB type byte."""
