"""Limits the memory of one command that changes many elements all over a large collection.

Each element may be on a page of its own, and all changed pages stay in memory until a checkpoint. How many
there are is known only afterwards, so such a command runs like a transaction, which can be discarded.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.overlay import exceeded_bytes
from balsadb.kv.store.pages import Collection
from balsadb.protocol.errors import OVER_BUDGET, CommandFailed, command_too_large

FEW_ELEMENTS: Final = 16_384
"""The pages of this many elements fit `Limits.buffered_bytes`."""
_PAGE_BYTES: Final = 16 * 1024
"""More than a page of short elements takes."""


def change_elements[T](space: Keyspace, key: bytes, count: int, change: Callable[[Keyspace], T]) -> T:
    """Call `change`, which changes up to `count` elements of a key. Raises CommandFailed."""
    if count <= FEW_ELEMENTS or space.in_transaction or not space.features.bounded_memory:
        return change(space)
    value = space.records.value(space.name(key))
    if not isinstance(value, Collection) or value.pages * _PAGE_BYTES <= space.limits.buffered_bytes:
        return change(space)
    return change_or_discard(space, change)


def change_or_discard[T](space: Keyspace, change: Callable[[Keyspace], T]) -> T:
    """Call `change` in a transaction of its own. Raises CommandFailed if it changes too much."""
    inner = space.begin()
    try:
        result = change(inner)
        space.spend(inner.spent)
        space.commit()
    except CommandFailed as failed:
        if failed.refusal is OVER_BUDGET:
            raise CommandFailed(command_too_large(exceeded_bytes(inner.records, inner.limits))) from None
        raise
    finally:
        space.end()
    return result
