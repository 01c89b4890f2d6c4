"""Reply values: what a command answers, before RESP2 or RESP3 gives it a form.

Replies are kept as values because the two protocols write them differently (rule S4). Bytes, integers,
floats, booleans, None and lists stand for themselves; the types here are the rest.
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

import msgspec


class Publication:
    """Something that was published."""

    __slots__ = ("channel", "content", "receivers", "shard")

    def __init__(self, channel: bytes, content: bytes, shard: bool) -> None:
        self.channel = channel
        self.content = content
        self.shard = shard
        """Whether it is for subscribers of shard channels."""
        self.receivers = 0
        """How many clients of this node have got it."""


class Status(msgspec.Struct, frozen=True, gc=False):
    """A simple string, such as OK."""

    text: bytes
    """One line, without its end."""


class ErrorReply(msgspec.Struct, frozen=True, gc=False):
    """A deterministic error reply: the command changed nothing."""

    text: bytes
    """One line whose first word is the error's code, such as `ERR syntax error`."""


class NullArray(msgspec.Struct, frozen=True, gc=False):
    """The absent array. RESP2 tells it from the absent string, which is None; RESP3 does not."""


class PublishCount(msgspec.Struct, frozen=True):
    """How many clients have got a message: a number that only the node knows which answers."""

    message: Publication


class Push(msgspec.Struct, frozen=True):
    """Something that no command has asked for: a push in RESP3, an array in RESP2."""

    items: list[Reply]


class MultiReply(msgspec.Struct, frozen=True):
    """More than one reply to one command, as SUBSCRIBE gives them. Nothing of it is ever in the log."""

    replies: list[Reply]


class Blocked(msgspec.Struct, frozen=True):
    """A command that may wait has found nothing. No client gets this: the node runs the command again when a
    key has changed."""

    timeout_ms: int
    """How long it may wait; 0 for ever."""
    otherwise: Reply
    """Its answer when that time is over, or where nothing waits."""
    since: tuple[int, int]
    """Log index and position in the entry at which it has found nothing."""
    argv: list[bytes] | None = None
    """What to run the next time; None for the same."""


class MapReply(msgspec.Struct, frozen=True):
    """Keys with values, in the order in which they are sent. RESP2 writes a flat array."""

    pairs: list[tuple[Reply, Reply]]


class SetReply(msgspec.Struct, frozen=True):
    """Values among which none is there twice: a set in RESP3, a list in RESP2."""

    items: list[Reply]
    """In the order in which they are sent."""


class Pairs(msgspec.Struct, frozen=True):
    """Members with what belongs to each, in an order that counts. RESP2 writes a flat array, RESP3 one of
    pairs."""

    pairs: list[tuple[Reply, Reply]]


class KeyedReply(msgspec.Struct, frozen=True):
    """What belongs to keys. RESP2 writes an array of pairs, RESP3 a map."""

    pairs: list[tuple[Reply, Reply]]


class Verbatim(msgspec.Struct, frozen=True, gc=False):
    """Lines that people read: a verbatim string in RESP3, so that tools print it as it is."""

    text: bytes


Reply: TypeAlias = (
    bytes
    | int
    | float
    | bool
    | Status
    | Blocked
    | PublishCount
    | Push
    | MultiReply
    | ErrorReply
    | MapReply
    | SetReply
    | Pairs
    | KeyedReply
    | Verbatim
    | NullArray
    | list["Reply"]
    | None
)
"""Any reply. Never changed once it was handed out."""

OK: Final = Status(b"OK")
QUEUED: Final = Status(b"QUEUED")


# -------------------------------------------------------------- replies that are kept

_LIST, _STATUS, _REFUSAL, _NULL_ARRAY, _MAPPING, _DISTINCT, _PAIRS, _KEYED = range(8)


def encode_reply(reply: Reply) -> Any:
    """Return a reply as msgpack can write it: itself, or a list that begins with what it is.

    Nothing whose reply is kept answers with a `Verbatim`; it would come back as in RESP2.
    """
    match reply:
        case PublishCount():
            return 0  # the same on all nodes
        case Verbatim():
            return reply.text
        case SetReply():
            return [_DISTINCT, *map(encode_reply, reply.items)]
        case Status():
            return [_STATUS, reply.text]
        case ErrorReply():
            return [_REFUSAL, reply.text]
        case list():
            return [_LIST, *map(encode_reply, reply)]
        case NullArray():
            return [_NULL_ARRAY]
        case MapReply():
            return [_MAPPING, *(encode_reply(item) for pair in reply.pairs for item in pair)]
        case KeyedReply():
            return [_KEYED, *(encode_reply(item) for pair in reply.pairs for item in pair)]
        case Pairs():
            return [_PAIRS, *(encode_reply(item) for pair in reply.pairs for item in pair)]
        case _:
            return reply


def decode_reply(data: Any) -> Reply:
    """Return the reply of `encode_reply`. Raises ValueError, TypeError or IndexError for anything else."""
    if not isinstance(data, list):
        if data is None or isinstance(data, bytes | int | float):
            return data
        raise ValueError(f"{data!r} is no reply")
    match data[0]:
        case 0:
            return [decode_reply(item) for item in data[1:]]
        case 1:
            return Status(data[1])
        case 2:
            return ErrorReply(data[1])
        case 3:
            return NullArray()
        case 4 | 6 | 7:
            items = [decode_reply(item) for item in data[1:]]
            pairs = list(zip(items[::2], items[1::2], strict=True))
            if data[0] == _MAPPING:
                return MapReply(pairs)
            return Pairs(pairs) if data[0] == _PAIRS else KeyedReply(pairs)
        case 5:
            return SetReply([decode_reply(item) for item in data[1:]])
    raise ValueError(f"{data[0]!r} is no kind of reply")
