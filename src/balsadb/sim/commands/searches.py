"""Random documents and searches, and the answers that a search must give, found without an index."""

from __future__ import annotations

import json
import random
import re
import struct
from collections.abc import Callable, Mapping
from itertools import pairwise
from typing import Any, Final, NamedTuple, TypeAlias

KEYS: Final = tuple(b"%b%d" % (prefix, number) for prefix in (b"doc", b"other") for number in range(6))[:8]
"""The last two have no prefix of an index."""
_VECTOR: Final = b"VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2"
INDEXES: Final = {
    b"hashes": b"ON HASH PREFIX 2 doc hash SCHEMA a TAG b NUMERIC c TAG CASESENSITIVE INDEXMISSING "
    b"txt TEXT vec " + _VECTOR,
    b"documents": b"ON JSON PREFIX 3 doc json doc1 SCHEMA $.a AS a TAG $.b AS b NUMERIC "
    b"$.c AS c TAG CASESENSITIVE INDEXMISSING $.txt AS txt TEXT $.vec AS vec " + _VECTOR,
}
_PREFIXES: Final = {b"hashes": (b"doc", b"hash"), b"documents": (b"doc", b"json")}
_TAGS: Final = "m0", "m1", "M1", "m10", "x"
_NUMBERS: Final = -1, 0, 1, 1.5, 2, 10
_WORDS: Final = "run", "Runs", "running", "rung", "the", "cat"
_STEMS: Final = {"runs": "run", "running": "run"}
_COORDINATES: Final = 48, 49, 51, 57
"""In a hash they are digits."""
_POINT: Final = b"24"
"""The vector of every query."""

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
    text, vector = " ".join(rng.choices(_WORDS, k=3)), rng.choices(_COORDINATES, k=2 + (rng.random() < 0.03))
    more = rng.sample([("txt", text, text), ("vec", bytes(vector), vector)], rng.choice((0, 1, 2, 2)))
    hashing = ["HSET", key, *pairs, *[word for name, value, _ in more for word in (name, value)]]
    setting = ["JSON.SET", key, "$", json.dumps(values | {name: value for name, _, value in more})]
    words = rng.choice(
        (
            *[hashing, setting] * 5,
            *[creating(index)] * 3,
            ["FT.DROPINDEX", index, *["DD"] * (rng.random() < 0.2)],
            ["JSON.MERGE", key, "$", json.dumps({field: rng.choice((None, _draw_values(rng, field)[0]))})],
            ["HDEL", key, rng.choice((field, "txt", "vec"))],
            ["HINCRBY", key, "b", 1],
            ["HPEXPIRE", key, rng.choice((1, 300)), "FIELDS", 1, rng.choice((field, "txt", "vec"))],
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


def _draw_unlogged(rng: random.Random) -> tuple[str, _Test]:
    """Return a condition on words or vectors."""
    word, other = (one.lower() for one in rng.choices([one for one in _WORDS if one != "the"], k=2))
    stem, radius = _STEMS.get(word, word), rng.choice((2, 10, 30))
    return rng.choice(
        (
            (word, lambda values: any(_STEMS.get(one, one) == stem for one in values["txt"])),
            (f"@txt:({word}*)", lambda values: any(one.startswith(word) for one in values["txt"])),
            (f"*{word[-2:]}", lambda values: any(one.endswith(word[-2:]) for one in values["txt"])),
            (f'"{word} {other}"', lambda values: (word, other) in pairwise(values["txt"])),
            (f"@vec:[VECTOR_RANGE {radius} $v]", lambda values: any(far <= radius for far in values["vec"])),
        )
    )


def _draw_condition(rng: random.Random, depth: int, is_logged: bool) -> tuple[str, _Test]:
    dice, tag, (least, most) = rng.random(), rng.choice(_TAGS), sorted(rng.sample(_NUMBERS, 2))
    if depth and dice < 0.5:
        (one, first), (other, second) = (_draw_condition(rng, depth - 1, is_logged) for _ in range(2))
        return rng.choice(
            (
                (f"({one} {other})", lambda values: first(values) and second(values)),
                (f"({one} | {other})", lambda values: first(values) or second(values)),
                (f"-{one}", lambda values: not first(values)),
            )
        )
    if not is_logged and rng.random() < 0.4:
        return _draw_unlogged(rng)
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
    nearest: int | None
    """How many of the nearest documents it asks for; None if it sorts all by the field b."""

    def is_answered(self, reply: list[Any], documents: Mapping[bytes, Any]) -> bool:
        """Check a reply in RESP2. `documents` has each key's fields or JSON text."""
        index, count, sign = self.argv[1], int(self.argv[-1]), -1 if b"DESC" in self.argv else 1
        values = {
            key: _values_of(index, one) for key, one in documents.items() if key.startswith(_PREFIXES[index])
        }
        by = "b" if self.nearest is None else "vec"
        ranks = {
            key: (not one[by], sign * min(one[by], default=0))
            for key, one in values.items()
            if one is not None and self.test(one) and (self.nearest is None or one["vec"])
        }
        (total, *keys), best = reply, sorted(ranks.values())[: self.nearest]
        return (
            [ranks.get(key) for key in keys] == best[:count]
            and total == len(best)
            and len(set(keys)) == len(keys)
        )


def draw_question(rng: random.Random, is_logged: bool = False) -> Question:
    """Return a search for the first keys by the field b, or for the nearest."""
    query, test = _draw_condition(rng, rng.choice((1, 3)), is_logged)
    nearest = None if is_logged else rng.choice((None, None, 1, 3))
    order = [b"SORTBY", b"b", rng.choice((b"ASC", b"DESC"))] if nearest is None else []
    query += "" if nearest is None else f"=>[KNN {nearest} @vec $v]"
    options = b"NOCONTENT PARAMS 2 v %b LIMIT 0 %d" % (_POINT, rng.choice((0, 2, 99, 99)))
    return Question(
        [b"FT.SEARCH", rng.choice(list(INDEXES)), query.encode(), *order, *options.split()], test, nearest
    )


def _values_of(index: bytes, document: Any) -> _Values | None:
    """Return what an index finds a document by; None if it has another type, or unfit values."""
    if not document or isinstance(document, bytes) != (index == b"documents"):
        return None
    try:
        found = _json_values(document) if isinstance(document, bytes) else _hash_values(document)
    except (ValueError, TypeError, struct.error):
        return None
    tags = {name: [one.strip() for one in found[name] if one.strip()] for name in "ac"}
    words = [
        word for text in found["txt"] for word in [*re.findall(r"\w+", text.lower()), ""] if word != "the"
    ]
    distances = [
        sum((one - other) ** 2 for one, other in zip(vector, _POINT, strict=True)) for vector in found["vec"]
    ]
    return {
        **found,
        **tags,
        "a": [one.lower() for one in tags["a"]],
        "lacks": [1] * (not found["c"]),
        "txt": words,
        "vec": distances,
    }


def _hash_values(fields: dict[bytes, bytes]) -> _Values:
    tags = {
        name: fields[key].decode("latin-1").split(",") if (key := name.encode()) in fields else []
        for name in "ac"
    }
    vectors = [struct.unpack("2b", fields[b"vec"])] if fields.get(b"vec") else []
    numbers = [float(fields[b"b"])] if b"b" in fields else []
    return {**tags, "b": numbers, "txt": [fields.get(b"txt", b"").decode("latin-1")], "vec": vectors}


def _json_values(text: bytes) -> _Values:
    members = document if isinstance(document := json.loads(text), dict) else {}
    found: _Values = {"vec": [] if members.get("vec") in (None, []) else [members["vec"]]}
    for vector in found["vec"]:
        if type(vector) is not list or bool in map(type, vector) or not struct.pack("2b", *vector):
            raise TypeError
    for name in "a", "b", "c", "txt":
        value = members.get(name)
        some = [one for one in (value if isinstance(value, list) else [value]) if one is not None]
        if any(type(one) not in (int, float) if name == "b" else type(one) in (list, dict) for one in some):
            raise TypeError
        found[name] = [
            one if name == "b" or isinstance(one, str) else json.dumps(one).replace("+", "") for one in some
        ]
    return found
