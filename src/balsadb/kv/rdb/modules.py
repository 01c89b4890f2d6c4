"""Skips the data of Redis modules. The data is opaque, but each field's type tag gives its length."""

from __future__ import annotations

from typing import Final

from balsadb.kv.rdb.reader import BadPayloadError, Reader

KEY_METADATA: Final = 243
"""The RDB opcode, since Redis 8.6, for module metadata of a key. It comes before the key's type byte."""
_END, _SIGNED, _UNSIGNED, _FLOAT, _DOUBLE, _STRING = 0, 1, 2, 3, 4, 5
_LETTERS: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"


def _name(bits: int, letters: int) -> str:
    return "".join([_LETTERS[bits >> 6 * place & 0x3F] for place in range(letters)])[::-1]


def skip_record(reader: Reader) -> str:
    """Skip a module value or auxiliary record, and return the name of its type."""
    name = _name(reader.length() >> 10, 9)
    _skip_fields(reader)
    return name


def skip_key_metadata(reader: Reader) -> list[str]:
    """Skip the module metadata after a `KEY_METADATA` opcode; return the names of its metadata classes."""
    names: list[str] = []
    for _ in range(reader.length()):
        names.append(_name(reader.number(4) >> 8, 4))
        _skip_fields(reader)
    return names


def _skip_fields(reader: Reader) -> None:
    while (tag := reader.length()) != _END:
        if tag in (_SIGNED, _UNSIGNED):
            reader.length()
        elif tag in (_FLOAT, _DOUBLE):
            reader.take(4 if tag == _FLOAT else 8)
        elif tag == _STRING:
            reader.skip_string()
        else:
            raise BadPayloadError("an unknown form of a module's field")
