"""What may be shown of a log's entries: indexes and the names of commands, never keys or values."""

from __future__ import annotations

from collections import Counter

import msgspec

from balsadb.errors import UnknownFormat
from balsadb.kv.apply.execution import name_of
from balsadb.kv.protocol.batch import decode_batch
from balsadb.kv.state.faults import ALL_COMMANDS, EXPIRY
from balsadb.raft.entry import has_appliers, payload_of
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.appliers import decode_appliers


class EntrySummary(msgspec.Struct, frozen=True):
    """One entry."""

    index: Index
    kind: str
    commands: dict[str, int] = {}
    """How often it has each command, in the order in which they first come."""


class Verdict(msgspec.Struct, frozen=True):
    """An entry which says that commands of an earlier one are skipped (rule S9)."""

    index: Index
    skipped: Index
    positions: tuple[int, ...]


def summarize(entry: Entry) -> EntrySummary:
    """Say what an entry is."""
    if entry.kind is not EntryKind.COMMANDS:
        return EntrySummary(entry.index, "appliers" if has_appliers(entry) else entry.kind.name.lower())
    try:
        batch = decode_batch(payload_of(entry))
    except UnknownFormat:
        return EntrySummary(entry.index, "commands of a newer version")
    if batch is None:
        return EntrySummary(entry.index, "malformed commands")
    return EntrySummary(entry.index, "commands", dict(Counter(map(name_of, batch.commands))))


def verdict_of(entry: Entry) -> Verdict | None:
    """Return the verdict in an entry about appliers. Raises LocalFault when that can't be read."""
    found = decode_appliers(payload_of(entry))
    return Verdict(entry.index, found.skipped, found.positions) if found.skipped else None


def name_position(position: int) -> str:
    """Format a position within an entry for operators."""
    return {EXPIRY: "expiry", ALL_COMMANDS: "all"}.get(position, str(position))
