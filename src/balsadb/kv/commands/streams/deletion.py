"""XDELEX and XACKDEL, which delete stream entries with regard to the consumer groups."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.streams.entries import find, own, take_ids
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.types.long_lists import derive, release, total_length
from balsadb.kv.types.stream_references import KEEPREF, POLICIES, let_go
from balsadb.kv.types.streams import Stream
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.reply import ErrorReply, Reply

_stream = Family("stream", level=4)

_BAD_NUMBER: Final = ErrorReply(b"ERR Number of IDs must be a positive integer")
_OTHER_NUMBER: Final = ErrorReply(b"ERR The `numids` parameter must match the number of arguments")
_NO_IDS: Final = ErrorReply(b"ERR IDS option is required")
_MISSING: Final = -1
_DELETED: Final = 1
_REFERENCED: Final = 2
"""`_MISSING`, `_DELETED` and `_REFERENCED` are the replies for one id."""


def _take_arguments(argv: list[bytes], at: int) -> tuple[bytes, list[bytes]]:
    """Parse a policy and `IDS numids id [id ...]`, in either order; the ids are returned as text."""
    policy = b""
    start = end = 0
    while at < len(argv):
        option = argv[at][:NAME_BYTES_MAX].upper()
        if option in POLICIES and not policy:
            policy, at = option, at + 1
        elif option == b"IDS" and at + 1 < len(argv):
            count = take_integer(argv[at + 1], _BAD_NUMBER)
            if count < 1:
                raise CommandFailed(_BAD_NUMBER)
            start, end = at + 2, at + 2 + count
            if end > len(argv):
                raise CommandFailed(_OTHER_NUMBER)
            at = end
        else:
            raise CommandFailed(SYNTAX_ERROR)
    if not end:
        raise CommandFailed(_NO_IDS)
    return policy or KEEPREF, argv[start:end]


def _prepare(
    space: Keyspace, argv: list[bytes], seen: Stream, policy: bytes, words: list[bytes]
) -> tuple[Stream, list[bytes]]:
    """Parse the ids and check the limits; return the stream for writing, and the ids."""
    ids = derive(space.meter, words, take_ids)
    if policy != KEEPREF:
        space.check_lookups(len(ids) * len(seen.group_names), argv[0].upper())
    space.spend(total_length(space.meter, argv))
    return own(space, argv[1]), ids


@_stream.command(
    "XDELEX",
    -5,
    "8.2.0",
    "write fast",
    "1:RW delete",
    "key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
)
def xdelex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Delete entries; return for each 1 if it was deleted, -1 if it is absent, 2 if ACKED has kept it."""
    seen = find(space, argv[1])
    policy, words = _take_arguments(argv, 2)
    if seen is None:
        return [_MISSING] * len(words)
    stream, ids = _prepare(space, argv, seen, policy, words)
    groups, size = [] if policy == KEEPREF else stream.groups, len(stream)
    replies: list[Reply] = []
    for id in ids:
        if let_go(groups, id, policy):
            replies.append(_DELETED if stream.delete(id) else _MISSING)
        else:
            replies.append(_REFERENCED)
    release(space.meter, ids)
    if len(stream) < size:
        space.notify(events.STREAM, b"xdel", argv[1])
    return replies


@_stream.command(
    "XACKDEL",
    -6,
    "8.2.0",
    "write fast",
    "1:RW update delete",
    "key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
)
def xackdel(space: Keyspace, argv: list[bytes]) -> Reply:
    """Acknowledge and delete entries; return for each 1, or -1 if it was not pending, 2 if ACKED has kept
    it."""
    seen = find(space, argv[1])
    policy, words = _take_arguments(argv, 3)
    if seen is None or seen.find_group(argv[2]) is None:
        return [_MISSING] * len(words)
    stream, ids = _prepare(space, argv, seen, policy, words)
    group = stream.find_group(argv[2])
    assert group is not None
    groups, size = [] if policy == KEEPREF else stream.groups, len(stream)
    replies: list[Reply] = []
    for id in ids:
        if not group.acknowledge(id):
            replies.append(_MISSING)
        elif let_go(groups, id, policy):
            stream.delete(id)
            replies.append(_DELETED)
        else:
            replies.append(_REFERENCED)
    release(space.meter, ids)
    if len(stream) < size:
        space.notify(events.STREAM, b"xdel", argv[1])
    return replies


COMMANDS: Final = _stream.commands
