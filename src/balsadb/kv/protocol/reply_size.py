"""The size of a reply. All limits on replies measure it with the functions here."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, assert_never

from balsadb.protocol.reply import (
    Blocked,
    ByProtocol,
    ErrorReply,
    KeyedReply,
    MapReply,
    MultiReply,
    NullArray,
    Pairs,
    PublishCount,
    Push,
    Reply,
    SetReply,
    Status,
    Streamed,
    Verbatim,
)

ITEM_BYTES: Final = 16
"""Bytes charged for each element of a reply, excluding its string content."""
SLICE_ITEMS: Final = 1_024
"""A longer array or map is measured in slices of this many items, or estimated from a sample."""
_SAMPLED_ITEMS: Final = 64


def value_bytes(reply: Reply) -> int:
    """Return the total length of a reply's strings. All replicas must compute the same (rule S5)."""
    return _walk(reply, 0, None, None)


def reply_bytes(reply: Reply, pause: Callable[[], None] | None = None) -> int:
    """Return a reply's size with per-element overhead. All replicas must compute the same (rules S2, S5).

    `pause` is called between the slices of a long reply.
    """
    return _walk(reply, ITEM_BYTES, None, pause)


def held_bytes(reply: Reply, seen: set[int]) -> int:
    """Return the memory that a reply holds, counting shared strings once; an estimate for a long reply.

    `seen` has the `id()` of each string that was already counted, and is updated.
    """
    return _walk(reply, ITEM_BYTES, seen, None)


def _walk_long(
    items: list[Any], item_bytes: int, seen: set[int] | None, pause: Callable[[], None] | None
) -> int:
    """Return the size of the elements or pairs of a long reply."""
    are_pairs, size = type(items[0]) is tuple, 0
    if seen is not None:
        sample = items[:: len(items) // _SAMPLED_ITEMS]
        return (
            _walk(Pairs(sample) if are_pairs else sample, item_bytes, seen, None) * len(items) // len(sample)
        )
    for start in range(0, len(items), SLICE_ITEMS):
        some = items[start : start + SLICE_ITEMS]
        size += _walk(Pairs(some) if are_pairs else some, item_bytes, None, pause) - item_bytes
        if pause is not None:
            pause()
    return size


def _walk(reply: Reply, item_bytes: int, seen: set[int] | None, pause: Callable[[], None] | None) -> int:
    """Return the size of a reply's strings plus `item_bytes` per element. If `item_bytes` is 0, status, error
    and verbatim texts are not counted."""
    if isinstance(reply, bytes):
        if seen is not None:
            if id(reply) in seen:
                return item_bytes
            seen.add(id(reply))
        return item_bytes + len(reply)
    if reply is None or isinstance(reply, (int, float)):
        return item_bytes
    size = item_bytes
    if isinstance(reply, list):
        if len(reply) > SLICE_ITEMS:
            return size + _walk_long(reply, item_bytes, seen, pause)
        for item in reply:
            size += (
                item_bytes + len(item)
                if seen is None and type(item) is bytes
                else _walk(item, item_bytes, seen, pause)
            )
    elif isinstance(reply, (Status, ErrorReply, Verbatim)):
        return _walk(reply.text, item_bytes, seen, pause) if item_bytes else 0
    elif isinstance(reply, (MapReply, Pairs, KeyedReply)):
        if len(reply.pairs) > SLICE_ITEMS:
            return size + _walk_long(reply.pairs, item_bytes, seen, pause)
        for key, value in reply.pairs:
            size += _walk(key, item_bytes, seen, pause) + _walk(value, item_bytes, seen, pause)
    elif isinstance(reply, (SetReply, Push)):
        return _walk(reply.items, item_bytes, seen, pause)
    elif isinstance(reply, ByProtocol):
        return _walk(reply.resp3, item_bytes, seen, pause)  # both shapes share their strings
    elif isinstance(reply, MultiReply):
        return _walk(reply.replies, item_bytes, seen, pause)
    elif isinstance(reply, PublishCount):
        # A PUBLISH reply is only a number, but keeps the published message in memory while the reply waits.
        if seen is not None:
            size += _walk([reply.message.channel, reply.message.content], 0, seen, None)
    elif isinstance(reply, Streamed):
        return reply.stored_bytes + _walk(reply.chunk, item_bytes, seen, pause)
    elif not isinstance(reply, (NullArray, Blocked)):  # these reply types add no bytes
        assert_never(reply)
    return size
