"""`balsadb import`: everything that a Redis holds, while its clients go on.

All keys are copied; then those that were changed meanwhile, again and again until few are left; then both are
compared key by key. What differs for more than a moment is copied once more, or named at the end.
With `--follow` changes are copied after that, so a switch-over waits for the last changes only.
"""

from __future__ import annotations

import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from balsadb.cli.clerk import make_clerk
from balsadb.cli.contact import Contact
from balsadb.cli.migration.copying import Copier, Outcome
from balsadb.cli.migration.following import Follower
from balsadb.cli.migration.source import SCANNED, Source
from balsadb.cli.output import say
from balsadb.client.blocking import BlockingClerk
from balsadb.errors import CommandError, UsageError
from balsadb.kv.databases import DATABASES

if TYPE_CHECKING:
    from rich.progress import Progress

THREADS: Final = 4
"""How many copy at a time; each waits for the Redis or for us most of the time."""
WAITING_MAX: Final = 4 * THREADS
"""Groups of keys that may wait for them."""
ROUNDS_MAX: Final = 20
"""How often what has changed meanwhile is copied before the comparison."""
COMPARISONS_MAX: Final = 3
"""How often everything is compared where changes can't be followed."""
FEW: Final = 1_000
"""So few changed keys end these rounds."""
STREAMS_MAX: Final = 100_000
"""Streams with consumer groups that are remembered. With more a switch-over compares everything."""
SHOWN: Final = 10
PAUSE_SECONDS: Final = 0.5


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

    def copy(self, databases: Iterable[int], is_new: bool, copied: Callable[[int], None]) -> int:
        """Make all keys here what they are there; return how many differed."""
        return sum(
            self._sync(number, self._scan(number), copied, is_new)
            + (0 if is_new else self._remove_others(number))
            for number in databases
        )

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

    def misses_changes(self) -> bool:
        """Tell whether changes since `forget_gap` may be unknown, so that only a comparison finds them."""
        self._has_gap |= self._follower is None or self._follower.take_gap()
        return self._has_gap or len(self._streams) >= STREAMS_MAX

    def forget_gap(self) -> None:
        """Note that a comparison of everything begins."""
        self.misses_changes()
        self._has_gap = False

    @property
    def databases(self) -> set[int]:
        """Those that have keys in the Redis, or have had some during this import."""
        return {*self._source.databases(), *self._seen}

    def copy_functions(self) -> None:
        """Copy the libraries of functions, if the Redis knows some."""
        with suppress(CommandError):
            if payload := self._source.ask("FUNCTION", "DUMP"):
                self._clerk(0).execute("FUNCTION", "RESTORE", payload, "REPLACE")

    def close(self) -> None:
        """End all connections, and leave the settings of the Redis as they were."""
        self._stack.close()
        for copier in self._copiers.values():
            copier.close()
        for clerk in self._clerks.values():
            clerk.close()
        self._source.close()

    # ------------------------------------------------------------------------ parts

    def _scan(self, database: int) -> Iterator[list[bytes]]:
        source = self._source.copy()
        source.select(database)
        yield from source.scan()
        source.close()

    def _sync(
        self,
        database: int,
        groups: Iterable[list[bytes]],
        copied: Callable[[int], None] = lambda _: None,
        is_new: bool = False,
    ) -> int:
        """Have groups of keys copied, some at a time; return how many keys differed."""
        waiting: deque[tuple[list[bytes], Future[Outcome]]] = deque()
        differed = 0

        def finish() -> int:
            keys, future = waiting.popleft()
            outcome = future.result()
            self._note(database, keys, outcome)
            copied(len(keys))
            return len(outcome.differed)

        for keys in groups:
            waiting.append((keys, self._pool.submit(self._copy_group, database, keys, is_new)))
            if len(waiting) == WAITING_MAX:
                differed += finish()
        while waiting:
            differed += finish()
        return differed

    def _note(self, database: int, keys: list[bytes], outcome: Outcome) -> None:
        self._seen.add(database)
        for key in keys if self.failed else ():
            self.failed.pop((database, key), None)
        self.failed.update({(database, key): reason for key, reason in outcome.failed.items()})
        if len(self._streams) < STREAMS_MAX:
            self._streams.update((database, key) for key in outcome.streams)

    def _copy_group(self, database: int, keys: list[bytes], is_new: bool) -> Outcome:
        place = threading.get_ident(), database
        if place not in self._copiers:
            self._copiers[place] = Copier(self._source, self._clerk(database), database)
        return self._copiers[place].sync(keys, is_new)

    def _remove_others(self, database: int) -> int:
        """Compare the keys that are only here, which removes them."""
        clerk = self._clerk(database)

        def groups() -> Iterator[list[bytes]]:
            found: list[bytes] = []
            for key in clerk.scan(count=SCANNED):
                found.append(key)
                if len(found) == SCANNED:
                    yield found
                    found = []
            yield found

        source = self._source.copy()
        source.select(database)
        missing = []
        for keys in groups():
            there = source.ask_all([["EXISTS", key] for key in keys])
            missing += [key for key, count in zip(keys, there, strict=True) if not count]
        source.close()
        return self._sync(database, _grouped(missing))

    def _clerk(self, database: int) -> BlockingClerk:
        if database not in self._clerks:
            self._clerks[database] = make_clerk(BlockingClerk, self._contact, self._seconds, database)
        return self._clerks[database]


