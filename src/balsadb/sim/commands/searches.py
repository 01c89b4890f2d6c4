"""Random documents and searches, and the answers that a search must give, found without an index."""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

KEYS: Final = tuple(b"%b%d" % (prefix, number) for prefix in (b"doc", b"other") for number in range(6))[:8]
"""The last two have no prefix of an index."""
INDEXES: Final = {
    b"hashes": b"ON HASH PREFIX 2 doc hash SCHEMA a TAG b NUMERIC c TAG CASESENSITIVE INDEXMISSING",
    b"documents": b"ON JSON PREFIX 3 doc json doc1 SCHEMA $.a AS a TAG $.b AS b NUMERIC "
    b"$.c AS c TAG CASESENSITIVE INDEXMISSING",
}
_PREFIXES: Final = {b"hashes": (b"doc", b"hash"), b"documents": (b"doc", b"json")}
_TAGS: Final = "m0", "m1", "M1", "m10", "x"
_NUMBERS: Final = -1, 0, 1, 1.5, 2, 10

_Values: TypeAlias = dict[str, list[Any]]
_Test: TypeAlias = Callable[[_Values], bool]


def creating(index: bytes) -> list[bytes]:
    """Return the command that creates one of `INDEXES`."""
    return [b"FT.CREATE", index, *INDEXES[index].split()]


def draw_write(rng: random.Random) -> list[bytes]:
    """Return a command that changes a document or an index."""
    key, other, field, index = (
        rng.choice(KEYS),
        rng.choice(KEYS),
        rng.choice("abc"),
        rng.choice(list(INDEXES)),
    )
    values = {name: _draw_values(rng, name) for name in rng.sample("abc", rng.randint(1, 3))}
    pairs = [word for name, some in values.items() for word in (name, ",".join(map(str, some)))]
    hashing, setting = ["HSET", key, *pairs], ["JSON.SET", key, "$", json.dumps(values)]
    words = rng.choice(
        (
            *[hashing, setting] * 5,
            *[creating(index)] * 3,
            ["FT.DROPINDEX", index, *["DD"] * (rng.random() < 0.2)],
            ["JSON.MERGE", key, "$", json.dumps({field: rng.choice((None, _draw_values(rng, field)[0]))})],
            ["HDEL", key, field],
            ["HINCRBY", key, "b", 1],
            ["HPEXPIRE", key, rng.choice((1, 300)), "FIELDS", 1, field],
            ["PEXPIRE", key, rng.choice((1, 300))],
            rng.choice((["DEL", key], ["SET", key, "text"])),
            ["RENAME", key, other],
            ["COPY", key, other, "REPLACE"],
            ["EVAL", "return redis.call(unpack(ARGV))", 0, *rng.choice((hashing, setting))],
        )
    )
    return [word if isinstance(word, bytes) else str(word).encode() for word in words]  # type: ignore[attr-defined]


def _draw_values(rng: random.Random, field: str) -> list[Any]:
    pool = _NUMBERS if field == "b" and rng.random() < 0.95 else _TAGS
    return [rng.choice(pool) for _ in range(1 if rng.random() < 0.85 else 3)]


def _draw_condition(rng: random.Random, depth: int) -> tuple[str, _Test]:
    dice, tag, (least, most) = rng.random(), rng.choice(_TAGS), sorted(rng.sample(_NUMBERS, 2))
    if depth and dice < 0.5:
        (one, first), (other, second) = _draw_condition(rng, depth - 1), _draw_condition(rng, depth - 1)
        return rng.choice(
            (
                (f"({one} {other})", lambda values: first(values) and second(values)),
                (f"({one} | {other})", lambda values: first(values) or second(values)),
                (f"-{one}", lambda values: not first(values)),
            )
        )
    return rng.choice(
        (
            ("*", lambda values: True),
            (f"@a:{{{tag} | x}}", lambda values: not {tag.lower(), "x"}.isdisjoint(values["a"])),
            (f"@a:{{{tag}*}}", lambda values: any(one.startswith(tag.lower()) for one in values["a"])),
            (f"@c:{{*{tag[-1]}}}", lambda values: any(one.endswith(tag[-1]) for one in values["c"])),
            (f"@c:{{{tag}}}", lambda values: tag in values["c"]),
            ("ismissing(@c)", lambda values: bool(values["lacks"])),
            (f"@b:[({least} {most}]", lambda values: any(least < one <= most for one in values["b"])),
            (f"@b>={most}", lambda values: any(one >= most for one in values["b"])),
        )
    )


class Question(NamedTuple):
    """A search, and how to answer it."""

    argv: list[bytes]
    test: _Test

    def is_answered(self, reply: list[Any], documents: Mapping[bytes, Any]) -> bool:
        """Check a reply in RESP2. `documents` has each key's fields or JSON text."""
        index, descends, count = self.argv[1], self.argv[6] == b"DESC", int(self.argv[-1])
        values = {
            key: _values_of(index, one) for key, one in documents.items() if key.startswith(_PREFIXES[index])
        }
        ranks = {
            key: (not one["b"], min(one["b"], default=0) * (-1 if descends else 1))
            for key, one in values.items()
            if one is not None and self.test(one)
        }
        total, *keys = reply
        is_first = [ranks.get(key) for key in keys] == sorted(ranks.values())[:count]
        return is_first and total == len(ranks) and len(set(keys)) == len(keys)


def draw_question(rng: random.Random) -> Question:
    """Return a search for the first keys by the field b."""
    query, test = _draw_condition(rng, 3)
    options = b"NOCONTENT SORTBY b %b LIMIT 0 %d" % (
        rng.choice((b"ASC", b"DESC")),
        rng.choice((0, 2, 99, 99)),
    )
    return Question([b"FT.SEARCH", rng.choice(list(INDEXES)), query.encode(), *options.split()], test)


def _values_of(index: bytes, document: Any) -> _Values | None:
    """Return what an index finds a document by; None if it has another type, or unfit values."""
    if not document or isinstance(document, bytes) != (index == b"documents"):
        return None
    try:
        found = _json_values(document) if isinstance(document, bytes) else _hash_values(document)
    except (ValueError, TypeError):
        return None
    tags = {name: [one.strip() for one in found[name] if one.strip()] for name in "ac"}
    return {**tags, "a": [one.lower() for one in tags["a"]], "b": found["b"], "lacks": [1] * (not found["c"])}


def _hash_values(fields: dict[bytes, bytes]) -> _Values:
    tags = {
        name: fields[key].decode("latin-1").split(",") if (key := name.encode()) in fields else []
        for name in "ac"
    }
    return {**tags, "b": [float(fields[b"b"])] if b"b" in fields else []}


def _json_values(text: bytes) -> _Values:
    members, found = json.loads(text), {}
    for name in "abc":
        value = members.get(name) if isinstance(members, dict) else None
        some = [one for one in (value if isinstance(value, list) else [value]) if one is not None]
        if any(type(one) not in (int, float) if name == "b" else type(one) in (list, dict) for one in some):
            raise TypeError
        found[name] = [
            one if name == "b" or isinstance(one, str) else json.dumps(one).replace("+", "") for one in some
        ]
    return found
