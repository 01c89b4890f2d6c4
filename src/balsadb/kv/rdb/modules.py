"""The data of Redis modules. That of RedisJSON is read, and all other is skipped by its fields' tags."""

from __future__ import annotations

from typing import Final

from balsadb.kv.rdb import cbor
from balsadb.kv.rdb.payload import write_length
from balsadb.kv.rdb.reader import BadPayloadError, Reader
from balsadb.protocol.limits import VALUE_BYTES_MAX

KEY_METADATA: Final = 243
"""The RDB opcode, since Redis 8.6, for module metadata of a key. It comes before the key's type byte."""
_END, _SIGNED, _UNSIGNED, _FLOAT, _DOUBLE, _STRING = 0, 1, 2, 3, 4, 5
_LETTERS: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
MODULE: Final = 7
"""The RDB type byte of a module's value."""
_JSON_ID: Final = sum(_LETTERS.index(letter) << 58 - 6 * at for at, letter in enumerate("ReJSON-RL"))
"""RedisJSON's type name. The ten bits below it are the version of the encoding."""
JSON_HEAD: Final = write_length(_JSON_ID | 3) + write_length(_STRING)
"""What precedes a document that is one string of JSON text."""
CBOR_HEAD: Final = write_length(_JSON_ID | 4) + write_length(_STRING)
"""What precedes a document that is one string of CBOR, as from Redis 8.8 on. It is as long as `JSON_HEAD`."""
JSON_TAIL: Final = write_length(_END)
"""What follows either string."""


def read_json(reader: Reader) -> bytes:
    """Return the text of a module's value.

    Raises BadPayloadError unless it is a JSON document, and CommandFailed if its CBOR exceeds a limit.
    """
    head = reader.take(len(JSON_HEAD)) if reader.features.documents else b""
    is_cbor = head == CBOR_HEAD and reader.features.cbor_documents
    if head != JSON_HEAD and not is_cbor:
        raise BadPayloadError("an unknown type")
    data = reader.string()
    if reader.take(len(JSON_TAIL)) != JSON_TAIL:
        raise BadPayloadError("something stands behind the value")
    if is_cbor:
        return cbor.to_json(data, reader.meter, reader.items_max, min(reader.string_max, VALUE_BYTES_MAX))
    return data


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
