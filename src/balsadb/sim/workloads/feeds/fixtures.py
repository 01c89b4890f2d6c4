"""The keys, channels and scripts of the feeds workload."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.protocol.reply import KeyedReply, Pairs, Reply

DATABASE: Final = 3
OTHER_DATABASE: Final = 4
"""The database that SWAPDB occasionally swaps with DATABASE."""
CHANNEL: Final = b"news"
FAMILY: Final = (b"f:s1", b"f:s2", b"f:s3")
"""Keys that only SCRIPT writes, all to the same value, so that a partly applied script is detected."""
FOLLOWED: Final = (*FAMILY, b"f:a", b"f:b", b"f:c")
"""The keys whose contents the CHANGES clients track: all keys that begin with `f:`."""
LISTS: Final = (b"l1", b"l2")
SORTED_SET: Final = b"z"
STREAM: Final = b"x"
GROUP: Final = b"g"

SCRIPT: Final = b"""
for at, key in ipairs(KEYS) do
  if at == tonumber(ARGV[2]) then redis.call(ARGV[3], key) end
  redis.call('SET', key, ARGV[1])
  redis.call('PUBLISH', 'news', ARGV[1])
  redis.call('SET', 'f:c', math.random(1000000))
end
redis.call('RPUSH', 'l1', ARGV[1])
return 1
"""
"""Sets each key to ARGV[1], but aborts before key number ARGV[2] by calling the failing command ARGV[3]."""

_MARK: Final = b"el:"


def name_element(number: int) -> bytes:
    """Return the value `el:<number>`, which identifies one written element or published message."""
    return b"%b%d" % (_MARK, number)


def number_of(value: bytes) -> int:
    """Return the number of a value that `name_element` has made; 0 for any other."""
    return int(value[len(_MARK) :]) if value.startswith(_MARK) else 0


def elements_in(reply: Reply) -> Iterator[bytes]:
    """Yield the values in a reply that were made by `name_element`."""
    if isinstance(reply, bytes):
        if reply.startswith(_MARK):
            yield reply
    elif isinstance(reply, list | tuple):
        for item in reply:
            yield from elements_in(item)
    elif isinstance(reply, KeyedReply | Pairs):
        yield from elements_in(reply.pairs)  # type: ignore[arg-type]  # pairs are tuples
