"""Reply values: the results of commands, before they are encoded as RESP2 or RESP3.

Replies are kept unencoded, because the two protocols encode them differently and replicated state must not
depend on a client's protocol (rule S4). Bytes, integers, floats, booleans, None and lists represent
themselves; this module defines the other types.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec


class Publication:
    """A pub/sub message."""

    __slots__ = ("channel", "content", "database", "index", "is_counted", "receivers", "shard", "time_ms")

    def __init__(self, channel: bytes, content: bytes, shard: bool, database: int = 0) -> None:
        self.database = database
        """The database of the publisher, or of a notification's key."""
        self.channel = channel
        self.content = content
        self.shard = shard
        """Whether the message is for a shard channel."""
        self.index = 0
        self.time_ms = 0
        """The index and log time of the entry that published the message; 0 for one of the node itself."""
        self.receivers = 0
        """Number of clients that receive the message, as far as this node knows."""
        self.is_counted = False
        """True if a reply tells `receivers`, so that the subscribers of other nodes must be added."""


class Status(msgspec.Struct, frozen=True, gc=False):
    """A simple string, such as OK."""

    text: bytes
    """One line, without the line ending."""


class ErrorReply(msgspec.Struct, frozen=True, gc=False):
    """An error: a command's reply, or the node's statement about an attempt to run it."""

    text: bytes
    """One line whose first word is the error's code, such as `ERR syntax error`. A script can choose it."""
    by_node: bool = False
    """True if this is no command's reply, but says what became of the attempt. Only such an error may make a
    node or a client retry, refuse or give up anything (rule S11)."""


class NullArray(msgspec.Struct, frozen=True, gc=False):
    """The null array. RESP2 distinguishes it from the null string, which is None; RESP3 does not."""


class PublishCount(msgspec.Struct, frozen=True):
    """The reply to PUBLISH: the number of receivers, which only the replying node knows."""

    message: Publication


class Push(msgspec.Struct, frozen=True):
    """An out-of-band message: a push in RESP3, an array in RESP2."""

    items: list[Reply]


class MultiReply(msgspec.Struct, frozen=True):
    """Several replies to one command, as for SUBSCRIBE. Never the result of a logged command."""

    replies: list[Reply]


class Blocked(msgspec.Struct, frozen=True):
    """A handler's result when a blocking command found no data. It is never sent to a client: the node runs
    the command again when one of the command's keys changes."""

    timeout_ms: int
    """How long the command may block; 0 means forever."""
    otherwise: Reply
    """The reply on timeout, or inside a transaction or script, where commands don't block."""
    since: tuple[int, int]
    """When the command found no data: the log index, and the position within that entry."""
    argv: list[bytes] | None = None
    """Replacements for the command's trailing arguments when it is retried, such as a concrete id for XREAD's
    `$`; None to retry it unchanged."""
    retry_ms: int = 0
    """After this long the command may find data even if no key changes, as XREADGROUP CLAIM does; 0 if it
    can't."""


class MapReply(msgspec.Struct, frozen=True):
    """A map reply: keys with values, in the order in which they are sent. RESP2 writes a flat array."""

    pairs: list[tuple[Reply, Reply]]


class SetReply(msgspec.Struct, frozen=True):
    """Distinct values: a set in RESP3, an array in RESP2."""

    items: list[Reply]
    """The values, in the order in which they are sent."""


class Pairs(msgspec.Struct, frozen=True):
    """Ordered pairs, such as members with scores. RESP2 writes a flat array, RESP3 an array of pairs."""

    pairs: list[tuple[Reply, Reply]]


class KeyedReply(msgspec.Struct, frozen=True):
    """Results by key, as for XREAD. RESP2 writes an array of pairs, RESP3 a map."""

    pairs: list[tuple[Reply, Reply]]


class ByProtocol(msgspec.Struct, frozen=True):
    """A reply whose shapes in RESP2 and RESP3 have no other relation. A script gets that of RESP2."""

    resp2: Reply
    resp3: Reply


class Verbatim(msgspec.Struct, frozen=True, gc=False):
    """Human-readable text: a verbatim string in RESP3, so that tools print it unescaped."""

    text: bytes


class Streamed(msgspec.Struct):
    """A long aggregate that is made while it is being sent (rule R6). Never stored, nor given to a script."""

    shape: list[Reply] | SetReply | MapReply | Pairs
    """An empty reply of the type that the whole reply has."""
    count: int
    """Number of elements or pairs in all chunks together."""
    chunks: Iterator[Reply]
    """Consecutive pieces of the reply, each of the same type as `shape`. Producing one is quick and counts no
    units of work. A piece is empty if it covers only expired hash fields."""
    stored_bytes: int = 0
    """The memory that `chunks` holds from the start, if it does not read them from the read view."""
    chunk: Reply = None
    """The piece that is being sent."""


type Reply = (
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
    | ByProtocol
    | Verbatim
    | Streamed
    | NullArray
    | list["Reply"]
    | None
)
"""Any reply. It must not be modified once it has been returned."""

OK: Final = Status(b"OK")
QUEUED: Final = Status(b"QUEUED")


# -------------------------------------------------------------- replies that are kept

_LIST, _STATUS, _REFUSAL, _NULL_ARRAY, _MAPPING, _DISTINCT, _PAIRS, _KEYED, _BY_PROTOCOL = range(9)


def encode_reply(reply: Reply) -> Any:
    """Convert a reply to the form in which a session stores it as msgpack.

    A scalar stays as it is, and anything else becomes a list that starts with a type tag. A `Verbatim` would
    be decoded as a plain string, but no command whose reply is stored returns one.
    """
    match reply:
        case PublishCount():
            return 0  # PUBLISH's receiver count differs between nodes, so all of them store 0
        case Verbatim():
            return reply.text
        case SetReply():
            return [_DISTINCT, *map(encode_reply, reply.items)]
        case Status():
            return [_STATUS, reply.text]
        case ErrorReply():
            return [_REFUSAL, reply.text]
        case list():
            return [_LIST, *[item if type(item) is bytes else encode_reply(item) for item in reply]]
        case NullArray():
            return [_NULL_ARRAY]
        case MapReply():
            return [_MAPPING, *(encode_reply(item) for pair in reply.pairs for item in pair)]
        case KeyedReply():
            return [_KEYED, *(encode_reply(item) for pair in reply.pairs for item in pair)]
        case Pairs():
            return [_PAIRS, *(encode_reply(item) for pair in reply.pairs for item in pair)]
        case ByProtocol():
            return [_BY_PROTOCOL, encode_reply(reply.resp2), encode_reply(reply.resp3)]
        case _:
            return reply


def decode_reply(data: Any) -> Reply:
    """Undo `encode_reply`. Raises ValueError, TypeError or IndexError for invalid data."""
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
        case 8:
            return ByProtocol(decode_reply(data[1]), decode_reply(data[2]))
    raise ValueError(f"{data[0]!r} is no kind of reply")
