"""The requests that succeed at an older feature level, and may get another reply at a newer one."""

from __future__ import annotations

from itertools import product
from typing import NamedTuple

from balsadb.kv.protocol.features import NEWEST


class Correction(NamedTuple):
    level: int
    """The level that has brought it."""
    words: tuple[bytes, ...]
    """A request is affected if it has all of these."""
    reason: str
    old_text: bytes = b""
    """A request is affected only if the older level's reply contains this."""


_REWORDED = "the error has Redis Stack's text, which `redis.pcall` returns"
_SCRIPTS = b"EVAL", b"EVALSHA", b"EVAL_RO", b"EVALSHA_RO", b"FCALL", b"FCALL_RO"
_DRAWS = b"SRANDMEMBER", b"HRANDFIELD", b"ZRANDMEMBER", b"SPOP", b"RANDOMKEY"
CORRECTIONS = (
    Correction(NEWEST, (b"RAFT.DIGEST",), "the digest covers the level itself"),
    Correction(NEWEST, (b"RAFT.DIGESTAT",), "the digest covers the level itself"),
    Correction(NEWEST, (b"SESSION", b"INFO"), "`kept-bytes` counts the texts of errors, which may differ"),
    Correction(5, (b"SCRIPT",), "a script can call it again; `redis.pcall` returned the refusal"),
    Correction(5, (b"FUNCTION",), "a script can call it again; `redis.pcall` returned the refusal"),
    Correction(6, (b"FT.CREATE",), _REWORDED, b"ERR Index already exists"),
    Correction(6, (b"FT.DROPINDEX",), _REWORDED, b"ERR Unknown index name"),
    Correction(6, (b"FT.ALIASADD",), _REWORDED, b"ERR Alias already exists"),
    Correction(6, (b"FT.ALIASDEL",), _REWORDED, b"ERR Alias does not exist"),
    Correction(6, (b"FT.INFO",), "it has more fields; kv/search/test_libraries.py compares the old ones"),
    Correction(8, (b"RAFT.VERSIONS",), "a version tells of removals, flushes and swaps"),
    *(
        Correction(7, words, "a script's second draw no longer repeats its first")
        for words in product(_SCRIPTS, _DRAWS)
    ),
    Correction(8, (b"OBJECT", b"IDLETIME"), "it fails instead of returning a false 0"),
    Correction(8, (b"OBJECT", b"FREQ"), "it fails instead of returning a false 0"),
)


def is_corrected(request: list[list[bytes]], old_reply: bytes, older: int, newer: int) -> bool:
    words = {word.upper() for argv in request for word in argv if len(word) < 64}
    return any(
        older < one.level <= newer and words.issuperset(one.words) and one.old_text in old_reply
        for one in CORRECTIONS
    )
