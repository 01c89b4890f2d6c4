"""Node-local side effects of applying entries: changed keys, messages, statistics. Not replicated.

A transaction collects its own side effects, which take effect only if it commits.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from balsadb.kv.state.faults import Fault
from balsadb.protocol.reply import Publication
from balsadb.protocol.wrappers import HEADER_ARGUMENTS, ONCE, RUN_AS, inner_name

UNOWNED: Final = -1
"""Used in place of a command's position for a change that active expiry made."""

type Changes = dict[bytes, tuple[int, int]]
"""Maps a storage key to the positions, within one log entry, of the first and last command that changed
it."""
GONE: Final = -2
"""Used in place of an expiry time for a key that does not exist."""

SLOW_MAX: Final = 64
"""Limit on slow commands buffered until the node collects them. Further ones are dropped."""
SPELLINGS_MAX: Final = 1024
"""Limit on the spellings of command names with a total time of their own; further ones are normalized."""
_ONCE: Final = ONCE
_RUN_AS: Final = RUN_AS


class Stopwatch:
    """Times commands for the slow log and for INFO commandstats.

    The clock is injected and counts nanoseconds. The results differ from node to node.
    """

    __slots__ = (
        "_counted",
        "_since",
        "_totals",
        "clock",
        "is_own",
        "last",
        "limit_ns",
        "name",
        "of_all_nodes",
        "slow",
    )

    def __init__(self, clock: Callable[[], int], limit_ns: int) -> None:
        self.clock = clock
        self.last = 0
        """The clock reading at the end of the last command."""
        self.limit_ns = limit_ns
        """Commands that take at least this long are recorded as slow."""
        self.of_all_nodes = False
        """Whether commands received by other nodes are timed too."""
        self.slow: list[tuple[list[bytes], int]] = []
        """The slow commands, each with its duration in nanoseconds."""
        self.name = b""
        """The name of the last command, as its client wrote it; empty if that was a wrapper.

        A run of commands of one name is added to the totals at once, so most commands cost one comparison.
        """
        self._counted = b""
        """The name under which the current run is added to the totals."""
        self._since = 0
        """`last`, minus the duration of the current run."""
        self._totals: dict[bytes, int] = {}
        self.is_own = True
        """False while the commands of another node's clients run. They are left out of the totals."""

    def begin(self) -> None:
        """Start timing the first command of a batch."""
        now = self.clock()
        self._since += now - self.last
        self.last = now

    def set_own(self, is_own: bool) -> None:
        """Say whether the next commands are those of this node's clients."""
        self.totals()
        self.is_own = is_own

    def switch(self, argv: list[bytes], began: int) -> None:
        """Note that `argv`, which started at `began`, has another name than the command before it."""
        name = self.name = argv[0]
        if name == _RUN_AS or name == _ONCE:  # noqa: SIM109 - faster when compiled
            self.name, name = b"", inner_name(argv)
        if name != self._counted:
            self.add(self._counted, began - self._since)
            self._counted, self._since = name, began

    def add(self, name: bytes, took_ns: int) -> None:
        """Add to a command's total time."""
        if not self.is_own:
            return
        total = self._totals.get(name)
        if total is None:
            if len(self._totals) >= SPELLINGS_MAX:
                name = name.upper()
            total = self._totals.get(name, 0)
        self._totals[name] = total + took_ns

    def totals(self) -> dict[bytes, int]:
        """Return the nanoseconds that commands have run, by name in any letter case."""
        self.add(self._counted, self.last - self._since)
        self._since = self.last
        return self._totals

    def lap(self, argv: list[bytes]) -> None:
        """Time the command that has just run, and restart the clock for the next one."""
        before = self.last
        self.last = now = self.clock()
        # A ONCE around a command of the current run continues that run.
        if (
            argv
            and argv[0] != self.name
            and not (
                argv[0] == _ONCE and len(argv) > HEADER_ARGUMENTS and argv[HEADER_ARGUMENTS] == self._counted
            )
        ):
            self.switch(argv, before)
        if now - before >= self.limit_ns:
            self.note(argv, now - before)

    def take(self, other: Stopwatch) -> None:
        """Add what another stopwatch has timed."""
        for name, took_ns in other.totals().items():
            self.add(name, took_ns)
        for argv, took_ns in other.slow:
            self.note(argv, took_ns)

    def note(self, argv: list[bytes], took_ns: int) -> None:
        """Record a slow command."""
        if len(self.slow) < SLOW_MAX:
            self.slow.append((argv, took_ns))


