"""The data set of `heavy_reads.py`, as the commands that write it. This module does no I/O."""

from __future__ import annotations

import itertools
import json
import random
from collections.abc import Callable, Iterator

import numpy as np

type Argv = list[bytes]

LONG_DIMENSIONS = 3072
SHORT_DIMENSIONS = 128
ELEMENTS_PER_COMMAND = 2000
PASSAGE_WORDS = 40
SYLLABLES = [consonant + vowel for consonant in "bdgklmnprt" for vowel in "ao"]
WORDS = ["".join(parts) for parts in itertools.product(SYLLABLES, repeat=3)]
"""The vocabulary of the passages, with the most frequent word first."""
SCRIPT = b"return #redis.call('LRANGE', KEYS[1], 0, -1)"
LIBRARY = b"""#!lua name=heavy
redis.register_function{function_name='members', flags={'no-writes'},
    callback=function(keys) return redis.call('SMEMBERS', keys[1]) end}"""


def argv(text: str, *more: bytes) -> Argv:
    """Return the words of a text, followed by arguments that may contain spaces."""
    return [*text.encode().split(), *more]


def member(number: int) -> bytes:
    """Return an element of the collections."""
    return b"member:%09d" % number


def vector(number: int, dimensions: int) -> bytes:
    """Return a random vector of FLOAT32, which is the same for the same number."""
    return np.random.default_rng(number).standard_normal(dimensions).astype("<f4").tobytes()


def create_passage_index(name: str) -> Argv:
    """Return the command that creates an index of the passages."""
    return argv(f"FT.CREATE {name} PREFIX 1 passage: SCHEMA text TEXT topic TAG number NUMERIC place GEO")


def _place(number: int) -> Argv:
    """Return a point on a diagonal. Ascending geohashes keep a GEOADD within a few pages of its tree."""
    return [b"%.6f" % (13 + number / 250_000), b"%.6f" % (52 + number / 250_000)]


class DataSet:
    """The sizes of the data, and its commands. A size may be changed before the commands are made."""

    def __init__(self, scale: float = 1.0) -> None:
        def scaled(count: int) -> int:
            return max(4, round(count * scale))

        self.elements = scaled(240_000)
        self.stream_entries = scaled(120_000)
        self.consumers = scaled(500)
        self.keys = scaled(100_000)
        self.string_bytes = scaled(16 << 20)
        self.lcs_bytes = min(16_000, scaled(16_000))
        self.hyperloglogs = scaled(500)
        self.document_items = scaled(220_000)  # 24 MB, and close to the most values that a document may have
        self.orders = scaled(5000)
        self.passages = scaled(20_000)
        self.vectors = scaled(25_000)  # 305 MiB

    def commands(self) -> Iterator[Argv]:
        """Yield the commands that write everything. Indexes precede their keys, so none needs a build."""
        yield from self.write_strings()
        yield from self.write_collections()
        yield from self.write_stream()
        yield from self.write_documents()
        yield from self.write_passages()
        yield from self.write_vectors()
        yield argv("SCRIPT LOAD", SCRIPT)
        yield argv("FUNCTION LOAD", LIBRARY)

    def write_strings(self) -> Iterator[Argv]:
        """Yield many small keys, large strings and HyperLogLogs."""
        chance = random.Random(1)
        yield from _fill("MSET", self.keys, lambda n: [b"key:" + member(n), b"%0100d" % n])
        yield argv("SET string", chance.randbytes(self.string_bytes))
        yield argv(f"SETBIT bitmap {self.string_bytes * 8 - 1} 1")
        for number in range(2):
            yield argv(f"SET lcs:{number}", bytes(chance.choices(b"acgt", k=self.lcs_bytes)))
        yield from _fill("PFADD hll:0", 5000, lambda n: [member(n)])
        for number in range(1, self.hyperloglogs):
            yield argv(f"COPY hll:0 hll:{number}")

    def write_collections(self) -> Iterator[Argv]:
        """Yield a hash, a list, two sets that overlap, and three sorted sets."""
        count = self.elements
        yield from _fill("HSET hash", count, lambda n: [member(n), b"%040d" % n])
        yield from _fill("RPUSH list", count, lambda n: [member(n * 7919 % count)])
        yield from _fill("SADD set", count, lambda n: [member(n)])
        yield from _fill("SADD set:other", count, lambda n: [member(n + count // 2)])
        yield from _fill("ZADD zset", count, lambda n: [b"%d" % n, member(n)])
        yield from _fill("ZADD zset:lex", count // 2, lambda n: [b"0", member(2 * n)])
        yield from _fill("GEOADD geo", count // 2, lambda n: [*_place(n), member(n)])

    def write_stream(self) -> Iterator[Argv]:
        """Yield a stream with many groups. In one of them, the entries are pending for many consumers."""
        for number in range(self.stream_entries):
            yield argv(f"XADD stream {number + 1}-0 job {number:040}")
        yield argv("XGROUP CREATE stream group 0")
        count = self.stream_entries // self.consumers
        for number in range(self.consumers):
            yield argv(f"XREADGROUP GROUP group consumer:{number} COUNT {count} STREAMS stream >")
        for number in range(self.consumers // 4):
            yield argv(f"XGROUP CREATE stream group:{number} {number}-0")

    def write_documents(self) -> Iterator[Argv]:
        """Yield one large JSON document, and many small ones with an index."""
        items = [
            {"id": n, "name": f"item {n:037}", "price": n % 1000 + 0.5, "tags": [WORDS[n % 100], "stocked"]}
            for n in range(self.document_items)
        ]
        document = json.dumps({"title": "catalogue", "items": items}, separators=(",", ":"))
        yield argv("JSON.SET document $", document.encode())
        yield argv("FT.CREATE orders ON JSON PREFIX 1 order: SCHEMA $.total AS total NUMERIC")
        for number in range(self.orders):
            order = {"total": number, "items": items[number : number + 10]}
            yield argv(f"JSON.SET order:{number} $", json.dumps(order).encode())

    def write_passages(self) -> Iterator[Argv]:
        """Yield indexed texts whose words follow Zipf's law."""
        chance = random.Random(2)
        weights = list(itertools.accumulate(1 / rank for rank in range(1, len(WORDS) + 1)))
        yield create_passage_index("passages")
        for number in range(self.passages):
            text = " ".join(chance.choices(WORDS, cum_weights=weights, k=PASSAGE_WORDS))
            head = f"HSET passage:{number} number {number} topic topic{number % 50}"
            yield argv(head, b"place", b",".join(_place(number)), b"text", text.encode())

    def write_vectors(self) -> Iterator[Argv]:
        """Yield indexed hashes with a long and a short vector."""
        yield argv(
            "FT.CREATE vectors PREFIX 1 vector: SCHEMA number NUMERIC "
            f"long VECTOR FLAT 6 TYPE FLOAT32 DIM {LONG_DIMENSIONS} DISTANCE_METRIC COSINE "
            f"short VECTOR HNSW 6 TYPE FLOAT32 DIM {SHORT_DIMENSIONS} DISTANCE_METRIC L2"
        )
        for number in range(self.vectors):
            fields = b"long", vector(number, LONG_DIMENSIONS), b"short", vector(number, SHORT_DIMENSIONS)
            yield argv(f"HSET vector:{number} number {number}", *fields)


def _fill(head: str, count: int, element: Callable[[int], Argv]) -> Iterator[Argv]:
    for start in range(0, count, ELEMENTS_PER_COMMAND):
        numbers = range(start, min(count, start + ELEMENTS_PER_COMMAND))
        yield argv(head, *(word for number in numbers for word in element(number)))
