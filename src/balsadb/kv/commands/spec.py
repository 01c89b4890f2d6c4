"""What the table knows about a command."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum
from typing import TypeAlias

from balsadb.kv.protocol.features import PLAIN
from balsadb.kv.protocol.key_specs import KeySpec
from balsadb.kv.protocol.reply import Reply
from balsadb.kv.state.keyspace import Keyspace

Handler: TypeAlias = Callable[[Keyspace, list[bytes]], Reply]
"""Runs one command whose arity fits. Makes all its changes or, on a refusal, none (rule S4), which it returns
or raises as `CommandFailed`; it raises nothing else."""


class Kind(IntEnum):
    """Where a command is answered."""

    READ = 1
    """From the state machine, without a log entry."""
    WRITE = 2
    """By the state machine when the command's entry is applied."""
    LOCAL = 3
    """By the node that got it, about itself or the connection; never in the log."""
    TRANSACTION = 4
    """By the connection's queue: MULTI, EXEC, DISCARD."""


@dataclass(eq=False)
class Subcommand:
    """One subcommand of a container such as CLIENT."""

    name: bytes
    """In upper case, without the container's name."""
    arity: int
    """Counts the words of container and subcommand; negative means "at least"."""
    summary: bytes
    flags: tuple[bytes, ...] = ()
    categories: tuple[bytes, ...] = (b"slow",)
    level: int = PLAIN
    """As that of a command."""
    syntax: bytes = b""
    """Its arguments, where a state machine runs it."""


@dataclass(eq=False)
class Command:
    """One command: what a client may send, and what runs it."""

    name: bytes
    """In upper case. Names with a dot are internal: COMMAND does not list them."""
    arity: int
    """Number of words with the name itself; negative means "at least"."""
    flags: tuple[bytes, ...]
    """In the order in which Redis lists them."""
    first_key: int
    """Position of the first key among the words; 0 when there are no keys."""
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
    """Version of Redis that had it first; of BalsaDB for our own."""
    categories: tuple[bytes, ...]
    """ACL categories without their `@`."""
    key_access: tuple[bytes, ...] = ()
    """How it uses its keys, in the words of Redis 7 key specifications; empty when there are no keys."""
    key_notes: bytes = b""
    """A remark on `key_access`; empty for none."""
    tips: tuple[bytes, ...] = ()
    subcommands: tuple[Subcommand, ...] = ()
    """Sorted by name."""
    syntax: bytes = b""
    """Its arguments as the documentation shows them."""
    last_key_access: tuple[bytes, ...] = ()
    """How it uses its last key, where that is not as it uses the others."""
    specs: tuple[KeySpec, ...] = ()
    """Where its keys stand; made of the fields above where those say all."""
    waits: bool = False
    """True when it may wait until one of its keys has something for it."""
    level: int = PLAIN
    """From which feature level on it exists (`kv.protocol.features`)."""
    unlogged: bool = False
    """True for a READ whose answer depends on its node or on chance: never in the log (rule S4)."""

    def __post_init__(self) -> None:
        if self.first_key and not self.specs:
            # The last key is counted from the first one, unless it is counted from the end.
            last = self.last_key - self.first_key if self.last_key > 0 else self.last_key
            if not self.last_key_access:
                self.specs = (
                    KeySpec(self.key_access, self.first_key, last, self.step, notes=self.key_notes),
                )
            else:
                first = KeySpec(self.key_access, self.first_key, notes=self.key_notes)
                self.specs = first, KeySpec(self.last_key_access, self.last_key)

    def check_arity(self, argc: int) -> bool:
        """Tell whether `argc` words, the name among them, suit this command."""
        arity = self.arity
        return argc == arity if arity >= 0 else argc >= -arity