class Observations:
    """Side effects that are collected while entries are applied, and then consumed by the replica."""

    __slots__ = (
        "awaited",
        "changes",
        "database_replaced",
        "every",
        "evicted",
        "expired",
        "failed_reads",
        "following",
        "hits",
        "messages",
        "misses",
        "overrides",
        "reading",
        "reads",
        "stopwatch",
        "tracking",
        "uses",
        "writes",
    )

    def __init__(self) -> None:
        self.awaited: dict[bytes, Any] = {}
        """Storage keys on which clients are blocked."""
        self.tracking = False
        """True while any client of this node uses CLIENT TRACKING."""
        self.following = False
        """True while the change feed is enabled (`kv.state.change_feed`)."""
        self.every = False
        """True while changes to all keys are recorded, not only to keys on which clients are blocked."""
        self.changes: Changes = {}
        """The recorded key changes, in the order of each key's first change."""
        self.reads: list[tuple[int, bytes]] = []
        """Keys that scripts have read while client tracking is on, each with the script's batch position.
        The reads that are interleaved with an entry have the numbers -1, -2 and so on instead."""
        self.database_replaced = False
        """True if a database was flushed or swapped, so that any key may have changed."""
        self.messages: list[Publication] = []
        """Published messages, including keyspace notifications."""
        self.failed_reads: list[Fault] = []
        """Reads that have raised an exception."""
        self.overrides: dict[bytes, bytes] = {}
        """What `derived_settings.still_evicting` has found, until the node logs it."""
        self.reading = True
        """False during lookups that must not count as keyspace hits or misses."""
        self.hits = self.misses = self.expired = self.evicted = 0
        """Totals since the node started: keyspace hits, keyspace misses, expired keys and evicted keys."""
        self.uses: list[bytes] | None = None
        """The storage keys that were read, for the eviction policies; None while no policy needs them."""
        self.writes: dict[bytes, int] | None = None
        """The storage keys that have changed, each with its expiry time or `GONE`. Only a leader that keeps
        `uses` has these, and only its `uses` include the reads of logged commands."""
        self.stopwatch: Stopwatch | None = None
        """Times commands for the slow log. None if timing is off, and in a transaction's `Observations`."""

    def follow(self, outer: Observations) -> None:
        """Configure a transaction's `Observations` to record the same things as the enclosing `outer`."""
        self.awaited = outer.awaited
        self.uses = outer.uses if outer.reading or outer.writes is not None else None
        self.writes = None if outer.writes is None else {}
        self.want(outer.tracking, outer.following)

    def discard(self) -> None:
        """Clear the key changes, reads and messages that a transaction has recorded."""
        self.changes.clear()
        self.database_replaced = False
        if self.reads or self.messages:
            self.reads, self.messages = [], []

    def want(self, tracking: bool, following: bool) -> None:
        """Set whether key changes are recorded for CLIENT TRACKING and for the change feed."""
        self.tracking, self.following, self.every = tracking, following, tracking or following

    def note(self, name: bytes, position: int) -> None:
        """Record a command's change to a key, if blocked clients, tracking or the change feed need it."""
        if self.every or (len(self.awaited) > 0 and name in self.awaited):
            first = self.changes.get(name)
            self.changes[name] = (position if first is None else first[0]), position

    def used(self, name: bytes) -> None:
        """Record that a key was read."""
        uses = self.uses
        if uses is not None and (self.reading or self.writes is not None):
            uses.append(name)

    def wrote(self, name: bytes, deadline_ms: int) -> None:
        """Record that a key has changed, and now has this expiry time or is `GONE`."""
        writes = self.writes
        if writes is not None:
            writes[name] = deadline_ms

    def found(self, name: bytes, exists: bool) -> None:
        """Record a lookup of a key's value. Unlike one of its type or TTL, that counts as a use."""
        if not exists:
            self.misses += self.reading
            return
        self.hits += self.reading
        if self.uses is not None:
            self.used(name)

    def count(self, found: bool) -> None:
        """Count a keyspace hit or miss, if the lookup is a client's read."""
        if not self.reading:
            return
        if found:
            self.hits += 1
        else:
            self.misses += 1

    def disown(self) -> None:
        """Mark the key changes recorded so far as made by active expiry, not by a command."""
        for name in self.changes:
            self.changes[name] = UNOWNED, UNOWNED

    def take(self, inner: Observations) -> None:
        """Add the side effects that a committed transaction has collected to this instance's."""
        if len(inner.changes) > 0:
            for name, (first, last) in inner.changes.items():
                self.changes[name] = self.changes.get(name, (first, last))[0], last
        if self.writes is not None and inner.writes:
            self.writes.update(inner.writes)
        self.database_replaced |= inner.database_replaced
        if inner.reads or inner.messages:
            self.reads += inner.reads
            self.messages += inner.messages