def _grouped(keys: list[bytes]) -> Iterator[list[bytes]]:
    return (keys[at : at + SCANNED] for at in range(0, len(keys), SCANNED))


def import_(url: str, contact: Contact, seconds: float, goes_on: bool, follows: bool) -> bool:
    """Copy a Redis into a cluster and compare them; True when they are equal."""
    source = Source(url)
    importer = Importer(source, contact, seconds)
    try:
        databases = importer.check(goes_on)
        if reason := importer.follow():
            say(f"What clients change meanwhile can't be followed ({reason}), so stop them first.")
        with show_progress() as progress:
            _copy(importer, databases, not goes_on, progress, "copied")
            _catch_up(importer)
            differed = _compare(importer, progress)
            if follows:
                _catch_up(importer)
                _follow(importer)
                # A replica that loads its master's data anew publishes no events.
                if importer.misses_changes() or source.is_replica():
                    differed = _compare(importer, progress)
            importer.copy_functions()
            differed += _finish(importer)
        return _conclude(importer, source, differed)
    except KeyboardInterrupt:
        say("Interrupted. The same command with --continue goes on.", error=True)
        raise
    finally:
        importer.close()


def _copy(importer: Importer, databases: Iterable[int], is_new: bool, progress: Progress, what: str) -> int:
    counts = importer.check(True)
    task = progress.add_task(what, total=sum(counts.values()))
    return importer.copy(databases, is_new, partial(progress.advance, task))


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
        importer.forget_gap()
        differed = _copy(importer, importer.databases, False, progress, "compared")
        if not (importer.misses_changes() and differed):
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


def _conclude(importer: Importer, source: Source, differed: int) -> bool:
    """Say how it ended."""
    keys = sum(source.databases().values())
    for (_, key), reason in list(importer.failed.items())[:SHOWN]:
        say(f"not copied: {key.decode(errors='backslashreplace')}: {reason}", error=True)
    if importer.failed:
        say(f"{len(importer.failed):,} of {keys:,} keys can't be the same here.", error=True)
        return False
    if differed:
        say(f"{keys:,} keys are here. Clients still change them in the Redis: {differed:,} just now.")
        return False
    say(f"All {keys:,} keys are the same in {source.name} and here.")
    return True


def show_progress() -> Progress:
    """Return a bar for what is done and what there is to do."""
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

    columns = TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn()
    return Progress(*columns)
