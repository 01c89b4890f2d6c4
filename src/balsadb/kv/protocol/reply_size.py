"""How large a reply is. Every bound on replies has its figure from the one walk here."""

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
    Verbatim,
)

ITEM_BYTES: Final = 16
"""What each part of a reply counts for besides the bytes of its string."""


def value_bytes(reply: Reply) -> int:
    """Return how many bytes the values in a reply have. All replicas must agree on it (rule S5)."""
    return _walk(reply, 0, None)


def reply_bytes(reply: Reply) -> int:
    """Return what a reply counts for with all its parts. All replicas must agree on it (rules S2, S5)."""
    return _walk(reply, ITEM_BYTES, None)


def held_bytes(reply: Reply, seen: set[int]) -> int:
    """Return what a reply keeps in this node's memory beside the strings whose ids are `seen`, and add its
    own to those."""
    return _walk(reply, ITEM_BYTES, seen)


def _walk(reply: Reply, item_bytes: int, seen: set[int] | None) -> int:
    """Return the bytes of a reply's strings, and `item_bytes` for each part. Without that only values count,
    and no texts."""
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
        if seen is not None:  # a client gets a number, but until then the message stays
            size += _walk([reply.message.channel, reply.message.content], 0, seen)
    elif not isinstance(reply, (NullArray, Blocked)):  # nothing keeps the latter as a reply
        assert_never(reply)
    return size
