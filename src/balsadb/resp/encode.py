"""Encodes reply values as RESP2 or RESP3."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from balsadb.protocol.reply import (
    OK,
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
from balsadb.util.doubles import shortest

PIECE_BYTES: Final = 128 * 1024
"""A reply longer than this is encoded piece by piece, as the client reads it."""
_PIECE_ITEMS: Final = 512
_ITEM_BYTES: Final = 32
"""Bytes added to each element's size when a long reply is split into pieces. This bounds the number of
elements in a piece, and so the time to encode it."""
_UNLIMITED: Final = 2**60
_OK: Final = OK  # a local alias saves a lookup per use, even under mypyc
_LINE_ENDS: Final = bytes.maketrans(b"\r\n", b"  ")
"""Replaces CR and LF with spaces, as Redis does, so that a message can't end its line and forge a reply."""
_KEPT: Final = 1_024
"""Bulk headers and integer replies for numbers below this are precomputed, because formatting the number is
the most expensive part of encoding."""
_HEADS: Final = [b"$%d\r\n" % size for size in range(_KEPT)]
_INTEGERS: Final = [b":%d\r\n" % number for number in range(_KEPT)]


def _head(size: int) -> bytes:
    return _HEADS[size] if size < _KEPT else b"$%d\r\n" % size


def encode_reply(reply: Reply, resp3: bool) -> bytes:
    """Encode one reply, as RESP3 if `resp3` is true and as RESP2 otherwise."""
    short = encode_short(reply, resp3)
    if short is not None:
        return short
    parts: list[bytes] = []
    _encode(reply, resp3, parts, _UNLIMITED)
    return b"".join(parts)


def encode_short(reply: Reply, resp3: bool) -> bytes | None:
    """Like `encode_reply`, but return None for a reply above about `PIECE_BYTES`, in bounded time."""
    if type(reply) is bytes:
        return b"$%d\r\n%b\r\n" % (len(reply), reply) if len(reply) <= PIECE_BYTES else None
    if reply is _OK:
        return b"+OK\r\n"
    if type(reply) is int:
        return _INTEGERS[reply] if 0 <= reply < _KEPT else b":%d\r\n" % reply
    if reply is None:
        return b"_\r\n" if resp3 else b"$-1\r\n"
    parts: list[bytes] = []
    return b"".join(parts) if _encode(reply, resp3, parts, PIECE_BYTES) >= 0 else None


def encode_pieces(reply: Reply, resp3: bool) -> Iterator[bytes]:
    """Encode a reply of any size lazily, in pieces of at most about `PIECE_BYTES`."""
    if isinstance(reply, Streamed):
        yield _header(reply.shape, reply.count, resp3)
        for chunk in reply.chunks:
            reply.chunk = chunk
            yield from _item_pieces(chunk, resp3)
    elif isinstance(reply, bytes):
        yield _head(len(reply))
        for start in range(0, len(reply), PIECE_BYTES):
            yield reply[start : start + PIECE_BYTES]
        yield b"\r\n"
    elif isinstance(reply, (list, SetReply, Push, MultiReply, MapReply, Pairs, KeyedReply)):
        yield _header(reply, len(_items(reply)), resp3)
        yield from _item_pieces(reply, resp3)
    elif isinstance(reply, ByProtocol):
        yield from encode_pieces(reply.resp3 if resp3 else reply.resp2, resp3)
    else:
        yield encode_reply(reply, resp3)


def _item_pieces(reply: Reply, resp3: bool) -> Iterator[bytes]:
    """Encode an aggregate's elements or pairs, without its header."""
    items, lead = _items(reply), _pair_header(reply, resp3)
    for start in range(0, len(items), _PIECE_ITEMS):
        some = items[start : start + _PIECE_ITEMS]
        parts: list[bytes] = []
        if _encode_items(some, lead, resp3, parts, PIECE_BYTES) >= 0:
            yield b"".join(parts)
            continue
        for item in some:
            yield lead or b""
            for value in [item] if lead is None else item:
                short = encode_short(value, resp3)
                if short is None:
                    yield from encode_pieces(value, resp3)
                else:
                    yield short


