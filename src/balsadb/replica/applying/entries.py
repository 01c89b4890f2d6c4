"""Applies a log entry to a state machine without producing replies for clients."""

from __future__ import annotations

from balsadb.kv.apply.machine import StateMachine
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import has_appliers, payload_of
from balsadb.raft.types import Entry, EntryKind


def apply_entry(machine: StateMachine, entry: Entry, skips: tuple[int, ...]) -> None:
    """Apply an entry of any kind, except the commands at the positions in `skips`. Raises EntryFailed."""
    index, term, time_ms, payload = entry.index, entry.term, entry.time_ms, payload_of(entry)
    if entry.kind is EntryKind.COMMANDS:
        machine.apply_commands(index, term, time_ms, payload, (), None, skips)
    elif entry.kind is EntryKind.MEMBERSHIP:
        new = decode_configuration(payload)
        machine.apply_membership(index, term, time_ms, new.everyone(), new.removed, payload, skips)
    else:
        machine.apply_empty(index, term, time_ms, payload if has_appliers(entry) else b"", skips)
