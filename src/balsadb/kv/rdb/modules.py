"""The data of Redis modules. That of RedisJSON is read, and all other is skipped by its fields' tags."""

from __future__ import annotations

from typing import Final

from balsadb.kv.rdb.payload import write_length
from balsadb.kv.rdb.reader import BadPayloadError, Reader

KEY_METADATA: Final = 243
"""The RDB opcode, since Redis 8.6, for module metadata of a key. It comes before the key's type byte."""
_END, _SIGNED, _UNSIGNED, _FLOAT, _DOUBLE, _STRING = 0, 1, 2, 3, 4, 5
_LETTERS: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
MODULE: Final = 7
"""The RDB type byte of a module's value."""
_JSON_ID: Final = sum(_LETTERS.index(letter) << 58 - 6 * at for at, letter in enumerate("ReJSON-RL")) | 3
"""RedisJSON's type name, and the version of its encoding in which a document is one string of JSON."""
JSON_HEAD: Final = write_length(_JSON_ID) + write_length(_STRING)
JSON_TAIL: Final = write_length(_END)
"""What precedes and follows the string of a document."""


def read_json(reader: Reader) -> bytes:
    """Return the text of a module's value. Raises BadPayloadError unless it is a JSON document."""
    if not reader.features.documents or reader.take(len(JSON_HEAD)) != JSON_HEAD:
        raise BadPayloadError("an unknown type")
    text = reader.string()
    if reader.take(len(JSON_TAIL)) != JSON_TAIL:
        raise BadPayloadError("something stands behind the value")
    return text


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
