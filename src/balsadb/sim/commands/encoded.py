"""Generates valid and corrupt strings in the formats that commands parse: HyperLogLogs and DUMP payloads."""

from __future__ import annotations

import random
from functools import cache
from typing import Final

from balsadb.kv.rdb.content import Content, Elements, Fields, Scores
from balsadb.kv.rdb.dumping import VERSION_WITH_DEADLINES, dump
from balsadb.kv.rdb.payload import seal, unseal
from balsadb.kv.store.pages import LIST, SET
from balsadb.kv.types.hyperloglog import REGISTERS

_EDGE_BYTES: Final = b"\x00\x01\x3f\x40\x7f\x80\x81\xc0\xc3\xf0\xfe\xff"


def corrupt(data: bytes, rng: random.Random) -> bytes:
    """Return a copy of `data` with a few random bytes changed, added or removed."""
    changed = bytearray(data)
    for _ in range(rng.choice((1, 1, 2, 4))):
        at = rng.randrange(min(len(changed), rng.choice((20, len(changed)))) + 1)
        byte = bytes([rng.choice((rng.choice(_EDGE_BYTES), rng.randrange(256)))])
        length = rng.choice((1, 1, 1, 8))
        match rng.randrange(6):
            case 0:
                changed[at:at] = byte * length
            case 1:
                del changed[at : at + rng.choice((length, len(changed)))]
            case _:
                changed[at : at + length] = byte * len(changed[at : at + length])
    return bytes(changed)


def draw_hyperloglog(rng: random.Random) -> bytes:
    """Return a dense or sparse HyperLogLog string with an arbitrary cached count; some are corrupt."""
    count = rng.choice((bytes(7) + b"\x80", rng.randbytes(8)))
    if rng.random() < 0.5:
        rank = rng.choice((0, 1, 50, 51, 52, 63, rng.randrange(64)))
        four = (rank * 0o1010101).to_bytes(3, "little") if rng.random() < 0.8 else rng.randbytes(3)
        value = b"HYLL\x00\x00\x00\x00" + count + four * (REGISTERS // 4)
    else:
        runs = bytes([rng.randrange(0x80, 0x100) for _ in range(rng.choice((0, 3, 200)))])
        zeros = REGISTERS - sum(1 + run % 4 for run in runs)
        value = b"HYLL\x01\x00\x00\x00" + count + runs + (0x4000 + zeros - 1).to_bytes(2, "big")
    return corrupt(value, rng) if rng.random() < 0.3 else value


def corrupt_payload(payload: bytes, rng: random.Random) -> bytes:
    """Return a corrupted DUMP payload with a valid checksum."""
    return seal(corrupt(unseal(payload), rng), VERSION_WITH_DEADLINES)


@cache
def first_payloads() -> tuple[bytes, ...]:
    """Return the initial pool of DUMP payloads. Replies to DUMP add more during a run."""
    names = [b"m%d" % number for number in range(5)]
    contents: list[Content] = [
        b"12",
        Elements(LIST, names),
        Elements(SET, names),
        Scores([(name, 1.5) for name in dict.fromkeys(names)]),
        Fields([(name, b"v") for name in dict.fromkeys(names)], {names[0]: 2**41}),
    ]
    return tuple(dump(content) for content in contents)
