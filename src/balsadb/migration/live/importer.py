"""The passes of an import from a running source.

The copy pass scans the source and copies the keys that the target lacks. The compare pass scans the target,
in on-disk order, and compares each key with the source. Keyspace notifications report concurrent client
writes, which are copied between batches. The last pass scans the source again, for keys that the target has
lost since they were copied.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, Final, TypeAlias

from balsadb.errors import CommandError
from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.features import ROBUST
from balsadb.kv.rdb.payload import relabel, unseal
from balsadb.migration.failures import Failures
from balsadb.migration.live.copying import Copier, Outcome
from balsadb.migration.live.following import Follower
from balsadb.migration.live.pool import Pool
from balsadb.migration.live.server import SCANNED, Counts, SourceUnreachable
from balsadb.migration.live.source import Source
from balsadb.migration.selection import Selection
from balsadb.migration.target import Target, is_refusal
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
STREAMS_MAX: Final = 100_000
"""Maximum number of streams with consumer groups to track. With more, all keys are compared again."""

_Work: TypeAlias = Callable[[Copier, list[bytes]], Outcome]


class Importer:
    """Copies a source into a cluster. Database numbers are those of the source."""

    def __init__(self, source: Source, target: Target, selection: Selection) -> None:
        self.source = source
        self.failures = Failures()
        self._target = target
        self._selection = selection
        self._followers: list[Follower] = []
        self._copiers: dict[int, Copier] = {}
        """One `Copier` for each source database that has had keys during this import."""
        self._has_gap = False
        self._pool: Pool[Outcome] = Pool(THREADS)
        self._streams: set[tuple[int, bytes]] = set()
        """The (database, key) of each stream with consumer groups.

        These are compared again at the end, because XREADGROUP, XACK and XCLAIM send no keyspace
        notification.
        """

    # ------------------------------------------------------------------------ steps

    def databases(self) -> dict[int, Counts]:
        """Return the selected databases that have keys in the source."""
        return {n: counts for n, counts in self.source.databases().items() if self._selection.takes(n)}

    def check(self, resume: bool) -> None:
        """Check the source, the login and the target databases before anything is written."""
        self.source.verify()
        self.source.check_unsplit()
        self._target.check_login()
        for number in [self._selection.target(number) for number in self.databases()]:
            if not resume:
                advice = "--continue makes it the same as that of the source, and removes what is not there"
                self._target.check_empty(number, advice)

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

    def copy(self, progress: Progress, is_new: bool = False) -> int:
        """Copy the keys that the target lacks; return how many. With `is_new`, assume that it lacks all."""
        work = Copier.copy if is_new else Copier.copy_missing
        return self._pass(progress, "copied", self.source.scan, work)

    def compare(self, progress: Progress) -> int:
        """Synchronize every key of the target with the source; return how many differed."""
        return self._pass(progress, "compared", self._scan_here, Copier.sync)

    def restore(self) -> int:
        """Copy again the keys that the target has lost, as by eviction; return how many."""
        lost = 0
        for number in self.databases():
            missing = chain.from_iterable(map(self._copier(number).missing, self.source.scan(number)))
            while keys := list(islice(missing, PASSED_GROUPS * SCANNED)):
                self.catch_up()  # a key that a client has just created is not lost
                lost += self._sync(number, _grouped(keys), Copier.copy_missing)
        return lost

    def may_lack_keys(self) -> bool:
        """Return whether the source may have changes that no keyspace notification has reported."""
        # A source that is a replica sends no keyspace notifications during a full resynchronization.
        return (
            self.has_gap()
            or self.has_untracked_changes
            or any(server.is_replica for server in self.source.servers)
        )

    def shortfall(self, count: Callable[[Counts], int]) -> int:
        """Return how many fewer keys the target has than the source.

        `count` selects the field of a source database's `Counts` that is compared with the target's DBSIZE.
        """
        return sum(
            max(0, count(counts) - self._target.clerk(self._selection.target(number)).execute("DBSIZE"))
            for number, counts in self.databases().items()
        )

    def catch_up(self) -> int:
        """Copy the keys that changed since the last call; return how many."""
        count = 0
        for follower in self._followers:
            for number, keys in follower.take().items():
                self._sync(number, _grouped(keys))
                count += len(keys)
        return count

    def catch_up_groups(self) -> int:
        """Synchronize the streams that have consumer groups; return how many differed."""
        return sum(
            self._sync(number, _grouped([key for database, key in self._streams if database == number]))
            for number in list(self._copiers)
        )

    @property
    def has_untracked_changes(self) -> bool:
        """Whether some of the source's changes aren't tracked, so that only comparing all keys finds them."""
        return not self._followers or len(self._streams) >= STREAMS_MAX

    def has_gap(self) -> bool:
        """Return whether the source's keyspace notifications may have been lost since `forget_gap`."""
        for follower in self._followers:
            self._has_gap |= follower.take_gap()
        return self._has_gap

    def forget_gap(self) -> None:
        """Reset `has_gap` before a full comparison, which finds the changes whose notifications were lost."""
        self.has_gap()
        self._has_gap = False

    def databases_only_here(self) -> list[int]:
        """Return the selected databases that have keys in the target, but had none in the source."""
        here = self._target.databases_with_keys()
        if (only := self._selection.only) is not None:
            here &= {self._selection.target(only)}
        return sorted(here - set(map(self._selection.target, self._copiers)))

    def copy_functions(self) -> None:
        """Copy the source's function libraries, if it has any."""
        try:
            for payload in dict.fromkeys(server.ask(0, "FUNCTION", "DUMP") for server in self.source.servers):
                if unseal(known := relabel(payload, ROBUST)):
                    self._target.clerk(0).execute("FUNCTION", "RESTORE", known, "REPLACE")
        except CommandFailed:
            self.failures.add_other("the functions", "their payload is damaged, or of an unknown version")
        except CommandError as error:
            if not is_refusal(error):
                raise
            if not str(error).startswith("ERR unknown command"):  # Redis before 7.0 has no functions
                self.failures.add_other("the functions", str(error))

    def close(self) -> None:
        """Close all connections, and restore the source's `notify-keyspace-events`."""
        self._pool.stop()
        self._stop_following()
        self.source.close()
        self._target.close()
        self._pool.join(JOIN_SECONDS)

    # ---------------------------------------------------------------------- helpers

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
        advance = partial(progress.advance, progress.add_task(what, total=sum(counts.values())))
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
                    self.catch_up()
        return differed

    def _scan_here(self, database: int) -> Iterator[list[bytes]]:
        return _grouped(self._target.clerk(self._selection.target(database)).scan(count=SCANNED))

    def _copier(self, database: int) -> Copier:
        if database not in self._copiers:
            into = self._selection.target(database)
            self._copiers[database] = Copier(self.source, database, self._target, into)
        return self._copiers[database]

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
            return len(outcome.differed)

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
        self.failures.forget(database, outcome.keys)
        self.failures.add(database, outcome.failed)
        if len(self._streams) < STREAMS_MAX:
            self._streams.update((database, key) for key in outcome.streams)


def _grouped(keys: Iterable[bytes]) -> Iterator[list[bytes]]:
    rest = iter(keys)
    while group := list(islice(rest, SCANNED)):
        yield group
