"""XINFO: introspection of streams, consumer groups and consumers."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.streams.entries import find, show_stored
from balsadb.kv.commands.subcommands import help_of, subcommand_of
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.types.long_lists import release
from balsadb.kv.types.streams import (
    FIRST,
    LAST,
    NODE_ENTRIES,
    Consumer,
    Group,
    Stream,
    show_id,
)
from balsadb.protocol.errors import NO_SUCH_KEY, SYNTAX_ERROR
from balsadb.protocol.reply import ErrorReply, MapReply, Reply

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
_MAP_UNITS: Final = 8
"""Units of work (`WorkMeter`) for describing a group or a consumer."""
_SHOWN: Final = 10
"""The default COUNT of XINFO STREAM FULL."""


def xinfo(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `XINFO STREAM key [FULL [COUNT count]] | GROUPS key | CONSUMERS key group`."""
    name = subcommand_of(argv, XINFO)
    if name == b"HELP":
        return help_of(argv, XINFO)
    stream = find(space, argv[2])
    if stream is None:
        return NO_SUCH_KEY
    if name == b"GROUPS":
        groups = sorted(stream.groups, key=lambda one: one.name)
        return [_describe_group(space, stream, one) for one in groups]
    if name == b"CONSUMERS":
        group = stream.find_group(argv[3])
        if group is None:
            return ErrorReply(b"NOGROUP No such consumer group '%b' for key name '%b'" % (argv[3], argv[2]))
        return [_describe_consumer(space, consumer) for consumer in _sorted_consumers(group)]
    if len(argv) == 3:
        return _describe(stream)
    if argv[3].upper() != b"FULL" or len(argv) not in (4, 6):
        return SYNTAX_ERROR
    if len(argv) == 6 and argv[4].upper() != b"COUNT":
        return SYNTAX_ERROR
    count = take_integer(argv[5]) if len(argv) == 6 else _SHOWN
    return _describe_fully(
        space, stream, _SHOWN if count < 0 else min(count, space.limits.items) or space.limits.items
    )


def _sorted_consumers(group: Group) -> list[Consumer]:
    return sorted(group.consumers, key=lambda consumer: consumer.name)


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
        [stream.entries.read(place, 1, show_stored)[0] for place in (0, size - 1)] if size else [None, None]
    )
    pairs: list[tuple[Reply, Reply]] = [(b"groups", len(stream.group_names)), (b"first-entry", ends[0])]
    return MapReply([*_figures(stream), *pairs, (b"last-entry", ends[1])])


def _describe_fully(space: Keyspace, stream: Stream, count: int) -> Reply:
    entries = stream.entries.read(0, count, show_stored)
    groups: list[Reply] = []
    for name in sorted(stream.group_names):
        group = stream.find_group(name)
        assert group is not None
        groups.append(_describe_group_fully(space, stream, group, count))
    return MapReply([*_figures(stream), (b"entries", entries), (b"groups", groups)])


def _lag(space: Keyspace, stream: Stream, group: Group) -> Reply:
    """Return how many entries a group has not read, or None if deletions make that unknown."""
    is_counted = group.entries_read >= 0
    if space.features.exact_lag:
        if max(group.delivered, stream.deleted) < stream.first:
            return len(stream)
        # ENTRIESREAD and ENTRIESADDED can make a group claim to have read more than was ever added.
        is_counted = is_counted and group.entries_read <= stream.added
    if is_counted and not stream.has_gaps(group.delivered):
        return stream.added - group.entries_read
    read = stream.count_up_to(group.delivered)
    return None if read < 0 else stream.added - read


def _progress(space: Keyspace, stream: Stream, group: Group) -> list[tuple[Reply, Reply]]:
    return [
        (b"last-delivered-id", show_id(group.delivered)),
        (b"entries-read", group.entries_read if group.entries_read >= 0 else None),
        (b"lag", _lag(space, stream, group) if len(stream) else 0),
    ]


def _describe_group(space: Keyspace, stream: Stream, group: Group) -> Reply:
    space.meter.add(_MAP_UNITS)
    pairs: list[tuple[Reply, Reply]] = [(b"name", group.name), (b"consumers", group.consumer_count)]
    return MapReply([*pairs, (b"pending", len(group.pending)), *_progress(space, stream, group)])


def _describe_group_fully(space: Keyspace, stream: Stream, group: Group, count: int) -> Reply:
    pending = group.pending.read(0, count, partial(_show_pending, space))
    consumers: list[Reply] = []
    for consumer in _sorted_consumers(group):
        space.meter.add(_MAP_UNITS)
        own: list[Reply] = []
        ids = group.of_consumer(consumer.name, FIRST, LAST, count)
        for id in ids:
            _, delivered_ms, times = group.pending.get(id)
            space.meter.add(2)
            own.append([show_id(id), _date(space, delivered_ms), times])
        release(space.meter, ids)
        consumers.append(
            MapReply(
                [
                    (b"name", consumer.name),
                    (b"seen-time", _date(space, consumer.seen_ms)),
                    (b"active-time", _date(space, consumer.active_ms) if consumer.active_ms >= 0 else -1),
                    (b"pel-count", consumer.pending_count),
                    (b"pending", own),
                ]
            )
        )
    pairs = [*_progress(space, stream, group), (b"pel-count", len(group.pending))]
    return MapReply([(b"name", group.name), *pairs, (b"pending", pending), (b"consumers", consumers)])


def _show_pending(space: Keyspace, ids: list[bytes], stored: list[Any]) -> list[Reply]:
    return [
        [show_id(id), who, _date(space, delivered_ms), times]
        for id, (who, delivered_ms, times) in zip(ids, stored, strict=True)
    ]


def _date(space: Keyspace, log_time_ms: int) -> int:
    """Convert log time to Unix time."""
    return max(0, log_time_ms - space.state.ahead_ms)


def _describe_consumer(space: Keyspace, consumer: Consumer) -> Reply:
    space.meter.add(_MAP_UNITS)
    inactive = -1 if consumer.active_ms < 0 else max(0, space.now_ms - consumer.active_ms)
    return MapReply(
        [
            (b"name", consumer.name),
            (b"pending", consumer.pending_count),
            (b"idle", max(0, space.now_ms - consumer.seen_ms)),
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
