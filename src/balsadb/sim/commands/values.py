"""Random values for the placeholders in a command's syntax: mostly valid ones, sometimes edge cases.

A placeholder with an unknown name gets a small number or an element.
"""

from __future__ import annotations

import random
from collections import deque
from typing import Final

from balsadb.sim.commands.documents import draw_json, draw_path
from balsadb.sim.commands.encoded import corrupt, corrupt_payload, draw_hyperloglog, first_payloads

EDGES: Final = (
    *(
        b"%d" % (sign * 2**bits + by)
        for bits in (31, 32, 53, 62, 63, 64)
        for sign in (1, -1)
        for by in (-1, 0)
    ),
    *b"0 -0 -1 +1 01 1.5 .5 0x10 1e3 1e17 1e308 -1e308 1e-320 1e999 1e4000 inf -inf nan".split(),
    *b"( [ (1 - + * $ >".split(),
    *b"0-0 0-* 1- -1-1 (0-0 18446744073709551615-18446744073709551615 18446744073709551615-*".split(),
    *(b"", b" 1", b"\x00", b"\xff", b"\xff\xff\x00", b"\r\n", b"9" * 400, b"9" * 5_000, b"0." + b"3" * 400),
)
"""Arguments that tend to break parsers and arithmetic."""
_SMALL: Final = b"0 1 1 2 3 10 70 500"
_INDEX: Final = b"0 0 1 2 40 100 -1 -1 -2 -70"
_SCORE: Final = b"0 1 2 3 -1.5 10 100 1e10 inf -inf"
_MILLISECONDS: Final = b"0 1 50 400 3000 100000"
_FITTING: Final = {
    name: words.split()
    for names, words in {
        "count limit len num-matches threshold rank frequency entries-added entries-read ack": _SMALL,
        "index start stop end": _INDEX,
        "offset": b"0 0 1 7 17 100 5000",
        "score weight": _SCORE,
        "increment decrement": b"1 1 -1 5 1000 0.25",
        "seconds": b"1 2 5 100",
        "milliseconds ms ttl min-idle-time": _MILLISECONDS,
        "ttl-ms": b"1000 60000 3600000",
        "timeout": b"0 0.01 0.2",
        "bit": b"0 1",
        "digest": b"2d06800538d394c2 0000000000000000",
        "encoding": b"u1 u8 i5 i16 u63 i64",
        "longitude": b"13.4 13.41 2.35 0 -180 180",
        "latitude": b"52.5 52.51 48.85 0 -85.05112878 85.05112878",
        "radius width height": b"0 1 200 5000 50000",
        "unit": b"M KM FT MI",
        "group": b"g g g other",
        "consumer producer nonce channel shardchannel": b"a b c",
        "cursor revision": b"0 0 0 1 $",
        "pattern prefix": b"* m* m1? *[0-5] [^a]* *m*m*m*x \\ # nosort *string* *hash1->m1",
        "type": b"string hash list set zset stream ReJSON-RL",
        "indent newline space": b"> \t ..",
        "classes": b"KEA KEAnm Ex Kl$ d g",
    }.items()
    for name in names.split()
}
_OF_INDEXES: Final = {
    "index": b"first first second",
    "alias": b"one other first",
    "count": b"1 1 1 1 2",
    "prefix": b"hash json h",
    "field": b"m0 m1 m2 m3 $.a $..b $.*",
    "name": b"m0 m1 m4",
    "query": b"* * @m0:{m1|1} -@m1:[0,5] @m0:{*1}|@m1>1 @m2:[13,52,100,km] (@m0:{$m0}) ismissing(@m0)",
}
_STREAM_IDS: Final = frozenset(["id", "start", "end", "last-id", "lastid", "max-deleted-id"])
_ELEMENTS: Final = ("value", "element", "member", "member1", "member2", "field", "pivot", "message", "arg")
_DATABASES: Final = frozenset(["db", "destination-db", "index1", "index2"])
_LARGE: Final = (100, 3_000, 9_000, 70_000, 300_000)
"""Sizes of large elements, from a fraction of a page to many pages."""
_KEPT: Final = 16
_PAYLOAD_BYTES_MAX: Final = 20_000


