"""The hash slot that a command uses, by which clients route it and shards refuse it (rule D8).

Nodes and clients have their own tables of key specifications, which they pass in as `SpecsOf`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from balsadb.protocol.hash_slots import SLOTS, key_slot
from balsadb.protocol.key_specs import KeySpec, key_places
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.wrappers import SLOTS_READ, SLOTS_WRITE

NO_SLOT: Final = -1
MANY_SLOTS: Final = -2
CHANNELS_SLOT: Final = 0
"""The slot of all channels, except shard channels. It never leaves the shard that has had the database."""

NO_REVISION: Final = b"-"
"""The revision of a watched key that counts as changed."""

DIVISIBLE: Final = {b"MGET": 1, b"MSET": 2, b"DEL": 1, b"UNLINK": 1, b"EXISTS": 1, b"TOUCH": 1}
"""The commands that clients may divide by slot, each with its number of arguments for a key."""
COMBINED: Final = frozenset({b"DBSIZE", b"KEYS", b"RANDOMKEY", b"FLUSHDB", b"SCRIPT"})
"""The commands that clients send to all shards of a database."""

_OF_ALL_SLOTS: Final = COMBINED | {b"RAFT.RANDOMKEY", b"CHANGES", SLOTS_READ, SLOTS_WRITE}
_OF_ALL_SCRIPTS: Final = b"LOAD", b"FLUSH", b"EXISTS"
SPECIAL: Final = _OF_ALL_SLOTS | {b"PUBLISH", b"SCAN", b"SORT", b"SORT_RO"}
"""The commands whose slot does not follow from their key specifications."""

SLOT_CURSOR: Final = 1 << 51
CURSOR_SLOT_SHIFT: Final = 37
"""A SCAN cursor from `SLOT_CURSOR` to twice that has a slot in its bits from this one on."""
_CURSOR_DIGITS: Final = 16

type SpecsOf = Callable[[bytes], Sequence[KeySpec]]
"""Returns the key specifications of a command, given its name in upper case."""


def upper_name(argv: Sequence[bytes]) -> bytes:
    """Return a command's name in upper case."""
    return argv[0][: NAME_BYTES_MAX + 1].upper() if argv else b""


def joined(one: int, other: int) -> int:
    """Return the slot of something that uses two."""
    return other if one == NO_SLOT else one if other in (NO_SLOT, one) else MANY_SLOTS


def slot_of_keys(keys: Sequence[bytes]) -> int:
    """Return the slot that keys share."""
    slot = NO_SLOT
    for key in keys:
        slot = joined(slot, key_slot(key))
        if slot == MANY_SLOTS:
            break
    return slot


def first_cursor(slot: int) -> int:
    """Return the cursor that begins to scan the shard with that first slot."""
    return SLOT_CURSOR | slot << CURSOR_SLOT_SHIFT if slot else 0


def slot_of_cursor(cursor: int) -> int:
    """Return the first slot of the shard at which a SCAN goes on."""
    return (cursor >> CURSOR_SLOT_SHIFT) % SLOTS if SLOT_CURSOR <= cursor < 2 * SLOT_CURSOR else 0


def slot_of(argv: Sequence[bytes], specs_of: SpecsOf, is_inside: bool = False) -> int:
    """Return a command's slot, `NO_SLOT` or `MANY_SLOTS`. `is_inside` is set in a transaction or script."""
    name = upper_name(argv)
    if name == b"SCRIPT" and upper_name(argv[1:2]) not in _OF_ALL_SCRIPTS:
        return NO_SLOT
    if name in _OF_ALL_SLOTS or (name == b"SCAN" and is_inside):
        return MANY_SLOTS
    if name == b"SCAN":
        is_number = len(argv) > 1 and len(argv[1]) == _CURSOR_DIGITS and argv[1].isdigit()
        return slot_of_cursor(int(argv[1])) if is_number else 0
    if name == b"PUBLISH":
        return CHANNELS_SLOT
    slot = slot_of_keys([argv[place] for place in key_places(specs_of(name), argv)])
    return joined(slot, _slot_of_patterns(argv)) if name in (b"SORT", b"SORT_RO") else slot


def _slot_of_patterns(argv: Sequence[bytes]) -> int:
    """Return the slot of the keys that SORT looks up. As in Redis, a hash tag must precede the `*`."""
    slot, at = NO_SLOT, 2
    while at + 1 < len(argv):
        option, (start, star, _) = upper_name(argv[at : at + 1]), argv[at + 1].partition(b"*")
        if star and option in (b"BY", b"GET"):
            tag, closed, _ = start.partition(b"{")[2].partition(b"}")
            slot = joined(slot, key_slot(start) if tag and closed else MANY_SLOTS)
        at += 3 if option == b"LIMIT" else 2 if option in (b"BY", b"GET", b"STORE") else 1
    return slot


def slot_of_transaction(
    commands: Sequence[Sequence[bytes]], watched: Sequence[bytes], specs_of: SpecsOf
) -> int:
    """Return a transaction's slot. `watched` has the watched keys, each followed by its revision."""
    keys = [watched[at] for at in range(0, len(watched) - 1, 2) if watched[at + 1] != NO_REVISION]
    slot = slot_of_keys(keys)
    for argv in commands:
        slot = joined(slot, slot_of(argv, specs_of, True))
    return slot


def is_divisible(argv: Sequence[bytes]) -> bool:
    """Tell whether a command is one of `DIVISIBLE`, with whole groups of arguments."""
    step = DIVISIBLE.get(upper_name(argv), 0)
    return step > 0 and len(argv) > 1 and (len(argv) - 1) % step == 0


def are_divisible(commands: Sequence[Sequence[bytes]], specs_of: SpecsOf) -> bool:
    """Tell whether a transaction that watches nothing can be divided by slot.

    A PUBLISH can't be part of that, since its message would overtake the writes that it announces.
    """
    return all(
        is_divisible(argv) or (upper_name(argv) != b"PUBLISH" and slot_of(argv, specs_of, True) >= 0)
        for argv in commands
    )
