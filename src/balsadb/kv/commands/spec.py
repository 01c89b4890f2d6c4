"""The types of the command table's entries."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, TypeAlias

from balsadb.kv.commands.prefetch import Prefetch
from balsadb.kv.protocol.features import PLAIN
from balsadb.kv.protocol.key_specs import KeySpec
from balsadb.kv.protocol.reply import Reply
from balsadb.kv.state.keyspace import Keyspace

Handler: TypeAlias = Callable[[Keyspace, list[bytes]], Reply]
"""Runs one command whose arity has been checked. It makes all its changes or none (rule S4). It fails by
returning an error reply or raising `CommandFailed`, and raises nothing else."""
CATEGORIES: Final = tuple(
    b"keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast "
    b"slow blocking dangerous connection transaction scripting".split()
)
"""The ACL categories of Redis 7, in its order, so that its rules can be imported. Some are empty here."""


class Kind(IntEnum):
    """Where a command is answered."""

    READ = 1
    """From the state machine, without a log entry."""
    WRITE = 2
    """By the state machine when the command's entry is applied."""
    LOCAL = 3
    """By the node that received it, about itself or the connection; never in the log."""
    TRANSACTION = 4
    """By the connection's queue: MULTI, EXEC, DISCARD."""


@dataclass(eq=False)
class Subcommand:
    """One subcommand of a container such as CLIENT."""

    name: bytes
    """In upper case, without the container's name."""
    arity: int
    """The number of arguments, including both names; negative means "at least"."""
    summary: bytes
    flags: tuple[bytes, ...] = ()
    categories: tuple[bytes, ...] = (b"slow",)
    level: int = PLAIN
    """The feature level that introduced it (`kv.protocol.features`)."""
    syntax: bytes = b""
    """Its arguments as the documentation shows them; given only if the state machine runs it."""


@dataclass(eq=False)
class Command:
    """One command: what a client may send, and what runs it."""

    name: bytes
    """In upper case. Names with a dot are internal: COMMAND does not list them."""
    arity: int
    """The number of arguments, including the name; negative means "at least"."""
    flags: tuple[bytes, ...]
    """In the order in which Redis lists them."""
    first_key: int
    """Index of the first key in the argument vector; 0 if there are no keys."""
    last_key: int
    """Position of the last key; negative counts from the end."""
    step: int
    """Distance between keys; 0 when there are no keys."""
    kind: Kind
    handler: Handler | None
    """Runs a READ or WRITE; None for the others."""
    summary: bytes
    """What it does, in one line."""
    group: bytes
    since: bytes
    """The Redis version that introduced it, or the BalsaDB version for our own commands."""
    categories: tuple[bytes, ...]
    """ACL categories without their `@`."""
    tips: tuple[bytes, ...]
    subcommands: tuple[Subcommand, ...]
    """Sorted by name."""
    syntax: bytes
    """Its arguments as the documentation shows them."""
    specs: tuple[KeySpec, ...]
    """Where its keys are and how it uses them."""
    waits: bool
    """True for a blocking command that the state machine runs."""
    level: int
    """The feature level that introduced it (`kv.protocol.features`)."""
    unlogged: bool
    """True for a READ whose reply is node-local or random, and so must never be in the log (rule S4)."""
    prefetch: Prefetch
    """What to load into the cache before it runs."""

    def check_arity(self, argc: int) -> bool:
        """Tell whether an argument vector of length `argc` has a valid arity."""
        arity = self.arity
        return argc == arity if arity >= 0 else argc >= -arity
