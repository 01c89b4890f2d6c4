"""Turns the hashes of an RDB file that use templates (`kv.rdb.templates`) into plain ones."""

from __future__ import annotations

from typing import Final

from balsadb.kv.rdb import templates
from balsadb.kv.rdb.content import Fields
from balsadb.kv.rdb.packed import read_listpack
from balsadb.kv.rdb.reader import BadPayloadError, Reader
from balsadb.protocol.numbers import integer

TYPES: Final = templates.PACKED, templates.PACKED_REFERENCE, templates.PLAIN, templates.PLAIN_REFERENCE
BYTES_MAX: Final = 1024 * 1024 * 1024
"""Limit on the memory of a file's templates, which are kept until its end."""
_OVERHEAD_BYTES: Final = 64
"""Memory of a field name besides its bytes."""


class HashTemplates:
    """The templates of one file. Its methods raise BadPayloadError."""

    def __init__(self, source: Reader) -> None:
        self._source = source
        self._names: dict[int | None, list[bytes]] = {}
        self._bytes = 0

    def read_template(self) -> None:
        """Read and keep a template, whose opcode has been read."""
        source = self._source
        id, count = source.length(), source.length()
        if id in self._names or not count:
            raise BadPayloadError("a hash template is there twice, or has no fields")
        names = self._names[id] = []
        for _ in range(count):
            names.append(source.string())
            self._bytes += _OVERHEAD_BYTES + len(names[-1])
            if self._bytes > BYTES_MAX:
                raise BadPayloadError(f"its hash templates are said to take more than {BYTES_MAX:,} bytes")

    def read_hash(self, kind: int) -> Fields:
        """Read a value of one of `TYPES`."""
        source = self._source
        try:
            names = templates.read_names(source) if kind in (templates.PACKED, templates.PLAIN) else None
            packed = read_listpack(source) if kind in (templates.PACKED, templates.PACKED_REFERENCE) else None
            if names is None:
                names = self._names.get(source.length() if packed is None else integer(packed[0]))
        except IndexError:
            raise BadPayloadError("a listpack ends too early") from None
        if names is None:
            raise BadPayloadError("a hash refers to a template that is not there")
        return Fields(templates.read_pairs(source, names, packed), {})
