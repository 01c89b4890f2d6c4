"""Random commands that change documents and indexes."""

from __future__ import annotations

import json
from typing import Any, Final

from balsadb.kv.protocol.batch import EXEC
from balsadb.sim.search.thresholds import CHANGE_BYTES
from balsadb.sim.search.vocabulary import DOCUMENTS, HASHES, NUMBERS, TAGS, Vocabulary, to_argv

_FIELDS: Final = "a", "b", "c", "txt", "title", "extra", "vec"
_CALL_ALL: Final = (
    "local at, reply = 1 while at <= #ARGV do "
    "reply = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])) at = at + 1 + ARGV[at] end return reply"
)


def in_script(commands: list[list[bytes]]) -> list[bytes]:
    """Return a script that runs commands and returns the last reply."""
    return to_argv("EVAL", _CALL_ALL, 0, *[word for argv in commands for word in (len(argv), *argv)])


def in_transaction(commands: list[list[bytes]]) -> list[list[bytes]]:
    """Return a transaction as the log has it."""
    return [to_argv(EXEC, len(commands)), *commands]


class Writes:
    """Draws the writes of one run."""

    def __init__(self, vocabulary: Vocabulary) -> None:
        self._vocabulary = vocabulary
        self._rng = vocabulary.rng

    def request(self, now_ms: int) -> list[list[bytes]]:
        """Return a command, a script or a transaction. Some exceed `CHANGE_BYTES`, and are undone."""
        rng = self._rng
        dice = rng.random()
        if dice < 0.05:
            deadline_ms = now_ms + rng.choice((20, 100))
            return in_transaction([self._expire("AT", deadline_ms) for _ in range(6)])
        commands = [self.command() for _ in range(rng.choice((1, 1, 3, 6)))]
        if dice < 0.15:
            commands.append(to_argv("FT._LIST"))  # which indexes the earlier writes
            commands.append(to_argv("SETRANGE", "large", CHANGE_BYTES, "x"))
        if len(commands) == 1:
            return commands
        return [in_script(commands)] if rng.random() < 0.4 else in_transaction(commands)

    def setup(self) -> list[list[bytes]]:
        """Return the commands that create both indexes and the first documents."""
        commands = [self._store(self._vocabulary.index(), key) for key in self._vocabulary.keys]
        for index in HASHES, DOCUMENTS:
            commands.insert(self._rng.choice((0, 0, len(commands))), self.create(index))
        return commands

    def create(self, index: str) -> list[bytes]:
        """Return FT.CREATE. The command generator's keys have its prefixes too."""
        rng = self._rng
        kinds = {
            "a": "TAG",
            "b": "NUMERIC",
            "c": "TAG CASESENSITIVE INDEXMISSING INDEXEMPTY",
            "txt": "TEXT INDEXMISSING INDEXEMPTY",
            "title": rng.choice(("TEXT", "TEXT WEIGHT 2", "TEXT WEIGHT 0.5 NOSTEM", "TEXT WEIGHT 0")),
            "vec": f"VECTOR {rng.choice(('FLAT', 'HNSW'))} 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2",
        }
        scope = "HASH PREFIX 2 doc hash" if index == HASHES else "JSON PREFIX 3 doc json doc1"
        stop_words = rng.choice(("", "", "STOPWORDS 0", "STOPWORDS 2 run rare1"))
        language = rng.choice(self._vocabulary.languages)
        fields = " ".join(_define(index, name, kind) for name, kind in kinds.items())
        return (
            f"FT.CREATE {index} ON {scope} LANGUAGE {language} {stop_words} SCHEMA {fields}".encode().split()
        )

    def command(self) -> list[bytes]:
        """Return a command that changes a document or an index."""
        rng = self._rng
        index = self._vocabulary.index()
        key = self._vocabulary.key()
        dice = rng.random()
        if dice < 0.004:
            return to_argv("FT.DROPINDEX", index, *["DD"] * (rng.random() < 0.2))
        if dice < 0.01:
            return f"FT.ALTER {index} SCHEMA ADD {_define(index, 'extra', 'TEXT')}".encode().split()
        if dice < 0.1:
            return self.create(index)
        if dice < 0.6:
            return self._store(index, key)
        if dice < 0.8:
            return self._change_field(index, key)
        other = self._vocabulary.key()
        return rng.choice(
            (
                *[to_argv("DEL", key)] * 3,
                to_argv("SET", key, "text", "PX", 100),
                to_argv("RENAME", key, other),
                to_argv("COPY", key, other, "REPLACE"),
                self._expire("", rng.choice((1, 300))),
            )
        )

    def _expire(self, suffix: str, time_ms: int) -> list[bytes]:
        key = self._vocabulary.key()
        if self._rng.random() < 0.4:
            return to_argv("PEXPIRE" + suffix, key, time_ms)
        return to_argv("HPEXPIRE" + suffix, key, time_ms, "FIELDS", 2, *self._rng.sample(_FIELDS, 2))

    def _store(self, index: str, key: str) -> list[bytes]:
        names = self._rng.sample(_FIELDS, self._rng.choice((1, 4, 6, 7)))
        values = {name: self._value(index, name) for name in names}
        if index == HASHES:
            return to_argv("HSET", key, *[word for pair in values.items() for word in pair])
        return to_argv("JSON.SET", key, "$", json.dumps(values, ensure_ascii=False))

    def _change_field(self, index: str, key: str) -> list[bytes]:
        name = self._rng.choice(_FIELDS)
        value = self._value(index, name) if self._rng.random() < 0.7 else None
        if index == DOCUMENTS:
            return to_argv("JSON.MERGE", key, "$", json.dumps({name: value}, ensure_ascii=False))
        if self._rng.random() < 0.2:
            return to_argv("HINCRBY", key, "b", 1)
        return to_argv("HDEL", key, name) if value is None else to_argv("HSET", key, name, value)

    def _value(self, index: str, name: str) -> Any:
        """Return one value or several. A few do not suit their field."""
        rng = self._rng
        is_unfit = rng.random() < 0.03
        if name == "vec":
            vector = self._vocabulary.vector()[is_unfit:]
            return bytes(vector) if index == HASHES else vector
        count = 1 if (name, index) == ("b", HASHES) else rng.choice((1, 1, 1, 1, 1, 0, 2, 3))
        pool: tuple[object, ...] = NUMBERS if name == "b" and not is_unfit else TAGS
        values = [
            rng.choice(pool) if name in ("a", "b", "c") else self._vocabulary.text() for _ in range(count)
        ]
        if index == HASHES:
            return ",".join(map(str, values))
        return values[0] if count == 1 else values


def _define(index: str, name: str, kind: str) -> str:
    return f"{name} {kind}" if index == HASHES else f"$.{name} AS {name} {kind}"
