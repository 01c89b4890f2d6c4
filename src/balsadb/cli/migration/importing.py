"""`balsadb import`: everything that a Redis holds, while its clients go on.

One pass goes through the keys of the Redis and copies those that are missing here. Another one goes through
the keys here, in the order in which they lie on disk, and compares each with the Redis. Keyspace events tell
what clients change meanwhile, which is copied in between. What differs for more than a moment is copied once
more, or named at the end. With `--follow` a switch-over waits for the last changes only.
"""

from __future__ import annotations

import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, Final, TypeAlias

from balsadb.cli.clerk import make_clerk
from balsadb.cli.contact import Contact
from balsadb.cli.migration.copying import Copier, Outcome
from balsadb.cli.migration.following import Follower
from balsadb.cli.migration.source import SCANNED, Source
from balsadb.cli.output import say
from balsadb.client.ask import parse_info
from balsadb.client.blocking import BlockingClerk
from balsadb.errors import CommandError, UsageError
from balsadb.kv.databases import DATABASES
from balsadb.printable import printable

if TYPE_CHECKING:
    from rich.progress import Progress

THREADS: Final = 4
"""How many copy at a time; each waits for the Redis or for us most of the time."""
WAITING_MAX: Final = 4 * THREADS
"""Groups of keys that may wait for them."""
PASSED_GROUPS: Final = 256
"""Groups of keys that a pass goes through before it copies what has changed meanwhile."""
ROUNDS_MAX: Final = 20
"""How often what has changed meanwhile is copied after a pass."""
COMPARISONS_MAX: Final = 3
"""How often everything is compared where changes can't be followed."""
FEW: Final = 1_000
"""So few changed keys end these rounds."""
STREAMS_MAX: Final = 100_000
"""Streams with consumer groups that are remembered. With more a switch-over compares everything."""
FAILED_MAX: Final = 10_000
"""Keys that are remembered as not copied. Further failures are only counted, and the import fails."""
NO_FUNCTIONS_BYTES: Final = 10
"""A dump without functions has only a version and a checksum."""
SHOWN: Final = 10
PAUSE_SECONDS: Final = 0.5

_Work: TypeAlias = Callable[[Copier, list[bytes]], Outcome]


