"""Refuses the commands that this shard does not serve, at their place in the log (rules D1, D8)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.apply.runners import HEADERS
from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.commands.table import COMMANDS, lookup, specs_of
from balsadb.kv.protocol.batch import ONCE_EXEC
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.ownership import Slots
from balsadb.protocol.command_slots import (
    COMBINED,
    MANY_SLOTS,
    NO_SLOT,
    SPECIAL,
    are_divisible,
    is_divisible,
    slot_of,
    slot_of_transaction,
    upper_name,
)
from balsadb.protocol.errors import CROSS_SLOT, CROSS_SLOT_IN_SESSION
from balsadb.protocol.hash_slots import key_slot
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import HEADER_ARGUMENTS, ONCE, OWN_SLOTS, RUN_AS, unwrap_once, unwrap_slots

_OF_ANY_DATABASE: Final = frozenset({b"FUNCTION", b"RAFT.DIGEST", b"RAFT.DIGESTAT"})
_CONFIGURING: Final = frozenset({CONFIG_SET, b"CONFIG.EVENTS"})
_OF_ONE_KEY: Final = frozenset(
    name
    for one in COMMANDS.values()
    if (len(one.specs), one.first_key, one.last_key) == (1, 1, 1) and one.name not in SPECIAL
    for name in (one.name, one.name.lower())
)
"""The commands whose only key is their first argument."""
_ONCE: Final = ONCE  # module-level aliases: mypyc looks up an imported name on every use
_RUN_AS: Final = RUN_AS


def refuse_foreign(space: Keyspace, argv: list[bytes], queued: Sequence[list[bytes]]) -> ErrorReply | None:
    """Return the error for a command, or for a transaction's header and commands, unless it may run.

    No session records that error, so the owner can still run the same sequence number (rule D4).
    """
    if not argv or argv[0] == _RUN_AS:
        return None
    shards = space.state.shards
    refusal, slots = shards.refusals[space.database], shards.slots[space.database]
    if slots is not None and refusal is None:
        at = HEADER_ARGUMENTS if argv[0] == _ONCE else 0
        if len(argv) > at + 1 and argv[at] in _OF_ONE_KEY:
            return slots.refuse(key_slot(argv[at + 1]))
        return _refuse_slots(space, slots, argv, queued)
    if refusal is None:
        _note_slots(space, argv, queued)
        return None
    command = lookup(argv[0])
    name = argv[0] if command is None else command.name
    if name in _CONFIGURING:
        return refusal if space.database else None
    is_internal = command is None and name not in HEADERS
    return None if is_internal or name in _OF_ANY_DATABASE else refusal


def _find_slot(argv: list[bytes], queued: Sequence[list[bytes]]) -> int:
    if argv[0] in HEADERS:
        return slot_of_transaction(queued, argv[HEADERS[argv[0]] :], specs_of)
    return slot_of(unwrap_once(argv), specs_of)


def _refuse_slots(
    space: Keyspace, slots: Slots, argv: list[bytes], queued: Sequence[list[bytes]]
) -> ErrorReply | None:
    slot, inner = _find_slot(argv, queued), unwrap_once(argv)
    if slot != MANY_SLOTS:
        return None if slot == NO_SLOT else slots.refuse(slot)
    if unwrap_slots(inner) is not inner and inner[1] in (OWN_SLOTS, slots.word):
        return None
    if inner is argv and (argv[0] != ONCE_EXEC or len(argv) < HEADERS[ONCE_EXEC]):
        return CROSS_SLOT
    # If it has run before the spread, its session has the reply. If not, the client may divide it (rule D9).
    may_run = space.state.sessions.awaits(argv[1], integer(argv[2]) or 0) is not None
    return CROSS_SLOT_IN_SESSION if may_run else None


def _note_slots(space: Keyspace, argv: list[bytes], queued: Sequence[list[bytes]]) -> None:
    """Remember a command that a spread would refuse."""
    inner = unwrap_once(argv)
    if (inner[0] in _OF_ONE_KEY) or _find_slot(argv, queued) != MANY_SLOTS:
        return
    if argv[0] in HEADERS:
        divides = len(argv) == HEADERS[argv[0]] and are_divisible(queued, specs_of)
        space.state.slot_traffic.note(b"a transaction", space.database, divides, space.log_time_ms)
    elif (name := upper_name(inner).removeprefix(b"RAFT.")) not in COMBINED:
        name = b"WATCH" if name == b"VERSIONS" else name
        space.state.slot_traffic.note(name, space.database, is_divisible(inner), space.log_time_ms)
