"""The types of the command table's entries."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from balsadb.kv.commands.needs import Prefetch
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.key_specs import KeySpec
from balsadb.protocol.reply import Reply

type Handler = Callable[[Keyspace, list[bytes]], Reply]
"""A function that runs one command whose arity has been checked. It makes all its changes or none (rule S4).
It fails by returning an error reply or raising `CommandFailed`, and raises nothing else."""
MODULE_CATEGORIES: Final = b"json", b"search"
"""The groups and ACL categories of the commands that Redis has in modules."""
CATEGORIES: Final = (
    *b"keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin".split(),
    *b"fast slow blocking dangerous connection transaction scripting".split(),
    *MODULE_CATEGORIES,
)
"""The ACL categories of Redis, in Redis' order, so that ACL rules from Redis can be imported."""


class Kind(IntEnum):
    """Where a command is answered."""

    READ = 1
    """Answered by the state machine, without a log entry."""
    WRITE = 2
    """Answered by the state machine when the command's log entry is applied."""
    LOCAL = 3
    """Answered by the receiving node, about itself or the connection; never in the log."""
    TRANSACTION = 4
    """Handled by the connection's transaction state: MULTI, EXEC, DISCARD, WATCH and UNWATCH."""


@dataclass(eq=False)
class Subcommand:
    """One subcommand of a container command, such as the LIST of CLIENT LIST."""

    name: bytes
    """The subcommand's name in upper case, without the container's name."""
    arity: int
    """The number of arguments, including the names of command and subcommand; -n means at least n."""
    summary: bytes
    flags: tuple[bytes, ...] = ()
    categories: tuple[bytes, ...] = (b"slow",)
    level: int = 1
    """The feature level that introduced the subcommand (`kv.protocol.features`)."""
    syntax: bytes = b""
    """The arguments as the documentation shows them; given only if the state machine runs the subcommand."""


@dataclass(eq=False)
class Command:
    """An entry of the command table: a command's COMMAND INFO metadata and its handler."""

    name: bytes
    """The command's name in upper case."""
    arity: int
    """The number of arguments, including the name; -n means at least n."""
    flags: tuple[bytes, ...]
    """The flags of COMMAND INFO, in the order in which Redis lists them."""
    first_key: int
    """Index of the first key in the argument vector; 0 if there are no keys."""
    last_key: int
    """Index of the last key in the argument vector; a negative index counts from the end."""
    step: int
    """Distance between keys in the argument vector; 0 if there are no keys."""
    kind: Kind
    handler: Handler | None
    """The function that runs a command of kind READ or WRITE; None for the other kinds."""
    summary: bytes
    """What the command does, in one line, for COMMAND DOCS."""
    group: bytes
    since: bytes
    """The Redis version that introduced the command, or the BalsaDB version for BalsaDB's own commands."""
    categories: tuple[bytes, ...]
    """ACL categories without their `@`."""
    tips: tuple[bytes, ...]
    subcommands: tuple[Subcommand, ...]
    """The command's subcommands, sorted by name."""
    syntax: bytes
    """The command's arguments as the documentation shows them."""
    specs: tuple[KeySpec, ...]
    """The key specifications: which arguments are keys, and how the command accesses them."""
    waits: bool
    """True for a blocking command that the state machine runs."""
    level: int
    """The feature level that introduced the command (`kv.protocol.features`)."""
    unlogged: bool
    """True for a READ whose reply is node-local or random, and so must never be in the log (rule S4)."""
    prefetch: Prefetch
    """Which records to load into the cache before the command runs."""
    is_for_all_slots: bool = False
    """True if clients for Redis Cluster send the command to each shard."""
    is_fast: bool = False
    """True if it has the flag `fast`: its cost does not grow with the data."""

    @property
    def is_internal(self) -> bool:
        """Tell whether only nodes and our clients send the command, so that COMMAND does not list it."""
        return b"." in self.name and self.group not in MODULE_CATEGORIES

    def check_arity(self, argc: int) -> bool:
        """Tell whether an argument vector of length `argc` has a valid arity."""
        arity = self.arity
        return argc == arity if arity >= 0 else argc >= -arity
