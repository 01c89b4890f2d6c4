"""What this node's clients want to know of the entries that it applies. No part of the state.

A transaction collects for itself, and what it has collected counts if and only if it commits.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from balsadb.kv.protocol.reply import Publication
from balsadb.kv.state.faults import Fault

UNOWNED: Final = -1
"""Position of a change that no command has made: the key has expired."""

Changes: TypeAlias = dict[bytes, tuple[int, int]]
"""By the name of a record: positions of the first and the last command of the entry that changed it."""


SLOW_MAX: Final = 64
"""Slow commands that are noted until they are taken; past it none."""


class Stopwatch:
    """Finds commands that take long to run, for the log of slow ones.

    Its clock comes from outside and counts nanoseconds. What it finds differs from node to node.
    """

    __slots__ = ("clock", "last", "limit_ns", "of_all_nodes", "slow")

    def __init__(self, clock: Callable[[], int], limit_ns: int) -> None:
        self.clock = clock
        self.last = 0
        """When the newest command ended."""
        self.limit_ns = limit_ns
        """Commands that take as long are noted."""
        self.of_all_nodes = False
        """Whether commands that came to other nodes are timed, too."""
        self.slow: list[tuple[list[bytes], int]] = []
        """Each with its time."""

    def begin(self) -> None:
        """Start the clock for the first one of several commands."""
        self.last = self.clock()

    def lap(self, argv: list[bytes]) -> None:
        """Take the time of a command that has just run, and start the clock for the next one.

        Loops that every command passes do this themselves, without a call.
        """
        before, self.last = self.last, self.clock()
        if self.last - before >= self.limit_ns:
            self.note(argv, self.last - before)

    def note(self, argv: list[bytes], took_ns: int) -> None:
        """Note a command that took long."""
        if len(self.slow) < SLOW_MAX:
            self.slow.append((argv, took_ns))


class SideEffects:
    """Collected while entries are applied, and taken by the replica."""

    __slots__ = (
        "awaited",
        "changes",
        "database_replaced",
        "every",
        "expired",
        "failed_reads",
        "following",
        "hits",
        "messages",
        "misses",
        "reading",
        "reads",
        "stopwatch",
        "tracking",
    )

    def __init__(self) -> None:
        self.awaited: dict[bytes, Any] = {}
        """Names of the records for which clients wait."""
        self.tracking = False
        """True while clients of this node track keys."""
        self.following = False
        """True while the cluster keeps changes for clients that follow them (`kv.state.change_feed`)."""
        self.every = False
        """True while the changes of all keys are noted."""
        self.changes: Changes = {}
        """What has happened to the keys of which clients want to hear, in the order of the first changes."""
        self.reads: list[tuple[int, bytes]] = []
        """Keys that scripts have read while `tracking`, each with the position of the script's command."""
        self.database_replaced = False
        """True when a whole database was emptied or exchanged: no name need mean the same key as before."""
        self.messages: list[Publication] = []
        """What was published."""
        self.failed_reads: list[Fault] = []
        """Reads that have raised an exception."""
        self.reading = True
        """False while a key is looked up for another reason than a client's read."""
        self.hits = self.misses = self.expired = 0
        """Since the start: keys that reads have found and not found, and keys that have expired."""
        self.stopwatch: Stopwatch | None = None
        """Times the commands; None: their time does not matter. A transaction has no own one."""

    def follow(self, outer: SideEffects) -> None:
        """Collect for a transaction what another one would."""
        self.awaited = outer.awaited
        self.want(outer.tracking, outer.following)

    def discard(self) -> None:
        """Forget what a transaction has collected."""
        self.changes.clear()
        self.database_replaced = False
        if self.reads or self.messages:
            self.reads, self.messages = [], []

    def want(self, tracking: bool, following: bool) -> None:
        """Say what clients want to hear from now on."""
        self.tracking, self.following, self.every = tracking, following, tracking or following

    def note(self, name: bytes, position: int) -> None:
        """Note that a command has changed a record, or taken it away."""
        if self.every or (len(self.awaited) > 0 and name in self.awaited):
            first = self.changes.get(name)
            self.changes[name] = (position if first is None else first[0]), position

    def count(self, found: bool) -> None:
        """Count a look at a key, if a read takes it."""
        if not self.reading:
            return
        if found:
            self.hits += 1
        else:
            self.misses += 1

    def disown(self) -> None:
        """Let what was noted so far be no command's work."""
        for name in self.changes:
            self.changes[name] = UNOWNED, UNOWNED

    def take(self, inner: SideEffects) -> None:
        """Take what a transaction has collected that was committed."""
        if len(inner.changes) > 0:
            for name, (first, last) in inner.changes.items():
                self.changes[name] = self.changes.get(name, (first, last))[0], last
        self.database_replaced |= inner.database_replaced
        if inner.reads or inner.messages:
            self.reads += inner.reads
            self.messages += inner.messages
