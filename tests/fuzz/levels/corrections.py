"""The requests that succeed at an older feature level, and may get another reply at a newer one."""

from __future__ import annotations

from typing import NamedTuple

from balsadb.kv.protocol.features import NEWEST, TRANSPARENT


class Correction(NamedTuple):
    level: int
    """The level that has brought it."""
    words: tuple[bytes, ...]
    """A request is affected if it has all of these."""
    reason: str


CORRECTIONS = (
    Correction(NEWEST, (b"RAFT.DIGEST",), "the digest covers the level itself"),
    Correction(TRANSPARENT, (b"SCRIPT",), "a script can call it again; `redis.pcall` returned the refusal"),
    Correction(TRANSPARENT, (b"FUNCTION",), "a script can call it again; `redis.pcall` returned the refusal"),
)


def is_corrected(request: list[list[bytes]], older: int, newer: int) -> bool:
    words = {word.upper() for argv in request for word in argv if len(word) < 64}
    return any(older < one.level <= newer and words.issuperset(one.words) for one in CORRECTIONS)
