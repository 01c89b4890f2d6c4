"""Writes of several strings or to an existing one, and what they charge to the write budget (rule S5)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.kv.state.expiry_entries import end_ttl
from balsadb.kv.state.keyspace import Keyspace, noted
from balsadb.kv.store.edited_string import String
from balsadb.kv.store.records import INDEX, VALUE, Record, deadline_of
from balsadb.kv.store.stubs import StringLength
from balsadb.protocol.errors import (
    KEY_TOO_LONG,
    OVER_BUDGET,
    VALUE_TOO_LONG,
)
from balsadb.protocol.limits import KEY_BYTES_MAX
from balsadb.protocol.reply import ErrorReply

_REWRITTEN_SHARE: Final = 256
"""When a log entry rewrites a string that it has already written, this many bytes count as one byte of the
write budget. The charge bounds the time spent copying."""
_COPIED_BYTES: Final = 4_096
"""Rewriting this many bytes of a string counts as one item read towards a script's step limit."""
_EDITED_STRINGS: Final = 4
"""Editing a long string charges its whole length to the write budget. Outside transactions, that charge is
capped at `Limits.entry_bytes` divided by this number. Otherwise one SETBIT on a huge string would exceed
`entry_bytes`, and the log entry's remaining commands would have to be proposed again. From feature
level 8 on, the cap applies to only one string of an entry, since all of them stay in memory together."""


def write_all(space: Keyspace, values: Mapping[bytes, bytes]) -> ErrorReply | None:
    """Set several keys atomically; return the error reply if that fails."""
    spent = space.spent
    for key, value in values.items():
        if len(key) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        if len(value) > space.limits.value_bytes:
            return VALUE_TOO_LONG
        spent += len(key) + len(value)
    if spent > space.spent_max:
        return OVER_BUDGET
    space.spent = spent
    for key, value in values.items():
        name = space.name(key)
        if former_ms := space.put(name, value, 0):
            end_ttl(space, name, former_ms)
    return None


def update(space: Keyspace, key: bytes, value: bytes, former: Record | None) -> ErrorReply | None:
    """Set a key to a string and keep its TTL; return the error reply if that fails."""
    deadline_ms = 0 if former is None else deadline_of(former)
    reused = 0
    if former is not None and space.features.exact_charges:
        space.look_in_tree(len(value) // _COPIED_BYTES)
        if former[INDEX] == space.index and isinstance(former[VALUE], (bytes, StringLength)):
            # This log entry has already charged the old value to the write budget. The new value replaces
            # it in memory, so most of that charge is refunded (rule S5).
            reused = min(len(value), len(former[VALUE]))
            reused -= reused // _REWRITTEN_SHARE
    space.spent -= reused
    refusal = space.replace(key, value, deadline_ms, former) if deadline_ms else space.write(key, value)
    if refusal is not None:
        space.spent += reused
    return refusal


def edit(
    space: Keyspace, key: bytes, value: String, former: Record | None, changes: list[tuple[int, bytes]]
) -> ErrorReply | None:
    """Like `update`, for a string that differs from `former` only by `changes`, as (offset, data).

    The checksum covers only the changes, so that nothing reads the whole string.
    """
    if isinstance(value, bytes):
        return update(space, key, value, former)
    if not space.features.string_edits:
        return update(space, key, value.joined(), former)
    if len(key) > KEY_BYTES_MAX:
        return KEY_TOO_LONG
    if value.size > space.limits.value_bytes:
        return VALUE_TOO_LONG
    # Count the work of joining the `EditedString` into `bytes` now, because a later command that joins it
    # does not count that work.
    if space.scripting:
        space.look_in_tree(value.size // _COPIED_BYTES)
    else:
        space.meter.add(min(value.size // _COPIED_BYTES, space.meter.interval))
    # The whole string stays in memory until a checkpoint, so its length is charged to the write budget,
    # once per log entry (rule S5).
    held = value.size - (len(former[VALUE]) if former is not None and former[INDEX] == space.index else 0)
    capped = space.limits.entry_bytes // _EDITED_STRINGS
    if not space.in_transaction and (space.spent < capped or not space.features.bounded_memory):
        held = min(held, capped)
    spent = space.spent + len(key) + max(held, sum([len(data) for _, data in changes]))
    if spent > space.spent_max:
        return OVER_BUDGET
    space.spent = spent
    space.put(space.name(key), value, 0 if former is None else deadline_of(former))
    space.checksum_input.append([(offset, noted(data)) for offset, data in changes])
    return None
