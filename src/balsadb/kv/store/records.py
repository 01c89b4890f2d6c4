"""A record, and its encoding on disk and in backups: revision, optional expiry time, value."""

from __future__ import annotations

import struct
from typing import Final

from balsadb.errors import LocalFault
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.pages import Page, Value, decode_page
from balsadb.kv.store.stubs import MARK, decode_stub

type Record = tuple[Value, int, int] | tuple[Value, int, int, int]
"""A key's value, its revision and its expiry time. Read the fields with `VALUE`, `INDEX`, `POSITION` and
`deadline_of`.

The expiry time is present only if the key has a TTL, so that other keys pay nothing for it. A record is a
tuple because interpreted Python builds a tuple several times faster than a class instance, and digests can
encode it as is.
"""
VALUE: Final = 0
"""Field of a record: the string or page."""
INDEX: Final = 1
"""Field of a record: log index of the last change."""
POSITION: Final = 2
"""Field of a record: position of the last change in its entry's batch."""
_DEADLINE_MS: Final = 3
"""Optional field of a record: the expiry time in log time."""

type StringRecord = tuple[bytes, int, int] | tuple[bytes, int, int, int]
"""The record of a string."""

RECORDS_VERSION: Final = NEWEST
"""Newest version of the record format. From feature level 3 on, the version is the feature level. A backup's
format depends only on this, not on `metadata.STATE_VERSION`."""

_REVISION: Final = struct.Struct("<QI")
_EXPIRES: Final = 1 << 31
"""Flag in an encoded record's position field: an expiry time follows. Real positions never reach this bit."""
_PAGE: Final = 1 << 30
"""Flag in an encoded record's position field: the value is a page (`kv.store.pages`) or a stub."""
_DEADLINE: Final = struct.Struct("<Q")
_NUMBER_MAX: Final = 2**63 - 1
"""Upper bound of a valid log index or expiry time."""


def deadline_of(record: Record) -> int:
    """Return when a record expires by log time; 0 for never."""
    return record[_DEADLINE_MS] if len(record) == 4 else 0


def with_value(record: Record, value: Value) -> Record:
    """Return a record with the same revision and expiry time, and another value."""
    if deadline_ms := deadline_of(record):
        return value, record[INDEX], record[POSITION], deadline_ms
    return value, record[INDEX], record[POSITION]


def encode_record(record: Record) -> bytes:
    """Return a record's on-disk form."""
    value, position = record[VALUE], record[POSITION]
    if isinstance(value, Page):
        value, position = value.encode(), position | _PAGE
    if len(record) == 3:
        return _REVISION.pack(record[INDEX], position) + value
    return _REVISION.pack(record[INDEX], position | _EXPIRES) + _DEADLINE.pack(record[_DEADLINE_MS]) + value


def decode_record(data: bytes) -> Record:
    """Decode a record. Raises LocalFault if it is corrupt."""
    if len(data) < _REVISION.size:
        raise LocalFault(f"a record of {len(data)} bytes has no revision")
    index, position = _REVISION.unpack_from(data)
    if index > _NUMBER_MAX:
        raise LocalFault(f"a record is of entry {index}")
    if position < _PAGE:
        return data[_REVISION.size :], index, position
    place = position & (_PAGE - 1)
    if not position & _EXPIRES:
        return _decode_page(data[_REVISION.size :]), index, place
    value = _REVISION.size + _DEADLINE.size
    deadline = _deadline(data)
    return _decode_page(data[value:]) if position & _PAGE else data[value:], index, place, deadline


def _decode_page(data: bytes) -> Page:
    return decode_stub(data) if data.startswith(MARK) else decode_page(data)


def value_offset(data: bytes) -> int:
    """Return where the value of an encoded record begins."""
    return _REVISION.size + (_DEADLINE.size if _REVISION.unpack_from(data)[1] & _EXPIRES else 0)


def holds_stub(data: bytes) -> bool:
    """Tell whether an encoded record's value is stored separately, without decoding it."""
    return holds_page(data) and data.startswith(MARK, value_offset(data))


def holds_page(data: bytes) -> bool:
    """Tell whether an encoded record's value is a collection or a page, without decoding it."""
    return len(data) >= _REVISION.size and _REVISION.unpack_from(data)[1] & _PAGE != 0


def decode_deadline(data: bytes) -> int:
    """Return the expiry time of an encoded record without decoding its value; 0 if it has none."""
    if len(data) >= _REVISION.size and not _REVISION.unpack_from(data)[1] & _EXPIRES:
        return 0
    return _deadline(data)


def _deadline(data: bytes) -> int:
    if len(data) < _REVISION.size + _DEADLINE.size:
        raise LocalFault(f"a record of {len(data)} bytes has no deadline")
    deadline: int = _DEADLINE.unpack_from(data, _REVISION.size)[0]
    if deadline > _NUMBER_MAX:
        raise LocalFault(f"a record has the deadline {deadline}")
    return deadline