class Importer:
    """Copies one Redis into a cluster."""

    def __init__(self, source: Source, contact: Contact, seconds: float) -> None:
        self._source = source
        self._contact = contact
        self._seconds = seconds
        self._follower: Follower | None = None
        self._clerks: dict[int, BlockingClerk] = {}
        self._copiers: dict[tuple[int, int], Copier] = {}
        """By thread and database."""
        self._has_gap = False
        self._seen: set[int] = set()
        self._stack = ExitStack()
        self._pool = self._stack.enter_context(ThreadPoolExecutor(THREADS))
        self._streams: set[tuple[int, bytes]] = set()
        """Database and key of streams with consumer groups: XREADGROUP, XACK and XCLAIM cause no events."""
        self.failed: dict[tuple[int, bytes], str] = {}
        """By database: keys that can't be here what they are there, and why."""
        self.more_failures = 0
        """Those for which `failed` had no room. Whether their keys have come since is not known."""

    # ------------------------------------------------------------------------ steps

    def check(self, goes_on: bool) -> dict[int, int]:
        """Return how many keys each database of the Redis has. Raises UsageError if they can't come."""
        there = self._source.databases()
        if too_high := [number for number in there if number >= DATABASES]:
            raise UsageError(
                f"the Redis has a database {too_high[0]}; here they go from 0 to {DATABASES - 1}"
            )
        for number in there:
            if (count := self._clerk(number).execute("DBSIZE")) and not goes_on:
                raise UsageError(
                    f"database {number} has {count:,} keys here already. --continue makes it the same as "
                    "that of the Redis, and removes what is not there"
                )
        return there

    def follow(self) -> str:
        """Note what clients change from here on; return why that can't be, or nothing."""
        follower = Follower(self._source)
        try:
            follower.start()
        except CommandError as error:
            return str(error)
        self._follower = follower
        self._stack.callback(follower.stop)
        return ""

    def copy(self, progress: Progress, is_new: bool = False) -> int:
        """Copy the keys that are missing here; return how many. `is_new`: all of them are."""
        return self._pass(
            progress, "copied", self._scan_there, Copier.copy if is_new else Copier.copy_missing
        )

    def compare(self, progress: Progress) -> int:
        """Make the keys that are here what they are there; return how many differed."""
        return self._pass(progress, "compared", self._scan_here, Copier.sync)

    def may_lack_keys(self) -> bool:
        """Tell whether the Redis may have keys or values that no pass has seen and no event has named."""
        # A replica that loads its master's data anew publishes no events.
        return self.has_gap() or self.is_blind or self._source.is_replica()

    def has_fewer_keys(self) -> bool:
        """Tell whether a database has fewer keys here than there."""
        there = self._source.databases()
        return any(self._clerk(number).execute("DBSIZE") < count for number, count in there.items())

    def catch_up(self) -> int:
        """Copy what was changed since the last time; return how many keys that were."""
        if self._follower is None:
            return 0
        changed = self._follower.take()
        for number, keys in changed.items():
            self._sync(number, _grouped(keys))
        return sum(map(len, changed.values()))

    def catch_up_groups(self) -> int:
        """Copy what consumer groups have done; return how many streams differed."""
        return sum(
            self._sync(number, _grouped([key for database, key in self._streams if database == number]))
            for number in range(DATABASES)
        )

    @property
    def is_blind(self) -> bool:
        """Tell whether only a comparison finds some changes, however well the connection holds."""
        return self._follower is None or len(self._streams) >= STREAMS_MAX

    def has_gap(self) -> bool:
        """Tell whether events since `forget_gap` may be lost."""
        self._has_gap |= self._follower is not None and self._follower.take_gap()
        return self._has_gap

    def forget_gap(self) -> None:
        """Note that a comparison of everything begins."""
        self.has_gap()
        self._has_gap = False

    def databases_only_here(self) -> list[int]:
        """Return those with keys here that the Redis did not have during this import."""
        here = {
            int(name.removeprefix("db")) for name in parse_info(self._clerk(0).execute("INFO", "keyspace"))
        }
        return sorted(here - self._seen)

    def copy_functions(self) -> str:
        """Copy the libraries of functions, if the Redis knows some; return why that can't be, or nothing."""
        try:
            payload = self._source.ask("FUNCTION", "DUMP")
        except CommandError as error:
            return str(error) if error.code == "NOPERM" else ""  # unknown before Redis 7.0
        if len(payload) <= NO_FUNCTIONS_BYTES:
            return ""
        try:
            self._clerk(0).execute("FUNCTION", "RESTORE", payload, "REPLACE")
        except CommandError as error:
            return str(error)
        return ""

    def close(self) -> None:
        """End all connections, and leave the settings of the Redis as they were."""
        self._stack.close()
        for copier in self._copiers.values():
            copier.close()
        for clerk in self._clerks.values():
            clerk.close()
        self._source.close()

    # ------------------------------------------------------------------------ parts

    def _pass(
        self, progress: Progress, what: str, scan: Callable[[int], Iterator[list[bytes]]], work: _Work
    ) -> int:
        """Go through all databases that have keys in the Redis or have had some; return how many differed."""
        counts = self.check(True)
        self._seen.update(counts)
        advance = partial(progress.advance, progress.add_task(what, total=sum(counts.values())))
        differed = 0
        for number in sorted(self._seen):
            groups = scan(number)
            for rounds, first in enumerate(groups):
                differed += self._sync(
                    number, chain([first], islice(groups, PASSED_GROUPS - 1)), work, advance
                )
                # No group is under way, whose older values would overwrite these. Past the keys that there
                # were, a scan here would go on for ever through those that are brought for it.
                if rounds * PASSED_GROUPS * SCANNED <= counts.get(number, 0):
                    self.catch_up()
        return differed

    def _scan_there(self, database: int) -> Iterator[list[bytes]]:
        source = self._source.copy()
        source.select(database)
        yield from source.scan()
        source.close()

    def _scan_here(self, database: int) -> Iterator[list[bytes]]:
        return _grouped(self._clerk(database).scan(count=SCANNED))

    def _sync(
        self,
        database: int,
        groups: Iterable[list[bytes]],
        work: _Work = Copier.sync,
        done: Callable[[int], None] = lambda _: None,
    ) -> int:
        """Have groups of keys copied, some at a time; return how many keys differed."""
        waiting: deque[tuple[int, Future[Outcome]]] = deque()
        differed = 0

        def finish() -> int:
            count, future = waiting.popleft()
            outcome = future.result()
            self._note(database, outcome)
            done(count)
            return len(outcome.differed)

        for keys in groups:
            waiting.append((len(keys), self._pool.submit(self._work, work, database, keys)))
            if len(waiting) == WAITING_MAX:
                differed += finish()
        while waiting:
            differed += finish()
        return differed

    def _note(self, database: int, outcome: Outcome) -> None:
        self._seen.add(database)
        for key in outcome.keys if self.failed else ():
            self.failed.pop((database, key), None)
        for key, reason in outcome.failed.items():
            if len(self.failed) < FAILED_MAX:
                self.failed[database, key] = reason
            else:
                self.more_failures += 1
        if len(self._streams) < STREAMS_MAX:
            self._streams.update((database, key) for key in outcome.streams)

    def _work(self, work: _Work, database: int, keys: list[bytes]) -> Outcome:
        place = threading.get_ident(), database
        if place not in self._copiers:
            self._copiers[place] = Copier(self._source, self._clerk(database), database)
        return work(self._copiers[place], keys)

    def _clerk(self, database: int) -> BlockingClerk:
        if database not in self._clerks:
            self._clerks[database] = make_clerk(BlockingClerk, self._contact, self._seconds, database)
        return self._clerks[database]


