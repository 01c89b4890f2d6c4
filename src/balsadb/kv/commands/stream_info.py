"""XINFO: introspection of streams, consumer groups and consumers."""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.streams import find, show_entries
from balsadb.kv.commands.subcommands import help_of, subcommand_of
from balsadb.kv.protocol.errors import NO_SUCH_KEY, SYNTAX_ERROR
from balsadb.kv.protocol.limits import ITEMS_MAX
from balsadb.kv.protocol.reply import ErrorReply, MapReply, Reply
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.types.streams import (
    ACTIVE,
    CONSUMERS,
    DELIVERED,
    FIRST,
    LAST,
    NAME,
    NODE_ENTRIES,
    PENDING,
    READ,
    SEEN,
    WHO,
    Group,
    Stream,
    show_id,
)

_stream = Family("stream")

XINFO: Final = (
    sub(
        "CONSUMERS",
        4,
        "readonly",
        "Describe the consumers of a group",
        "read stream slow",
        syntax="key group",
    ),
    sub("GROUPS", 3, "readonly", "Describe the groups of a stream", "read stream slow", syntax="key"),
    sub("HELP", 2, "loading stale", "Print the subcommands", "stream slow"),
    sub("STREAM", -3, "readonly", "Describe a stream", "read stream slow", syntax="key [FULL [COUNT count]]"),
)
_SHOWN: Final = 10
"""The default COUNT of XINFO STREAM FULL."""


def xinfo(space: Keyspace, argv: list[bytes]) -> Reply:
    """XINFO STREAM key [FULL [COUNT count]] | GROUPS key | CONSUMERS key group."""
    name = subcommand_of(argv, XINFO)
    if name == b"HELP":
        return help_of(argv, XINFO)
    stream = find(space, argv[2])
    if stream is None:
        return NO_SUCH_KEY
    if name == b"GROUPS":
        return [_describe_group(stream, group) for group in _by_name(stream.groups)]
    if name == b"CONSUMERS":
        group = stream.find_group(argv[3])
        if group is None:
            return ErrorReply(b"NOGROUP No such consumer group '%b' for key name '%b'" % (argv[3], argv[2]))
        return [_describe_consumer(space, consumer) for consumer in _by_name(group.plain[CONSUMERS])]
    if len(argv) == 3:
        return _describe(stream)
    if argv[3].upper() != b"FULL" or len(argv) not in (4, 6):
        return SYNTAX_ERROR
    if len(argv) == 6 and argv[4].upper() != b"COUNT":
        return SYNTAX_ERROR
    count = take_integer(argv[5]) if len(argv) == 6 else _SHOWN
    return _describe_fully(space, stream, _SHOWN if count < 0 else min(count, ITEMS_MAX) or ITEMS_MAX)


def _by_name(described: list[list[Any]]) -> list[list[Any]]:
    """Return groups or consumers in the order of their names, which stand first."""
    return sorted(described, key=lambda one: one[NAME])


def _figures(stream: Stream) -> list[tuple[Reply, Reply]]:
    nodes = -(-len(stream) // NODE_ENTRIES)
    return [
        (b"length", len(stream)),
        (b"radix-tree-keys", nodes),
        (b"radix-tree-nodes", nodes + 1),
        (b"last-generated-id", show_id(stream.last)),
        (b"max-deleted-entry-id", show_id(stream.deleted)),
        (b"entries-added", stream.added),
        (b"recorded-first-entry-id", show_id(stream.first)),
    ]


def _describe(stream: Stream) -> Reply:
    size = len(stream)
    ends = (
        [show_entries(stream.entries.item_range(place, 1))[0] for place in (0, size - 1)]
        if size
        else [None, None]
    )
    pairs: list[tuple[Reply, Reply]] = [(b"groups", len(stream.groups)), (b"first-entry", ends[0])]
    return MapReply([*_figures(stream), *pairs, (b"last-entry", ends[1])])


def _describe_fully(space: Keyspace, stream: Stream, count: int) -> Reply:
    entries = show_entries(stream.entries.item_range(0, count))
    groups: list[Reply] = []
    for plain in _by_name(stream.groups):
        group = stream.find_group(plain[NAME])
        assert group is not None
        groups.append(_describe_group_fully(space, stream, group, count))
    return MapReply([*_figures(stream), (b"entries", entries), (b"groups", groups)])


def _lag(stream: Stream, plain: list[Any]) -> Reply:
    """Return how many entries a group has not read, or None if deletions make that unknown."""
    if plain[READ] >= 0 and not stream.has_gaps(plain[DELIVERED]):
        return stream.added - int(plain[READ])
    read = stream.count_up_to(plain[DELIVERED])
    return None if read < 0 else stream.added - read


def _progress(stream: Stream, plain: list[Any]) -> list[tuple[Reply, Reply]]:
    return [
        (b"last-delivered-id", show_id(plain[DELIVERED])),
        (b"entries-read", plain[READ] if plain[READ] >= 0 else None),
        (b"lag", _lag(stream, plain) if len(stream) else 0),
    ]


def _describe_group(stream: Stream, plain: list[Any]) -> Reply:
    pending = sum([consumer[PENDING] for consumer in plain[CONSUMERS]])
    pairs: list[tuple[Reply, Reply]] = [(b"name", plain[NAME]), (b"consumers", len(plain[CONSUMERS]))]
    return MapReply([*pairs, (b"pending", pending), *_progress(stream, plain)])


def _describe_group_fully(space: Keyspace, stream: Stream, group: Group, count: int) -> Reply:
    pending: list[Reply] = []
    for id, (who, delivered_ms, times) in group.pending.item_range(0, count):
        pending.append([show_id(id), who, _date(space, delivered_ms), times])
    consumers: list[Reply] = []
    for consumer in _by_name(group.plain[CONSUMERS]):
        own: list[Reply] = []
        for id in group.of_consumer(consumer[WHO], FIRST, LAST, count):
            _, delivered_ms, times = group.pending.get(id)
            own.append([show_id(id), _date(space, delivered_ms), times])
        consumers.append(
            MapReply(
                [
                    (b"name", consumer[WHO]),
                    (b"seen-time", _date(space, consumer[SEEN])),
                    (b"active-time", _date(space, consumer[ACTIVE]) if consumer[ACTIVE] >= 0 else -1),
                    (b"pel-count", consumer[PENDING]),
                    (b"pending", own),
                ]
            )
        )
    pairs = [*_progress(stream, group.plain), (b"pel-count", len(group.pending))]
    return MapReply([(b"name", group.plain[NAME]), *pairs, (b"pending", pending), (b"consumers", consumers)])


def _date(space: Keyspace, log_time_ms: int) -> int:
    """Convert log time to Unix time."""
    return max(0, log_time_ms - space.ahead_ms)


def _describe_consumer(space: Keyspace, consumer: list[Any]) -> Reply:
    inactive = -1 if consumer[ACTIVE] < 0 else max(0, space.now_ms - consumer[ACTIVE])
    return MapReply(
        [
            (b"name", consumer[WHO]),
            (b"pending", consumer[PENDING]),
            (b"idle", max(0, space.now_ms - consumer[SEEN])),
            (b"inactive", inactive),
        ]
    )


_stream.command(
    "XINFO",
    -2,
    "5.0.0",
    "",
    "2:RO access",
    summary="Describe streams, groups and consumers",
    handler=xinfo,
    kind=Kind.READ,
    subcommands=XINFO,
)

COMMANDS: Final = _stream.commands
