"""The footer of a DUMP payload (RDB version and checksum), and RDB's encoding of lengths and strings."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.features import NEWEST, features_at
from balsadb.kv.rdb.checksum import checksum
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import ErrorReply

VERSION_MAX: Final = 15
"""The RDB version of Redis 8.10, the newest that is read. Like Redis, RESTORE refuses later versions."""
VALKEY_VERSION: Final = 80
"""The RDB version of Valkey 9.0 and 9.1. Up to RDB version 11, Valkey writes the same format as Redis."""
VALKEY_VERSION_MAX: Final = 81
"""The RDB version of Valkey 9.2. All versions from `VALKEY_VERSION` on are Valkey's."""
_VERSION_MAX_BEFORE_ROBUST: Final = 12
_VERSION_MAX_BEFORE_TEMPLATES: Final = 14
_FOOTER_BYTES: Final = 10
_BAD_PAYLOAD: Final = ErrorReply(b"ERR DUMP payload version or checksum are wrong")


def seal(body: bytes, version: int) -> bytes:
    """Append the RDB version and the checksum to an encoded value."""
    body += version.to_bytes(2, "little")
    return body + checksum(body).to_bytes(8, "little")


def version_of(payload: bytes) -> int:
    """Return the RDB version in the footer of a DUMP payload."""
    return int.from_bytes(payload[-_FOOTER_BYTES:-8], "little")


def is_known(version: int, level: int = NEWEST) -> bool:
    """Tell whether DUMP payloads of an RDB version are accepted at a feature level."""
    if not features_at(level).newer_payloads:
        return version <= _VERSION_MAX_BEFORE_ROBUST
    if not features_at(level).template_payloads:
        return version == accepted_version(version)
    return version <= VERSION_MAX or VALKEY_VERSION <= version <= VALKEY_VERSION_MAX


def accepted_version(version: int) -> int:
    """Return the newest RDB version of the same server, up to `version`, that feature level 4 accepts.

    A type byte never changes its meaning, so that version describes a value of a type that it has.
    """
    return VALKEY_VERSION if version >= VALKEY_VERSION else min(version, _VERSION_MAX_BEFORE_TEMPLATES)


def relabel(payload: bytes, level: int = NEWEST) -> bytes:
    """Give a payload of a later RDB version one that a feature level accepts, if its checksum is right."""
    version, crc = version_of(payload), int.from_bytes(payload[-8:], "little")
    if is_known(version, level) or checksum(payload[:-8]) != crc:
        return payload
    return seal(payload[:-_FOOTER_BYTES], accepted_version(version))


def unseal(payload: bytes, level: int = NEWEST, meter: WorkMeter | None = None) -> bytes:
    """Strip a DUMP payload's footer. Raises CommandFailed for a wrong checksum or an unknown RDB version."""
    if len(payload) < _FOOTER_BYTES or not is_known(version_of(payload), level):
        raise CommandFailed(_BAD_PAYLOAD)
    if checksum(memoryview(payload)[:-8], 0, meter) != int.from_bytes(payload[-8:], "little"):
        raise CommandFailed(_BAD_PAYLOAD)
    return payload[:-_FOOTER_BYTES]


def write_length(value: int) -> bytes:
    """Encode a number in RDB's length encoding."""
    if value < 1 << 6:
        return bytes([value])
    if value < 1 << 14:
        return bytes([0x40 | value >> 8, value & 0xFF])
    return b"\x80" + value.to_bytes(4, "big") if value < 1 << 32 else b"\x81" + value.to_bytes(8, "big")


def write_string(text: bytes) -> bytes:
    """Encode a string as RDB does: its length, then its bytes."""
    return write_length(len(text)) + text
