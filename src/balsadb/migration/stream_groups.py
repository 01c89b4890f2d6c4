"""Reads and rebuilds a stream's consumer groups and counters, without DUMP and RESTORE."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from balsadb.client.tools.ask import pairs
from balsadb.kv.rdb.content import Consumer, Entries, ReadingGroup
from balsadb.kv.types.streams import make_id, next_id, show_id
from balsadb.migration.batches import Command

type Ask = Callable[..., Any]
"""Runs a command, given as arguments, and returns the reply. Raises CommandError."""

PENDING_SLICE: Final = 1_000
"""Number of pending entries that one XPENDING reads."""
IDLE_TOLERANCE_MS: Final = 2_000
"""How far two copies may disagree on when an entry was delivered. XPENDING tells that only inexactly."""


def parse_id(text: bytes) -> bytes:
    """Parse a stream id of the form `ms-seq`."""
    millis, _, number = text.partition(b"-")
    return make_id(int(millis), int(number))


def after(text: bytes) -> bytes | None:
    """Return the smallest stream id greater than `text`, or None if there is none.

    This stands in for the exclusive range `(id`, which Redis before 6.2 lacks.
    """
    id = next_id(parse_id(text))
    return None if id is None else show_id(id)


def read(ask: Ask, key: bytes) -> Entries:
    """Return a stream's counters and consumer groups, without its entries."""
    info = pairs(ask("XINFO", "STREAM", key))
    last, deleted = parse_id(info["last-generated-id"]), parse_id(info.get("max-deleted-entry-id", b"0-0"))
    # `entries-added` and `max-deleted-entry-id` exist only since Redis 7.0.
    stream = Entries([], last, deleted, info.get("entries-added", info["length"]))
    for reply in map(pairs, ask("XINFO", "GROUPS", key)):
        count = reply.get("entries-read")
        group = ReadingGroup(
            reply["name"], parse_id(reply["last-delivered-id"]), -1 if count is None else count
        )
        _read_consumers(ask, key, group)
        stream.groups.append(group)
    return stream


def _read_consumers(ask: Ask, key: bytes, group: ReadingGroup) -> None:
    now = now_ms(ask)
    consumers = {
        reply["name"]: Consumer(reply["name"], now - reply["idle"], -1, [])
        for reply in map(pairs, ask("XINFO", "CONSUMERS", key, group.name))
    }
    start: bytes | None = b"-"
    while start is not None and (found := ask("XPENDING", key, group.name, start, "+", PENDING_SLICE)):
        now = now_ms(ask)
        for text, name, idle_ms, deliveries in found:
            id = parse_id(text)
            group.pending[id] = now - idle_ms if idle_ms >= 0 else 0, deliveries
            # XINFO CONSUMERS may not have listed this consumer: it may be new, or be the unnamed owner of
            # entries released by XNACK.
            consumers.setdefault(name, Consumer(name, now, -1, [])).pending.append(id)
        start = after(found[-1][0])
    group.consumers.extend(consumers.values())


def now_ms(ask: Ask) -> int:
    """Return a server's Unix time in milliseconds."""
    seconds, micros = ask("TIME")
    return int(seconds) * 1000 + int(micros) // 1000


def are_equal(one: Entries, other: Entries) -> bool:
    """Return whether two copies of a stream have the same last id, consumer groups and pending entries."""
    if _without_times(one) != _without_times(other):
        return False
    theirs = {group.name: group.pending for group in other.groups}
    return all(
        abs(time_ms - theirs[group.name][id][0]) <= IDLE_TOLERANCE_MS
        for group in one.groups
        for id, (time_ms, _) in group.pending.items()
    )


def _without_times(stream: Entries) -> object:
    return stream.last, {
        group.name: (
            group.delivered,
            {one.name: {id: group.pending[id][1] for id in one.pending} for one in group.consumers},
        )
        for group in stream.groups
    }


def commands(key: bytes, stream: Entries, entries: Iterable[tuple[bytes, ...]]) -> Iterator[Command]:
    """Yield the commands that rebuild a stream. Each of `entries` is (id as text, *fields)."""
    yield "XGROUP", "CREATE", key, b"", 0, "MKSTREAM"  # create an empty stream, through a temporary group
    yield "XGROUP", "DESTROY", key, b""
    for group in stream.groups:
        count = ("ENTRIESREAD", group.read) if group.read >= 0 else ()
        yield "XGROUP", "CREATE", key, group.name, show_id(group.delivered), *count
        for consumer in group.consumers:
            yield "XGROUP", "CREATECONSUMER", key, group.name, consumer.name
    additions: Iterator[tuple[bytes, Command]] = (
        (parse_id(entry[0]), ("XADD", key, *entry)) for entry in entries
    )
    steps = heapq.merge(additions, _claims(key, stream), key=itemgetter(0))
    is_empty = True
    for id, same_id in groupby(steps, itemgetter(0)):
        found = [command for _, command in same_id]
        if found[0][0] == "XADD":
            is_empty = False
            yield from found
            continue
        # A group's pending stream entry was trimmed or deleted. XCLAIM needs it, so add a placeholder.
        yield "XADD", key, show_id(id), b"", b""
        yield from found
        yield ("XTRIM", key, "MAXLEN", 0) if is_empty else ("XDEL", key, show_id(id))
    counters = "ENTRIESADDED", stream.added, "MAXDELETEDID", show_id(stream.deleted)
    yield "XSETID", key, show_id(stream.last), *counters


def _claims(key: bytes, stream: Entries) -> Iterator[tuple[bytes, Command]]:
    """Yield the XCLAIM commands that rebuild the pending entries lists, ordered by id."""
    owners = [
        (id, group, one.name) for group in stream.groups for one in group.consumers for id in one.pending
    ]
    for id, group, consumer in sorted(owners, key=itemgetter(0)):
        time_ms, deliveries = group.pending[id]
        options = "TIME", time_ms, "RETRYCOUNT", deliveries, "FORCE", "JUSTID"
        yield id, ("XCLAIM", key, group.name, consumer, 0, show_id(id), *options)
