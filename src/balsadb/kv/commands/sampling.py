"""Random sampling for HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from balsadb.kv.commands.arguments import take_negatable
from balsadb.kv.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import weight

_COUNT_MAX: Final = 2**62 - 1
_OUT_OF_RANGE: Final = ErrorReply(b"ERR value is out of range")


def take_drawing(argv: list[bytes], option: bytes) -> tuple[int | None, bool]:
    """Parse `[count [option]]`; return the count (None if absent), and whether the option is given."""
    if len(argv) == 2:
        return None, False
    count = take_negatable(argv[2])
    if len(argv) > 4 or (len(argv) == 4 and argv[3].upper() != option):
        raise CommandFailed(SYNTAX_ERROR)
    if len(argv) == 4 and not -_COUNT_MAX <= count <= _COUNT_MAX:
        raise CommandFailed(_OUT_OF_RANGE)
    return count, len(argv) == 4


def draw(
    space: Keyspace, item_at: Callable[[int], tuple[bytes, Any]], size: int, count: int | None
) -> list[tuple[bytes, Any]]:
    """Sample from `size` items: without replacement, or with replacement if `count` is negative."""
    found: list[tuple[bytes, Any]] = []
    total = 0
    for place in _places(space, size, count):
        found.append(item_at(place))
        total += len(found[-1][0]) + weight(found[-1][1])
        space.check_reply(total)
    return found


def _places(space: Keyspace, size: int, count: int | None) -> list[int]:
    if not size or count == 0:
        return []
    chance = space.rng()
    if count is None:
        return [chance.below(size)]
    if min(abs(count), size if count > 0 else abs(count)) > space.limits.items:
        raise CommandFailed(
            ErrorReply(b"ERR no more than %d elements are drawn at a time" % space.limits.items)
        )
    if count > 0:
        return chance.some(size, count)
    return [chance.below(size) for _ in range(-count)]
