"""Summaries of log entries for operators: indexes and command names, never keys or values."""

from __future__ import annotations

from collections import Counter

import msgspec

from balsadb.errors import UnknownFormat
from balsadb.kv.apply.runners import name_of
from balsadb.kv.protocol.batch import decode_batch
from balsadb.kv.state.faults import ALL_COMMANDS, EXPIRY
from balsadb.raft.entry import has_appliers, payload_of
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.recovery.appliers import decode_appliers


class EntrySummary(msgspec.Struct, frozen=True):
    """The summary of one log entry."""

    index: Index
    kind: str
    commands: dict[str, int] = {}
    """The number of calls of each command in the entry, by name, in order of first occurrence."""


class Verdict(msgspec.Struct, frozen=True):
    """A verdict, logged at `index`, to skip the commands at `positions` in entry `skipped` (rule S9)."""

    index: Index
    skipped: Index
    positions: tuple[int, ...]


def summarize(entry: Entry) -> EntrySummary:
    """Return an entry's index, kind and command counts."""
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
    """Return the verdict in an entry's `Appliers` payload, if any. Raises LocalFault if it is malformed."""
    found = decode_appliers(payload_of(entry))
    return Verdict(entry.index, found.skipped, found.positions) if found.skipped else None


def name_position(position: int) -> str:
    """Format a position that a verdict skips: a command's number in its entry, "expiry" or "all"."""
    return {EXPIRY: "expiry", ALL_COMMANDS: "all"}.get(position, str(position))