def _items(reply: Reply) -> list[Any]:
    """Return an aggregate's elements or pairs."""
    if isinstance(reply, (MapReply, Pairs, KeyedReply)):
        return reply.pairs
    if isinstance(reply, (SetReply, Push)):
        return reply.items
    if isinstance(reply, MultiReply):
        return reply.replies
    assert isinstance(reply, list)
    return reply


def _header(reply: Reply, count: int, resp3: bool) -> bytes:
    """Return the RESP header, such as `*3`, for an aggregate `reply` that has `count` elements or pairs."""
    if isinstance(reply, MultiReply):
        return b""
    if not resp3:
        return b"*%d\r\n" % (2 * count if isinstance(reply, (MapReply, Pairs)) else count)
    if isinstance(reply, (MapReply, KeyedReply)):
        return b"%%%d\r\n" % count
    return b"%b%d\r\n" % (
        b"~" if isinstance(reply, SetReply) else b">" if isinstance(reply, Push) else b"*",
        count,
    )


def _pair_header(reply: Reply, resp3: bool) -> bytes | None:
    """Return what precedes each pair of an aggregate; None if it has elements instead of pairs."""
    if isinstance(reply, Pairs):
        return b"*2\r\n" if resp3 else b""
    if isinstance(reply, KeyedReply):
        return b"" if resp3 else b"*2\r\n"
    return b"" if isinstance(reply, MapReply) else None


def _encode_items(items: list[Any], lead: bytes | None, resp3: bool, parts: list[bytes], room: int) -> int:
    """Append the encoding of an aggregate's items to `parts`; return `room` minus their approximate size.

    If `lead` is None the items are single elements. Otherwise they are pairs, each preceded by `lead`.
    """
    room -= _ITEM_BYTES * len(items)
    if room < 0:
        return room
    for item in items:
        if lead is not None:
            parts.append(lead)
            room = _encode(item[1], resp3, parts, _encode(item[0], resp3, parts, room))
        elif type(item) is bytes:  # inline the common case, a bulk string
            room -= len(item)
            parts.append(_head(len(item)))
            parts.append(item)
            parts.append(b"\r\n")
        else:
            room = _encode(item, resp3, parts, room)
    return room


def _encode(reply: Reply, resp3: bool, parts: list[bytes], room: int) -> int:
    """Append the encoding of any reply. Types that RESP2 lacks are downgraded as in Redis.

    Returns `room` minus the reply's approximate size. If that is negative, `parts` is incomplete.
    """
    match reply:
        case bytes():
            room -= len(reply)
            if room >= 0:
                parts.append(b"$%d\r\n%b\r\n" % (len(reply), reply))
        case list():
            parts.append(b"*%d\r\n" % len(reply))
            return _encode_items(reply, None, resp3, parts, room)
        case None:
            parts.append(b"_\r\n" if resp3 else b"$-1\r\n")
        case bool():
            parts.append((b"#t\r\n" if reply else b"#f\r\n") if resp3 else b":%d\r\n" % reply)
        case int():
            parts.append(b":%d\r\n" % reply)
        case float():
            text = shortest(reply)
            parts.append(b",%b\r\n" % text if resp3 else b"$%d\r\n%b\r\n" % (len(text), text))
        case Status():
            parts.append(b"+%b\r\n" % reply.text.translate(_LINE_ENDS))
        case ErrorReply():
            parts.append(b"-%b\r\n" % reply.text.translate(_LINE_ENDS))
        case MapReply() | Pairs() | KeyedReply() | SetReply() | Push() | MultiReply():
            items = _items(reply)
            parts.append(_header(reply, len(items), resp3))
            return _encode_items(items, _pair_header(reply, resp3), resp3, parts, room)
        case Streamed():
            if room <= PIECE_BYTES:
                return -1
            parts += encode_pieces(reply, resp3)
        case PublishCount():
            parts.append(b":%d\r\n" % reply.message.receivers)
        case Verbatim():
            head = b"=%d\r\ntxt:" % (len(reply.text) + 4) if resp3 else b"$%d\r\n" % len(reply.text)
            parts.append(b"%b%b\r\n" % (head, reply.text))
        case ByProtocol():
            return _encode(reply.resp3 if resp3 else reply.resp2, resp3, parts, room)
        case NullArray():
            parts.append(b"_\r\n" if resp3 else b"*-1\r\n")
    return room
