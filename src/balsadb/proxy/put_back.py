"""The commands that return the elements of a blocking pop, when its client will not read them."""

from __future__ import annotations

from typing import Any, Final

from balsadb.client.failover.routes import name_of
from balsadb.client.protocol.error_classes import is_of_no_room, is_of_permissions
from balsadb.resp.frames import decode_frame

POPS: Final = frozenset([b"BLPOP", b"BRPOP", b"BLMPOP", b"BZPOPMIN", b"BZPOPMAX", b"BZMPOP"])
"""The blocking commands whose reply has the only copy of an element."""

_OTHER_END: Final = {b"LPUSH": b"RPUSH", b"RPUSH": b"LPUSH"}
_DESPITE_LIMITS: Final = b"""#!lua flags=allow-oom
if ARGV[1] == 'ZADD' then
  for i = 3, #ARGV, 2 do redis.call('ZADD', KEYS[1], 'NX', ARGV[i], ARGV[i + 1]) end
else
  for i = 2, #ARGV do redis.call(ARGV[1], KEYS[1], ARGV[i]) end
end"""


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


def next_attempt(attempts: list[list[bytes]], refusal: bytes) -> list[bytes] | None:
    """Return what to try after the last of these attempts to put elements back was refused, if anything."""
    words = attempts[-1]
    if is_of_no_room(refusal) and words[0] != b"EVAL":
        return [b"EVAL", _DESPITE_LIMITS, b"1", words[1], words[0], *words[2:]]
    if is_of_permissions(refusal) and len(attempts) == 1 and words[0] in _OTHER_END:
        return [_OTHER_END[words[0]], words[1], *words[2:][::-1]]  # where the user's own pushes go
    return None
