"""Reads the documents of an index from a state, with KEYS, HGETALL and JSON.GET."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.reads import run_read
from balsadb.kv.search.indexes import catalog
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.store.pages import HASH
from balsadb.protocol.reply import MapReply
from balsadb.sim.search.model.documents import Content, Document, parse_document


@dataclass
class Corpus:
    """All that decides the answers of an index."""

    schema: Schema
    is_unicode: bool
    documents: dict[bytes, Document]
    """Those that can be found, in the order in which they were indexed."""
    counted: list[Document]
    """Those behind the statistics: an index counts what has expired until it is removed."""
    circumstances: set[str]
    """What is special about this state, for `search.checker`."""


class State:
    """A database at one moment. It must be closed."""

    def __init__(self, machine: StateMachine, database: int = 0) -> None:
        self.index = machine.applied_index
        self._view = machine.open_view()
        self._space = self._view.space
        self._space.select(database)
        self._now_ms = self._space.log_time_ms if self._space.has_overdue else 0
        """The log time; 0 if nothing has expired."""
        self._space.pass_time(0, False)  # shows what has expired, so that the model decides that itself
        self._corpora: dict[bytes, Corpus | None] = {}

    def close(self) -> None:
        """Release the read view."""
        self._view.store.close()

    @property
    def is_served(self) -> bool:
        """False if the database is in another shard, or is being moved."""
        return isinstance(self._read(b"EXISTS", b"key"), int)

    def indexes(self) -> list[Index]:
        """Return the database's indexes."""
        return [Index(self._space, one) for one in catalog.definitions(self._space)]

    def corpus(self, name: bytes) -> Corpus | None:
        """Return the documents of an index; None if it does not exist."""
        if name not in self._corpora:
            definition = catalog.find(self._space, name)
            self._corpora[name] = self._read_corpus(Index(self._space, definition)) if definition else None
        return self._corpora[name]

    def _read_corpus(self, index: Index) -> Corpus:
        corpus = Corpus(index.schema, index.tokenizer.name == b"unicode", {}, [], self._describe(index))
        lengths = {row.key: row.length for row in index.rows()}
        places = {key: place for place, key in enumerate(lengths)}
        for key in sorted(self._read(b"KEYS", b"*"), key=lambda key: (places.get(key, len(places)), key)):
            if key.startswith(index.schema.prefixes) and (contents := self._read_contents(key, index.schema)):
                if len(contents) > 1:
                    corpus.circumstances.add("with expired fields")
                if index.unindexed is None or key < index.unindexed:
                    self._add(corpus, key, contents, lengths.get(key))
                elif contents[-1]:
                    self._add(corpus, key, contents[-1:], None)
        return corpus

    def _add(self, corpus: Corpus, key: bytes, contents: list[Content], indexed_length: int | None) -> None:
        """The index may have read a hash before or after its fields expired. The length tells when."""
        versions = [parse_document(one, corpus.schema, corpus.is_unicode) for one in contents]
        indexed = next((one for one in versions if one and one.length == indexed_length), versions[0])
        if indexed is None:
            return
        corpus.counted.append(indexed)
        if self._now_ms and 0 < self._read(b"PEXPIRETIME", key) <= self._now_ms:
            corpus.circumstances.add("with expired keys")
        elif contents[-1] and (current := versions[-1]):
            corpus.documents[key] = current
            if any(len(some) > 1 for some in current.values.values()):
                corpus.circumstances.add("with multiple values")

    def _read_contents(self, key: bytes, schema: Schema) -> list[Content]:
        """Return a document as it is stored, and after each time at which fields have expired."""
        if schema.kind != HASH:
            text = self._read(b"JSON.GET", key)
            return [text] if isinstance(text, bytes) else []
        reply = self._read(b"HGETALL", key)
        pairs: Any = reply.pairs if isinstance(reply, MapReply) else []
        if not (pairs and self._now_ms):
            return [tuple(pairs)] if pairs else []
        deadlines = self._read(b"HPEXPIRETIME", key, b"FIELDS", b"%d" % len(pairs), *dict(pairs))
        return [
            tuple(pair for pair, deadline in zip(pairs, deadlines, strict=True) if not 0 < deadline <= time)
            for time in sorted({0, *[one for one in deadlines if 0 < one <= self._now_ms]})
        ]

    def _describe(self, index: Index) -> set[str]:
        segments = list(index.texts.all())
        facts = {
            "in an unfinished index": index.unindexed is not None,
            "during a conversion": index.conversion,
            "in a converted index": index.conversion is None and index.tokenizer.name == b"ascii",
            "with a tail": any(one.sealed < one.slots for one in segments),
            "during a merge": any(one.unmerged for one in segments),
        }
        return {name for name, is_so in facts.items() if is_so}

    def _read(self, *argv: bytes) -> Any:
        return run_read(self._space, list(argv))
