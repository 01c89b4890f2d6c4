"""Keyspace notifications that the handlers of several modules share."""

from __future__ import annotations

from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.string_writes import update
from balsadb.kv.store.records import Record
from balsadb.protocol.reply import ErrorReply


def notify_expiry(space: Keyspace, key: bytes, deadline: int, existed: bool = True) -> None:
    """Publish `expire` for a key that got an expiry time, or `del` if that time has already passed."""
    if space.state.events:
        space.notify(events.GENERIC, b"del" if existed and space.is_due(deadline) else b"expire", key)


def notify_stored(space: Keyspace, kind: int, event: bytes, key: bytes, existed: bool, count: int) -> None:
    """Publish `event` for a key that now holds `count` items, or `del` if an empty result deleted it."""
    if count:
        space.notify(kind, event, key, not existed)
    elif existed:
        space.notify(events.GENERIC, b"del", key)


def update_string(
    space: Keyspace, key: bytes, value: bytes, former: Record | None, event: bytes
) -> ErrorReply | None:
    """Set a string and keep its TTL (`Keyspace.update`); on success, publish the keyspace event `event`."""
    refusal = update(space, key, value, former)
    if refusal is None and space.state.events:
        space.notify(events.STRING, event, key, former is None)
    return refusal
