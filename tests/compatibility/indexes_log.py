"""Indexes random documents at feature level 5, and prints all that replicas must agree on.

It runs with the sources of 0.5.0 too.
"""

from __future__ import annotations

import json
import random
from collections.abc import Iterator

from kv.conftest import Fed

WORDS = ["the", "a", "Häuser", "ΟΔΟΣ", "wi\\-fi", "“quoted”", "x,y", "東京", *map(str, range(200))]
TYPES = {
    "title": "TEXT INDEXEMPTY INDEXMISSING",
    "tag": "TAG",
    "body": "TEXT",
    "hidden": "TEXT NOINDEX",
    "n": "NUMERIC",
    "v": "VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2",
}


def commands(rng: random.Random) -> Iterator[list[str]]:
    def text() -> str:
        return " ".join(rng.choices(WORDS, k=rng.choice([0, 1, 1, 5, 20, 20, 600])))

    for number in range(400):
        if number == 20:
            for kind, root in ("HASH", ""), ("JSON", "$."):
                fields = " ".join(f"{root}{name} AS {name} {options}" for name, options in TYPES.items())
                yield f"FT.CREATE {kind} ON {kind} SCHEMA {fields}".split()
            yield ["CONFIG.SET", "maxmemory", "1gb"]
            yield ["RAFT.MEASURE"]
        if number == 300:
            yield ["FT.ALTER", "HASH", "SCHEMA", "ADD", "other", "TEXT"]
        key = rng.randrange(12)
        document = {"title": text(), "body": [text(), text()], "tag": "x", "n": 1, "v": [key, 1]}
        yield rng.choice(
            [
                ["HSET", f"h{key}", "title", text(), "body", text(), "tag", "x", "n", "1", "v", "ab"],
                ["HSET", f"h{key}", rng.choice([*TYPES, "other"]), text()],
                ["HINCRBY", f"h{key}", "n", "1"],
                ["HEXPIRE", f"h{key}", "9", "FIELDS", "1", "body"],
                ["JSON.SET", f"j{key}", "$", json.dumps(document)],
                ["JSON.SET", f"j{key}", f"$.{rng.choice([*TYPES, 'other'])}", rng.choice(["{}", "2", '""'])],
                ["DEL", f"{rng.choice('hj')}{key}"],
                ["FT.SEARCH", rng.choice(["HASH", "JSON"]), "@tag:{x} -@n:[2 2]", "NOCONTENT"],
            ]
        )
    yield ["HSET", "many", "body", " ".join(map(str, range(65_537))), "hidden", "x"]
    yield ["HSET", "long", "title", "x", "body", "y" * 2**23]
    yield ["FT.DROPINDEX", "JSON", "DD"]


def transcript() -> Iterator[str]:
    fed = Fed(5)
    machine = fed.machine
    for command in commands(random.Random(1)):
        reply = fed.do([word.encode() for word in command])
        costs = machine._space.looked, machine._space.elements, machine.spent
        yield ascii((command[0], reply, machine.checksum, costs, machine.databases.total_size))
    yield ascii((machine.digest(), machine.databases.kinds, len(fed.data())))


if __name__ == "__main__":
    print(*transcript(), sep="\n")
