"""Encodes reply values as RESP2 or RESP3."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.reply import (
    OK,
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
from balsadb.util.doubles import shortest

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
    if type(reply) is bytes:
        return b"$%d\r\n%b\r\n" % (len(reply), reply)
    if reply is _OK:
        return b"+OK\r\n"
    if type(reply) is int:
        return _INTEGERS[reply] if 0 <= reply < _KEPT else b":%d\r\n" % reply
    if reply is None:
        return b"_\r\n" if resp3 else b"$-1\r\n"
    parts: list[bytes] = []
    _encode(reply, resp3, parts)
    return b"".join(parts)


def _encode(reply: Reply, resp3: bool, parts: list[bytes]) -> None:
    """Append the encoding of any reply. Types that RESP2 lacks are downgraded as in Redis."""
    match reply:
        case bytes():
            parts.append(b"$%d\r\n%b\r\n" % (len(reply), reply))
        case list():
            parts.append(b"*%d\r\n" % len(reply))
            for item in reply:
                if type(item) is bytes:  # inline the common case, a bulk string
                    parts.append(_head(len(item)))
                    parts.append(item)
                    parts.append(b"\r\n")
                else:
                    _encode(item, resp3, parts)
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
        case MapReply():
            parts.append(b"%%%d\r\n" % len(reply.pairs) if resp3 else b"*%d\r\n" % (2 * len(reply.pairs)))
            for key, value in reply.pairs:
                _encode(key, resp3, parts)
                _encode(value, resp3, parts)
        case Pairs():
            parts.append(b"*%d\r\n" % (len(reply.pairs) if resp3 else 2 * len(reply.pairs)))
            for key, value in reply.pairs:
                if resp3:
                    parts.append(b"*2\r\n")
                _encode(key, resp3, parts)
                _encode(value, resp3, parts)
        case KeyedReply():
            parts.append(b"%b%d\r\n" % (b"%" if resp3 else b"*", len(reply.pairs)))
            for key, value in reply.pairs:
                if not resp3:
                    parts.append(b"*2\r\n")
                _encode(key, resp3, parts)
                _encode(value, resp3, parts)
        case PublishCount():
            parts.append(b":%d\r\n" % reply.message.receivers)
        case Push():
            parts.append(b"%b%d\r\n" % (b">" if resp3 else b"*", len(reply.items)))
            for item in reply.items:
                _encode(item, resp3, parts)
        case MultiReply():
            for one in reply.replies:
                _encode(one, resp3, parts)
        case SetReply():
            parts.append(b"~%d\r\n" % len(reply.items) if resp3 else b"*%d\r\n" % len(reply.items))
            for item in reply.items:
                _encode(item, resp3, parts)
        case Verbatim():
            head = b"=%d\r\ntxt:" % (len(reply.text) + 4) if resp3 else b"$%d\r\n" % len(reply.text)
            parts.append(b"%b%b\r\n" % (head, reply.text))
        case NullArray():
            parts.append(b"_\r\n" if resp3 else b"*-1\r\n")
