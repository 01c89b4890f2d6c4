"""Keyspace notifications that the handlers of several modules share."""

from __future__ import annotations

from balsadb.kv.protocol import event_classes as events
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.records import Record


def notify_expiry(space: Keyspace, key: bytes, deadline: int, existed: bool = True) -> None:
    """Publish that a key got an expiry time, or that it was deleted because that time has passed."""
    if space.events:
        space.notify(events.GENERIC, b"del" if existed and space.is_due(deadline) else b"expire", key)


def notify_stored(space: Keyspace, kind: int, event: bytes, key: bytes, existed: bool, count: int) -> None:
    """Publish that a result of `count` items has replaced a key; an empty result deletes it."""
    if count:
        space.notify(kind, event, key, not existed)
    elif existed:
        space.notify(events.GENERIC, b"del", key)


def update_string(
    space: Keyspace, key: bytes, value: bytes, former: Record | None, event: bytes
) -> ErrorReply | None:
    """Do what `Keyspace.update` does, and publish `event` if it succeeds."""
    refusal = space.update(key, value, former)
    if refusal is None and space.events:
        space.notify(events.STRING, event, key, former is None)
    return refusal
