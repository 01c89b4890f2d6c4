"""The commands that return the elements of a blocking pop, when its client will not read them."""

from __future__ import annotations

from typing import Any, Final

from balsadb.client.failover.routes import name_of
from balsadb.resp.frames import decode_frame

POPS: Final = frozenset([b"BLPOP", b"BRPOP", b"BLMPOP", b"BZPOPMIN", b"BZPOPMAX", b"BZMPOP"])
"""The blocking commands whose reply has the only copy of an element."""


def put_back(argv: list[bytes], reply: bytes) -> list[bytes]:
    """Return the command that undoes a pop with this reply. A member that was added again keeps its score."""
    name = name_of(argv[0])
    popped: Any = decode_frame(reply)
    key: bytes = popped[0]
    if name == b"BLMPOP":
        is_left = name_of(argv[3 + int(argv[2])]) == b"LEFT"
        return [b"LPUSH" if is_left else b"RPUSH", key, *popped[1][::-1]]
    if name in (b"BLPOP", b"BRPOP"):
        return [b"LPUSH" if name == b"BLPOP" else b"RPUSH", key, popped[1]]
    words = [b"ZADD", key, b"NX"]
    for member, score in popped[1] if name == b"BZMPOP" else [popped[1:]]:
        words += [score if isinstance(score, bytes) else repr(score).encode(), member]
    return words
