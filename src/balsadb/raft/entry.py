"""The one encoded form of a log entry.

An entry is encoded once, by the leader that appends it. The same bytes go into the leader's WAL, to the
followers, and into their WALs, so the leader's checksum protects the entry everywhere (rule W4).

    offset  size  field
    0       4     length of what follows the checksum, little endian
    4       4     CRC-32C of what follows
    8       1     record kind, RECORD_ENTRY
    9       8     term
    17      8     index
    25      8     time_ms, log time
    33      1     EntryKind
    34      ...   payload
"""

from __future__ import annotations

import struct
from typing import Final

from balsadb.errors import ProtocolError
from balsadb.raft.types import NUMBER_MAX, Entry, EntryKind, Index, Millis, Term
from balsadb.util import crc32c

RECORD_ENTRY: Final = 1
"""WAL record kind of a log entry. The other record kinds are defined in `balsadb.storage`."""

PAYLOAD_BYTES_MAX: Final = 64 * 1024 * 1024
"""Size limit of an entry's payload, far above the size of any batch that a node builds."""

_FRAME: Final = struct.Struct("<II")
_BODY: Final = struct.Struct("<BQQQB")
ENTRY_OVERHEAD_BYTES: Final = _FRAME.size + _BODY.size
"""Bytes of an encoded entry besides its payload."""

_KINDS: Final = {int(kind): kind for kind in EntryKind}
_NOOP: Final = EntryKind.NOOP


def payload_of(entry: Entry) -> bytes:
    """Return the opaque content of an entry, copied out of its encoded form."""
    return entry.encoded[ENTRY_OVERHEAD_BYTES:]


def has_appliers(entry: Entry) -> bool:
    """Tell whether an entry is a NOOP that lists the processes admitted to apply entries (rule S9)."""
    return entry.kind is _NOOP and len(entry.encoded) > ENTRY_OVERHEAD_BYTES


def encode_entry(term: Term, index: Index, time_ms: Millis, kind: EntryKind, payload: bytes) -> Entry:
    """Make an entry with its encoded form. Raises ValueError when the payload is too large."""
    if len(payload) > PAYLOAD_BYTES_MAX:
        raise ValueError(f"payload of {len(payload)} bytes exceeds {PAYLOAD_BYTES_MAX}")
    body = _BODY.pack(RECORD_ENTRY, term, index, time_ms, kind)
    checksum = crc32c.value(payload, crc32c.value(body))
    frame = _FRAME.pack(len(body) + len(payload), checksum)
    return Entry(term, index, time_ms, kind, b"".join((frame, body, payload)))


def decode_entry(encoded: bytes) -> Entry:
    """Validate and decode an encoded entry. Raises ProtocolError if it is corrupt or malformed."""
    if len(encoded) < ENTRY_OVERHEAD_BYTES:
        raise ProtocolError(f"entry of {len(encoded)} bytes is shorter than its header")
    length, checksum = _FRAME.unpack_from(encoded)
    if length != len(encoded) - _FRAME.size or length > PAYLOAD_BYTES_MAX + _BODY.size:
        raise ProtocolError(f"entry says {length} bytes and has {len(encoded) - _FRAME.size}")
    if crc32c.value(encoded[_FRAME.size :]) != checksum:
        raise ProtocolError("entry fails its checksum")
    record, term, index, time_ms, kind = _BODY.unpack_from(encoded, _FRAME.size)
    if record != RECORD_ENTRY or kind not in _KINDS:
        raise ProtocolError(f"record kind {record} and entry kind {kind} are not an entry")
    if not 0 < index <= NUMBER_MAX or term > NUMBER_MAX or time_ms > NUMBER_MAX:
        raise ProtocolError(f"entry has impossible numbers: term {term}, index {index}, time {time_ms}")
    return Entry(term, index, time_ms, _KINDS[kind], encoded)
