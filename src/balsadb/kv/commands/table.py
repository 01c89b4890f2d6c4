"""The command table.

It is the one source for the server's checks of client commands, the state machine, COMMAND, and the command
reference in the docs.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands import functions, pubsub, scripting, search, sessions, transactions
from balsadb.kv.commands.hashes import access as field_access
from balsadb.kv.commands.hashes import fields as hashes
from balsadb.kv.commands.json import edits as json_edits
from balsadb.kv.commands.json import reads as json_reads
from balsadb.kv.commands.json import writes as json_writes
from balsadb.kv.commands.keys import changes, databases, dump, expiry, memory, slots
from balsadb.kv.commands.keys import copy as copying
from balsadb.kv.commands.keys import generic as keys
from balsadb.kv.commands.keys import scans as key_scans
from balsadb.kv.commands.keys import sort as sorting
from balsadb.kv.commands.lists import elements as lists
from balsadb.kv.commands.node import acl, cluster, connection, raft, sentinel, server
from balsadb.kv.commands.sets import members as sets
from balsadb.kv.commands.sorted_sets import algebra as sorted_set_algebra
from balsadb.kv.commands.sorted_sets import geo
from balsadb.kv.commands.sorted_sets import members as sorted_sets
from balsadb.kv.commands.sorted_sets import pops as sorted_set_pops
from balsadb.kv.commands.sorted_sets import ranges as sorted_set_ranges
from balsadb.kv.commands.spec import Command, Handler, Kind, Subcommand
from balsadb.kv.commands.streams import deletion as stream_deletion
from balsadb.kv.commands.streams import entries as streams
from balsadb.kv.commands.streams import groups as stream_groups
from balsadb.kv.commands.streams import info as stream_info
from balsadb.kv.commands.streams import reading as stream_reading
from balsadb.kv.commands.strings import bitmaps, conditions, counters, hyperloglog, lcs
from balsadb.kv.commands.strings import ranges as string_ranges
from balsadb.kv.commands.strings import values as strings
from balsadb.kv.protocol.features import UNSHARED
from balsadb.protocol.errors import unknown_command, wrong_arity
from balsadb.protocol.key_specs import KeySpec
from balsadb.protocol.limits import NAME_BYTES_MAX

__all__ = [
    "COMMANDS",
    "Command",
    "Handler",
    "Kind",
    "Subcommand",
    "is_too_new",
    "lookup",
    "specs_of",
    "unknown_command",
    "wrong_arity",
]

COMMANDS: Final[dict[bytes, Command]] = {
    command.name: command
    for family in (
        strings,
        conditions,
        string_ranges,
        counters,
        expiry,
        keys,
        databases,
        hashes,
        field_access,
        lists,
        sets,
        sorted_sets,
        sorted_set_ranges,
        sorted_set_pops,
        sorted_set_algebra,
        streams,
        stream_deletion,
        stream_reading,
        stream_groups,
        stream_info,
        bitmaps,
        changes,
        hyperloglog,
        geo,
        json_writes,
        json_edits,
        json_reads,
        search,
        copying,
        sorting,
        dump,
        memory,
        lcs,
        key_scans,
        slots,
        connection,
        server,
        acl,
        cluster,
        sentinel,
        raft,
        pubsub,
        scripting,
        functions,
        transactions,
        sessions,
    )
    for command in family.COMMANDS
}
"""Every command by its name in upper case."""

_BY_NAME: Final = {**COMMANDS, **{name.lower(): command for name, command in COMMANDS.items()}}
# Clients send names in upper or lower case; both are found without converting them.
NEWEST_COMMAND: Final = max(command.level for command in COMMANDS.values() if command.level != UNSHARED)
"""The feature level from which all commands are known."""


def lookup(name: bytes) -> Command | None:
    """Return the command with a name, given in any letter case; None if there is no such command."""
    return _BY_NAME.get(name) or (COMMANDS.get(name.upper()) if len(name) <= NAME_BYTES_MAX else None)


def specs_of(name: bytes) -> tuple[KeySpec, ...]:
    """Return the key specifications of the command with a name in upper case."""
    command = COMMANDS.get(name)
    return () if command is None else command.specs


def is_too_new(name: bytes, level: int) -> bool:
    """Tell whether a command is newer than level 3 and than `level`, so that it counts as unknown."""
    if level >= NEWEST_COMMAND:
        return False
    command = lookup(name)
    return command is not None and max(level, 3) < command.level < UNSHARED
