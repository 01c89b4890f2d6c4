"""The passes of an import from a running source.

The first copy scans the source. A comparison scans the source for keys that the target lacks, and then the
target, in on-disk order, to compare each key with the source. Keyspace notifications report concurrent client
writes, which are copied between batches.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, Final, NamedTuple

from balsadb.errors import CommandError, UsageError
from balsadb.migration.failures import Failures
from balsadb.migration.live.copying import Copier, Outcome
from balsadb.migration.live.following import Follower
from balsadb.migration.live.functions import Functions
from balsadb.migration.live.key_set import KeySet
from balsadb.migration.live.pool import Pool
from balsadb.migration.live.server import SCANNED, Counts, SourceUnreachable
from balsadb.migration.live.source import Source
from balsadb.migration.live.standstill import Motion, Position
from balsadb.migration.selection import Selection
from balsadb.migration.target import Target
from balsadb.util.printable import say

if TYPE_CHECKING:
    from rich.progress import Progress

THREADS: Final = 4
"""Number of worker threads. They mostly wait for the network, so the GIL is not a bottleneck."""
JOIN_SECONDS: Final = 0.5
"""How long the end of an import waits for each thread. One that is connecting can't be interrupted."""
IN_FLIGHT_MAX: Final = 4 * THREADS
"""Maximum number of key batches in flight."""
PASSED_GROUPS: Final = 256
"""Number of key batches after which a scan pauses to copy the keys that clients have changed."""

type _Work = Callable[[Copier, list[bytes]], Outcome]


class Mark(NamedTuple):
    """What is known of the source's writes up to one moment."""

    positions: list[Position]
    announced: int
    """The number of writes that keyspace notifications have reported."""