class Values:
    """Generates argument values, some of them taken from earlier replies."""

    def __init__(self, rng: random.Random, databases: tuple[int, ...], bytes_max: int) -> None:
        self._rng = rng
        self._databases = databases
        self._large = [length for length in _LARGE if length <= bytes_max]
        self._bytes_max = bytes_max
        self._edges = rng.choice((0.01, 0.05, 0.15))
        self.now_ms = 0
        """The current log time, around which expiry times are chosen."""
        self.stream_ids = deque([b"1-1"], _KEPT)
        self._payloads = deque(first_payloads(), _KEPT)

    def keep_payload(self, payload: bytes) -> None:
        """Add a payload that DUMP returned to the pool of values."""
        if len(payload) <= min(self._bytes_max, _PAYLOAD_BYTES_MAX):
            self._payloads.append(payload)

    def draw(self, name: str, group: bytes, keywords: bytes, width: int) -> bytes:
        """Return a value for the placeholder `name`. `keywords` has the command's name and its keywords."""
        rng = self._rng
        if name in _DATABASES:
            return b"%d" % rng.choice(self._databases)
        if rng.random() * width >= self._edges:
            return self._fitting(name, group, keywords, width)
        return (
            rng.choice(EDGES) if rng.random() < 0.8 else corrupt(self._fitting(name, group, keywords, 1), rng)
        )

    def _fitting(self, name: str, group: bytes, keywords: bytes, width: int) -> bytes:
        rng = self._rng
        if group == b"stream" and name in _STREAM_IDS:
            return self._stream_id(name, keywords)
        if group == b"json" and name in ("path", "json", "json-string", "number"):
            return draw_path(rng) if name == "path" else draw_json(rng, name, self.element(width))
        if group == b"search" and name in _OF_INDEXES:
            return rng.choice(_OF_INDEXES[name].split())
        if name in ("min", "max"):
            return self._bound(name, keywords)
        if name in ("start", "stop") and (b"LEX" in keywords or b"BYSCORE" in keywords):
            return self._bound("min" if name == "start" else "max", keywords)
        if name.startswith("unix-"):
            at_ms = self.now_ms + rng.choice((-1_000, 1, 500, 3_000, 100_000))
            return b"%d" % (at_ms // 1_000 if name == "unix-seconds" else at_ms)
        if name == "serialized-value":
            payload = rng.choice(self._payloads)
            return corrupt_payload(payload, rng) if rng.random() < 0.6 else payload
        if name == "value" and group == b"bitmap":
            return rng.choice((b"0", b"1", b"1", b"200"))
        if name == "value" and group == b"string" and rng.random() < 0.2:
            return self.hyperloglog()
        if name in _FITTING:
            return rng.choice(_FITTING[name])
        return self.element(width) if name in _ELEMENTS or rng.random() < 0.3 else rng.choice(_SMALL.split())

    def hyperloglog(self) -> bytes:
        """Return a string in the HyperLogLog format, possibly corrupt."""
        return draw_hyperloglog(self._rng)

    def element(self, width: int = 1) -> bytes:
        """Return a random collection element for a call with `width` elements.

        Elements come from a small pool, so that calls often use the same ones. The pool grows with `width`.
        """
        rng = self._rng
        dice, number = rng.random(), rng.randrange(rng.choice((4, 8 * width)))
        if dice * width < 0.1 and self._large:
            return (b"m%d" % number).ljust(rng.choice(self._large), b".")
        return b"%d" % number if dice < 0.3 else b"m%d" % number

    def _bound(self, name: str, keywords: bytes) -> bytes:
        rng = self._rng
        if b"LEX" in keywords:
            return rng.choice((b"-" if name == "min" else b"+", rng.choice((b"[", b"(")) + self.element()))
        if b"SCORE" in keywords or b"COUNT" in keywords:
            widest = b"-inf" if name == "min" else b"+inf"
            return rng.choice((widest, rng.choice((b"", b"(")) + rng.choice(_SCORE.split())))
        return rng.choice(_INDEX.split())

    def _stream_id(self, name: str, keywords: bytes) -> bytes:
        rng = self._rng
        known = rng.choice(self.stream_ids)
        if name in ("start", "end"):
            return rng.choice((b"-" if name == "start" else b"+",) * 3 + (known, b"(" + known))
        if b"STREAMS" in keywords:
            return rng.choice((b">" if b"GROUP" in keywords else b"$",) * 3 + (known, b"0"))
        return rng.choice((known, known, b"0", b"%d-%d" % (self.now_ms, rng.randrange(3))))
