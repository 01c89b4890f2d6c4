"""The size of a reply. All limits on replies measure it with the functions here."""

from __future__ import annotations

from typing import Final, assert_never

from balsadb.kv.protocol.reply import (
    Blocked,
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


def value_bytes(reply: Reply) -> int:
    """Return the total length of a reply's strings. All replicas must compute the same (rule S5)."""
    return _walk(reply, 0, None)


def reply_bytes(reply: Reply) -> int:
    """Return a reply's size with per-element overhead. All replicas must compute the same (rules S2, S5)."""
    return _walk(reply, ITEM_BYTES, None)


def held_bytes(reply: Reply, seen: set[int]) -> int:
    """Return the memory that a reply holds, counting shared strings once.

    `seen` has the `id()` of each string that was already counted, and is updated.
    """
    return _walk(reply, ITEM_BYTES, seen)


def _walk(reply: Reply, item_bytes: int, seen: set[int] | None) -> int:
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
        for item in reply:
            size += (
                item_bytes + len(item)
                if seen is None and type(item) is bytes
                else _walk(item, item_bytes, seen)
            )
    elif isinstance(reply, (Status, ErrorReply, Verbatim)):
        return _walk(reply.text, item_bytes, seen) if item_bytes else 0
    elif isinstance(reply, (MapReply, Pairs, KeyedReply)):
        for key, value in reply.pairs:
            size += _walk(key, item_bytes, seen) + _walk(value, item_bytes, seen)
    elif isinstance(reply, (SetReply, Push)):
        return _walk(reply.items, item_bytes, seen)
    elif isinstance(reply, MultiReply):
        return _walk(reply.replies, item_bytes, seen)
    elif isinstance(reply, PublishCount):
        # The reply is only a number, but it keeps the message in memory until it is sent.
        if seen is not None:
            size += _walk([reply.message.channel, reply.message.content], 0, seen)
    elif not isinstance(reply, (NullArray, Blocked, Streamed)):  # these hold no content
        assert_never(reply)
    return size
