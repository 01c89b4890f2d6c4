"""The values and words by which an index finds a hash or a JSON document."""

from __future__ import annotations

import json
import math
import struct
from collections import Counter
from functools import lru_cache
from typing import Any

from balsadb.kv.search.indexes.schema import Field, Schema
from balsadb.sim.search.model.words import decode, is_paired, lower, split, symbols, tokenize

type Content = bytes | tuple[tuple[bytes, bytes], ...]
"""A JSON text, or the fields of a hash."""


class Document:
    """A document that fits its index."""

    def __init__(self, content: Content, schema: Schema, is_unicode: bool) -> None:
        self.values: dict[str, list[Any]] = {}
        """The tags, numbers, texts or vectors of each field that is not missing."""
        self.sort_keys: dict[str, Any] = {}
        self.words: list[tuple[str, str]] = []
        """The field and the word at each position. An empty pair separates two texts."""
        self.undivided: list[tuple[int, str, str]] = []
        """The position, the field and each word of the ASCII tokenizer that the index's tokenizer changes."""
        self.partless: set[str] = set()
        """Those of them that consist of separators and stop words."""
        self.continued: set[int] = set()
        """The positions that the ASCII tokenizer would not have."""
        stop_words = set(map(decode, schema.stop_words))
        members = json.loads(content) if isinstance(content, bytes) else dict(content)
        for field in schema.fields:
            name = field.name.decode()
            member = (
                field.identifier.decode().removeprefix("$.")
                if isinstance(content, bytes)
                else field.identifier
            )
            value = members.get(member) if isinstance(members, dict) else None
            if some := _elements(field, value):
                self.values[name] = [parsed for one in some for parsed in _parse(field, one)]
            if field.type == b"TEXT" and value is not None:
                self.sort_keys[name] = lower(_show(value))
                for text in self.values.get(name, ()):
                    self._add_text(name, text, stop_words, is_unicode)
            elif self.values.get(name):
                least = min(self.values[name], key=_comparable)
                self.sort_keys[name] = _comparable(least)
        counts = Counter(pair for pair in self.words if pair[0])
        self.length = counts.total() or int(bool(self.undivided))
        self.greatest_frequency = max(counts.values(), default=1)

    def _add_text(self, name: str, text: str, stop_words: set[str], is_unicode: bool) -> None:
        self.words.append(("", ""))
        for word in split(text, False):
            if word not in stop_words:
                start = len(self.words)
                parts = [part for part in tokenize(word, is_unicode) if part not in stop_words]
                self.words += [(name, part) for part in parts]
                if is_unicode and (parts != [word] or is_paired(word[0])):
                    self.undivided.append((start, name, word))
                    self.partless.update([] if parts else [word])
                    self.continued.update(range(start + 1, len(self.words)))
        for symbol in symbols(text, is_unicode):
            self.words.append((name, symbol))
            self.continued.add(len(self.words))

    def distance(self, field: str, point: bytes) -> float:
        """Return the squared distance of its nearest vector; infinity if it has none."""
        coordinates = struct.unpack(f"{len(point)}b", point)
        vectors = self.values.get(field, ())
        sums = [sum((a - b) ** 2 for a, b in zip(one, coordinates, strict=True)) for one in vectors]
        return min(sums, default=math.inf)


@lru_cache(4_096)
def parse_document(content: Content, schema: Schema, is_unicode: bool) -> Document | None:
    """Return a document, or None if a value does not suit its field."""
    try:
        return Document(content, schema, is_unicode)
    except _Unfit, struct.error:
        return None


class _Unfit(Exception):
    pass


def _comparable(value: Any) -> Any:
    return value.encode(errors="surrogateescape") if isinstance(value, str) else value


def _elements(field: Field, value: Any) -> list[Any]:
    if field.vector is not None:
        return [] if value in (None, b"", []) else [value]
    return [one for one in (value if isinstance(value, list) else [value]) if one is not None]


def _show(value: Any) -> str:
    if isinstance(value, bytes | str):
        return value if isinstance(value, str) else decode(value)
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).replace("e+", "e")


def _parse(field: Field, value: Any) -> list[Any]:
    if field.vector is not None:
        layout = f"{field.vector.dimensions}b"
        if not isinstance(value, bytes | list) or bool in map(type, value):
            raise _Unfit
        return [struct.unpack(layout, value if isinstance(value, bytes) else struct.pack(layout, *value))]
    if isinstance(value, list | dict):
        raise _Unfit
    if field.type == b"NUMERIC":
        return [_parse_number(value)]
    text = _show(value)
    if field.type == b"TEXT":
        return [text]
    text = text if b"CASESENSITIVE" in field.flags else lower(text)
    tags = [one.strip() for one in (text.split(field.separator.decode()) if field.separator else [text])]
    return [one for one in tags if one or b"INDEXEMPTY" in field.flags]


def _parse_number(value: Any) -> float:
    try:
        number = float(value if isinstance(value, bytes) else json.dumps(value))
    except ValueError:
        raise _Unfit from None
    if math.isnan(number):
        raise _Unfit
    return number
