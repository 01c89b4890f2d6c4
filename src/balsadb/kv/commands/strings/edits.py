"""Access to parts of a string, for commands whose cost must not grow with the string's length."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.string_writes import edit
from balsadb.kv.store.edited_string import EditedString, String, edited
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.store.work_meter import UNIT_BYTES
from balsadb.protocol.errors import WRONG_TYPE, CommandFailed
from balsadb.protocol.reply import ErrorReply

_COPIED_BYTES: Final = 1024 * 1024
"""Longer data is written in parts of this size, between which the command can be suspended."""


def string_of(record: Record | None) -> String:
    """Return the string in a record from `Keyspace.stored`, or raise CommandFailed; empty for None."""
    if record is None:
        return b""
    value = record[VALUE]
    if isinstance(value, (bytes, EditedString)):
        return value
    raise CommandFailed(WRONG_TYPE)


def overwrite(
    space: Keyspace, key: bytes, former: Record | None, offset: int, data: bytes, event: bytes
) -> ErrorReply | None:
    """Write `data` into a key's string at an offset, and on success publish the keyspace event `event`."""
    value = edited(string_of(former), offset, data[:_COPIED_BYTES])
    for at in range(_COPIED_BYTES, len(data), _COPIED_BYTES):
        space.meter.add(_COPIED_BYTES // UNIT_BYTES)
        value = edited(value, offset + at, data[at : at + _COPIED_BYTES])
    refusal = edit(space, key, value, former, [(offset, data)])
    if refusal is None and space.state.events:
        space.notify(events.STRING, event, key, former is None)
    return refusal