def _grouped(keys: Iterable[bytes]) -> Iterator[list[bytes]]:
    rest = iter(keys)
    while group := list(islice(rest, SCANNED)):
        yield group


def import_(url: str, contact: Contact, seconds: float, goes_on: bool, follows: bool) -> bool:
    """Copy a Redis into a cluster and compare them; True when they are equal."""
    source = Source(url)
    importer = Importer(source, contact, seconds)
    try:
        importer.check(goes_on)
        if reason := importer.follow():
            say(f"What clients change meanwhile can't be followed ({reason}), so stop them first.")
        with show_progress() as progress:
            importer.copy(progress, is_new=not goes_on)
            differed = _compare(importer, progress)
            if follows:
                _follow(importer)
                if importer.may_lack_keys():
                    differed = _compare(importer, progress)
            refusal = importer.copy_functions()
            differed += _finish(importer)
        return _conclude(importer, source, differed, refusal)
    except KeyboardInterrupt:
        say("Interrupted. The same command with --continue goes on.", error=True)
        raise
    finally:
        importer.close()


def _catch_up(importer: Importer) -> None:
    for _ in range(ROUNDS_MAX):
        if importer.catch_up() < FEW:
            return


def _follow(importer: Importer) -> None:
    """Copy changes until Ctrl-C, which lets the round end: its keys would not be named again."""
    stopping = False

    def stop(*_: object) -> None:
        nonlocal stopping
        stopping = True
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a second one interrupts

    before = signal.signal(signal.SIGINT, stop)
    try:
        say("In step with the Redis. Stop the programs that write to it, then press Ctrl-C here.")
        sys.stdout.flush()
        while not stopping:
            importer.catch_up()
            time.sleep(PAUSE_SECONDS)
    finally:
        signal.signal(signal.SIGINT, before)
    say("")


def _compare(importer: Importer, progress: Progress) -> int:
    """Compare everything until nothing differs or no change was missed; return how many keys still do."""
    differed = 0
    for _ in range(COMPARISONS_MAX):
        searches = importer.may_lack_keys()
        importer.forget_gap()
        differed = importer.copy(progress) if searches else 0
        differed += importer.compare(progress)
        _catch_up(importer)
        if not searches and importer.has_fewer_keys():
            importer.copy(progress)
        if not importer.has_gap() and (not importer.is_blind or (searches and not differed)):
            return 0
    return differed


def _finish(importer: Importer) -> int:
    """Copy the last changes; return how many keys clients still change."""
    changed = 0
    for _ in range(ROUNDS_MAX):
        changed = importer.catch_up() + importer.catch_up_groups()
        if not changed:
            break
        time.sleep(PAUSE_SECONDS)
    return changed


def _conclude(importer: Importer, source: Source, differed: int, refusal: str) -> bool:
    """Say how it ended; `refusal` is why functions could not be copied."""
    for number in importer.databases_only_here():
        say(f"Database {number} has keys here and none in the Redis; it is left as it is.")
    if refusal:
        say(f"not copied: the functions: {refusal}", error=True)
    keys = sum(source.databases().values())
    for (_, key), reason in list(importer.failed.items())[:SHOWN]:
        say(printable(f"not copied: {key.decode(errors='backslashreplace')}: {reason}"), error=True)
    if importer.failed:
        say(f"{len(importer.failed):,} of {keys:,} keys can't be the same here.", error=True)
    if importer.more_failures:
        say(
            f"Failures beyond the {FAILED_MAX:,} keys that are remembered: {importer.more_failures:,}. "
            "--continue compares all keys again.",
            error=True,
        )
    if importer.failed or importer.more_failures:
        return False
    if differed:
        say(f"{keys:,} keys are here. Clients still change them in the Redis: {differed:,} just now.")
        return False
    if importer.has_gap():
        say(f"{keys:,} keys are here, but the last changes may be missing. --continue compares them again.")
        return False
    say(f"All {keys:,} keys are the same in {source.name} and here.")
    return not refusal


def show_progress() -> Progress:
    """Return a bar for what is done and what there is to do."""
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

    columns = TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn()
    return Progress(*columns)
