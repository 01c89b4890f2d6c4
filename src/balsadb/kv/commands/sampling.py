"""Random sampling for HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from balsadb.kv.commands.arguments import take_negatable
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.rng import Rng
from balsadb.kv.store.pages import weight
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ErrorReply

_COUNT_MAX: Final = 2**62 - 1
_AT_ONCE_MAX: Final = 4_096
"""The largest sample without replacement that is drawn in one piece, from feature level 4 on. A larger one is
split into buckets of about this size."""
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
        space.meter.add(1)
    return found


def _places(space: Keyspace, size: int, count: int | None) -> Iterable[int]:
    if not size or count == 0:
        return []
    chance = space.rng()
    if count is None:
        return [chance.below(size)]
    if min(abs(count), size if count > 0 else abs(count)) > space.limits.items:
        raise CommandFailed(
            ErrorReply(b"ERR no more than %d elements are drawn at a time" % space.limits.items)
        )
    if count < 0:
        return _repeating(chance, size, -count)
    if count >= size:
        return range(size)
    if count <= _AT_ONCE_MAX or not space.features.bulk_changes:
        return chance.some(size, count)
    return _many(space.meter, chance, size, count)


def _repeating(chance: Rng, size: int, count: int) -> Iterator[int]:
    for _ in range(count):
        yield chance.below(size)


def _many(meter: WorkMeter, chance: Rng, size: int, count: int) -> Iterator[int]:
    """Yield `count` distinct random numbers below `size` in ascending order, with no large set or sort."""
    # If `count` is more than half of `size`, draw the numbers to leave out instead. That keeps the chance of
    # drawing a duplicate below one half.
    inverted = count > size // 2
    missing = size - count if inverted else count
    width = _AT_ONCE_MAX * size // count
    buckets: list[set[int]] = [set() for _ in range(0, size, width)]
    while missing:
        place = chance.below(size)
        bucket = buckets[place // width]
        missing -= place not in bucket
        bucket.add(place)
        meter.add(1)
    for start in range(0, size, width):
        bucket = buckets[start // width]
        if inverted:
            yield from [place for place in range(start, min(start + width, size)) if place not in bucket]
        else:
            yield from sorted(bucket)
        bucket.clear()