class Importer:
    """Copies a source into a cluster. Database numbers are those of the source."""

    def __init__(self, source: Source, target: Target, selection: Selection) -> None:
        self.source = source
        self.failures = Failures()
        self.target = target
        self._selection = selection
        self._followers: list[Follower] = []
        self._copiers: dict[int, Copier] = {}
        """One `Copier` for each source database that has had keys during this import."""
        self._pool: Pool[Outcome] = Pool(THREADS)
        self._functions = Functions(source, target)
        self._streams = KeySet()
        """Streams with consumer groups, for which XREADGROUP, XACK and XCLAIM send no notification."""

    # ------------------------------------------------------------------------ steps

    def databases(self) -> dict[int, Counts]:
        """Return the selected databases that have keys in the source."""
        return {n: counts for n, counts in self.source.databases().items() if self._selection.takes(n)}

    def check(self, resume: bool) -> None:
        """Check the source, the login and the target databases before anything is written."""
        self.source.verify()
        self.source.check_unsplit()
        self.target.check_login()
        for number in self.databases():
            self._copier(number)
            if not resume:
                advice = "--continue makes it the same as that of the source, and removes what is not there"
                self.target.check_empty(self._selection.target(number), advice)
        if problem := self._find_foreign_database():
            raise UsageError(problem)
        for server in self.source.servers:
            server.wait_for_master(server.replication_offset())
        self.source.check_master()

    def follow(self) -> str:
        """Start tracking client writes; return why that is impossible, or "" on success."""
        try:
            for server in self.source.servers:
                self._followers.append(Follower(server, self._selection.only))
                self._followers[-1].start()
        except CommandError as error:
            self._stop_following()
            return str(error)
        return ""

    def copy(self, progress: Progress) -> None:
        """Copy all keys into empty databases."""
        self._pass(progress, "copied", self.source.scan, Copier.copy)

    def compare(self, progress: Progress) -> int:
        """Make every key of either side the same on both, and copy the functions; return how many differed.

        This tries every key again, so it replaces `failures`.
        """
        self.failures = Failures()
        differed = self._pass(progress, "looked up", self.source.scan, Copier.copy_missing)
        differed += self._pass(progress, "compared", self._scan_here, Copier.sync)
        self._functions.copy(self.failures)
        return differed

    def catch_up(self) -> int:
        """Copy the keys that notifications have named since the last call; return how many differed."""
        return sum(self._sync_all(follower.take()) for follower in self._followers)

    def catch_up_groups(self) -> None:
        """Copy the changes to consumer groups."""
        streams, self._streams = self._streams, KeySet()
        self._sync_all(streams)

    def take_gap(self) -> bool:
        """Return whether keyspace notifications are known to have missed changes since the last call."""
        return sum(follower.take_gap() for follower in self._followers) > 0

    def mark(self) -> Mark:
        """Return the present moment, for `motion_since`."""
        return Mark(self.source.positions(), sum(follower.count_writes() for follower in self._followers))

    def motion_since(self, before: Mark) -> Motion:
        """Return whether clients have written to the selected databases of the source."""
        now = self.mark()
        if now.announced > before.announced:
            return Motion.WRITTEN
        motion = max(map(Position.motion_since, now.positions, before.positions, strict=True))
        # A server counts the changes to all its databases together.
        return motion if self._selection.only is None else min(motion, Motion.UNKNOWN)

    def find_miscount(self) -> str:
        """Return what the numbers of keys say against the two sides being equal, or ""."""
        missing = sum(
            max(0, counts.persistent - self.target.clerk(self._selection.target(number)).execute("DBSIZE"))
            for number, counts in self.databases().items()
        )
        if missing:
            return f"The source counts more keys, and at least {missing:,} of them are not here."
        problem = self._find_foreign_database()
        return problem and f"{problem.capitalize()}."

    def close(self) -> None:
        """Close all connections, and restore the source's `notify-keyspace-events`."""
        self._pool.stop()
        self._stop_following()
        self.source.close()
        self.target.close()
        self._pool.join(JOIN_SECONDS)

    # ---------------------------------------------------------------------- helpers

    def _find_foreign_database(self) -> str:
        """Name a selected database that has keys in the target, but has had none in the source."""
        here = self.target.databases_with_keys()
        if (only := self._selection.only) is not None:
            here &= {self._selection.target(only)}
        for number in sorted(here - set(map(self._selection.target, self._copiers))):
            return (
                f"database {number} has keys here and none in the source; remove them, "
                "or import the other databases one at a time with --from-db"
            )
        return ""

    def _stop_following(self) -> None:
        while self._followers:
            try:
                self._followers.pop().stop()
            except SourceUnreachable as error:
                say(str(error), error=True)

    def _pass(
        self, progress: Progress, what: str, scan: Callable[[int], Iterator[list[bytes]]], work: _Work
    ) -> int:
        """Run `work` on each database that has or had keys in the source; return how many keys differed."""
        self.source.verify()
        counts = {number: counts.keys for number, counts in self.databases().items()}
        task = progress.add_task(what, total=sum(counts.values()))
        advance = partial(progress.advance, task)
        differed = 0
        for number in sorted({*counts, *self._copiers}):
            groups = scan(number)
            for rounds, first in enumerate(groups):
                differed += self._sync(
                    number, chain([first], islice(groups, PASSED_GROUPS - 1)), work, advance
                )
                # No batch is in flight now that could overwrite newer values, so copy the keys that clients
                # have changed. Stop doing so once the scan has covered the source's initial number of keys:
                # otherwise a scan of the target could keep finding newly copied keys and never end.
                if rounds * PASSED_GROUPS * SCANNED <= counts.get(number, 0):
                    differed += self.catch_up()
        progress.remove_task(task)
        return differed

    def _scan_here(self, database: int) -> Iterator[list[bytes]]:
        return _grouped(self.target.clerk(self._selection.target(database)).scan(count=SCANNED))

    def _copier(self, database: int) -> Copier:
        if database not in self._copiers:
            into = self._selection.target(database)
            self._copiers[database] = Copier(self.source, database, self.target, into)
        return self._copiers[database]

    def _sync_all(self, keys: KeySet) -> int:
        return sum(self._sync(number, _grouped(some)) for number, some in keys.by_database.items())

    def _sync(
        self,
        database: int,
        groups: Iterable[list[bytes]],
        work: _Work = Copier.sync,
        done: Callable[[int], None] = lambda _: None,
    ) -> int:
        """Run `work` on batches of keys in the thread pool; return how many keys differed."""
        copier = self._copier(database)
        waiting: deque[tuple[list[bytes], Callable[[], Outcome]]] = deque()
        in_flight: set[bytes] = set()
        differed = 0

        def finish() -> int:
            keys, wait = waiting.popleft()
            outcome = wait()
            in_flight.difference_update(keys)
            self._record(database, outcome)
            done(len(keys))
            return outcome.differed

        for group in groups:
            # SCAN may return a key twice, and two threads must not write the slices of one key.
            keys = [key for key in dict.fromkeys(group) if key not in in_flight]
            in_flight.update(keys)
            waiting.append((keys, self._pool.submit(partial(work, copier, keys))))
            if len(waiting) == IN_FLIGHT_MAX:
                differed += finish()
        while waiting:
            differed += finish()
        return differed

    def _record(self, database: int, outcome: Outcome) -> None:
        self.failures.add(database, outcome.failed)
        for key in outcome.streams:
            self._streams.add(database, key)


def _grouped(keys: Iterable[bytes]) -> Iterator[list[bytes]]:
    rest = iter(keys)
    while group := list(islice(rest, SCANNED)):
        yield group
