"""Reads the values of a document that a search returns or an aggregation loads."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from balsadb.kv.documents.document import Document, text_of
from balsadb.kv.documents.paths import parse_path
from balsadb.kv.documents.selection import NUMBERS, STEPS_MIN
from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH
from balsadb.kv.types.hashes import Hash

ROOT: Final = b"$"
_STEPS_MIN: Final = STEPS_MIN // 128
"""A command reads many documents, so the paths on each get less than those of a JSON command."""


def source_of(space: Keyspace, schema: Schema, name: bytes) -> bytes | None:
    """Return the hash field or path that a name stands for; None if no document can have it."""
    field = schema.find(name)
    if field is not None or schema.kind == HASH:
        return name if field is None else schema.fields[field].identifier
    if not name.startswith(ROOT):
        return None
    space.meter.add(1 + len(name) // 8)
    parse_path(name)
    return name


def content_of(
    space: Keyspace, schema: Schema, key: bytes, sources: dict[bytes, bytes], is_whole: bool
) -> Iterator[tuple[bytes, bytes, bool]]:
    """Yield the name and text of a document's values, and whether JSON has each as a number.

    `sources` has the hash field or path for each name. With `is_whole`, all the rest follows.
    """
    space.meter.add(2)
    value = space.collection(key, schema.kind)
    assert value is not None
    if value.kind == HASH:
        fields = Hash(space, value)
        for name, field in sources.items():
            if (found := fields.get(field)) is not None:
                yield name, found, False
        yield from (
            (name, text, False) for name, text in (fields.items() if is_whole else ()) if name not in sources
        )
        return
    document = Document(space, text_of(value), _STEPS_MIN)
    for name, path in ({**sources, ROOT: ROOT} if is_whole else sources).items():
        space.look(1 + (len(document.text) // 4_096 if path == ROOT else len(path) // 8))
        if path == ROOT:
            yield name, document.text, False
        elif (nodes := document.find(parse_path(path))) and nodes[0].value is not None:
            yield name, _shown(document, nodes[0].value), type(nodes[0].value) in NUMBERS
    document.scratch.free()


def _shown(document: Document, value: Any) -> bytes:
    if type(value) is str:
        return value.encode()
    return b"%d" % value if type(value) is bool else document.codec.encode(value)


def number_text(number: float) -> bytes:
    """Return a computed number as Redis shows it."""
    return b"%d" % number if abs(number) < 2**63 and number == int(number) else b"%.12g" % number
