"""`balsadb import FILE`. All files are read and validated before the first key is written."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing
from functools import partial
from itertools import chain, groupby
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from balsadb.client.tools.contact import Contact
from balsadb.errors import ClientError, CommandError, UsageError
from balsadb.kv.rdb.content import Fields
from balsadb.kv.rdb.loading import EXPIRING_HASHES, load_whole
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.migration.batches import batches
from balsadb.migration.failures import Failures
from balsadb.migration.files.aof_reading import UnfinishedError, is_aof, read_commands
from balsadb.migration.files.input import Input
from balsadb.migration.files.parts import Part, Parts, is_named_as_base, open_parts
from balsadb.migration.files.rdb_reading import TRAILER, TRAILER_BYTES, RdbFile, Unsupported, is_rdb
from balsadb.migration.files.replay import Replay
from balsadb.migration.files.scratch import open_scratch
from balsadb.migration.progress import show_progress
from balsadb.migration.selection import EVERYTHING, Selection
from balsadb.migration.target import BATCH_BYTES, BATCH_COMMANDS, REPLACED, Stored, Target
from balsadb.util.printable import say

if TYPE_CHECKING:
    from rich.progress import Progress


class _Data(NamedTuple):
    """The contents of the input files."""

    counts: dict[int, int]
    """The number of keys in each database."""
    keys: Iterable[Stored | Unsupported]
    libraries: list[bytes]


def import_file(
    name: str, contact: Contact, seconds: float, resume: bool, selection: Selection = EVERYTHING
) -> bool:
    """Import a file's keys and functions into a cluster; return whether everything was copied."""
    with closing(Target(contact, seconds)) as target:
        target.check_login()
        with open_parts(name) as parts:
            work = _Import(target, selection)
            try:
                return work.run(parts, resume)
            except (Exception, KeyboardInterrupt) as error:
                if not isinstance(error, UsageError):
                    say(work.abort_message(), error=True)
                raise


class _Import:
    def __init__(self, target: Target, selection: Selection) -> None:
        self._target = target
        self._selection = selection
        self._failures = Failures()
        self._notes: dict[str, None] = {}
        self._copied = self._expired = 0
        self._total: int | None = None
        """The number of keys to copy; None until writing starts."""
        self._skew_ms = 0

    @property
    def _now_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self._skew_ms

    def abort_message(self) -> str:
        """Return the message for an aborted import."""
        if self._total is None:
            return "Nothing was imported. Remove the cause, then run the same command again."
        known = 0 if self._target.replacements else self._copied
        return (
            f"The import is incomplete: {known:,} of {self._total:,} keys are known to be here, and "
            "functions come last. Run the same command with --continue."
        )

    def run(self, parts: Parts, resume: bool) -> bool:
        self._skew_ms = _skew_ms(self._target)
        with ExitStack() as stack:
            progress = stack.enter_context(show_progress())
            data = self._read(parts, stack, progress)
            counts = {number: count for number, count in data.counts.items() if self._selection.takes(number)}
            numbers = [self._selection.target(database) for database in counts]
            for number in () if resume else numbers:
                self._target.check_empty(number, "With --continue the keys of the file are written anyway")
            self._total = total = sum(counts.values())
            self._copy(data.keys, partial(progress.advance, progress.add_task("copied", total=total)))
            self._load_functions(data.libraries)
            if self._target.ask_for_replacements():
                raise ClientError(f"{REPLACED}, and may lack what was written before")
        for note in self._notes:
            say(note)
        self._selection.report(data.counts)
        expired = f" {self._expired:,} more had expired." if self._expired else ""
        of_all = f" of {total - self._expired:,}" if self._copied + self._expired < total else ""
        say(f"{self._copied:,}{of_all} keys are here.{expired}")
        self._failures.report()
        return not self._failures

    # ----------------------------------------------------------------- reading

    def _read(self, parts: Parts, stack: ExitStack, progress: Progress) -> _Data:
        """Validate an RDB file, or replay an AOF in a scratch keyspace, and return the data to import."""
        first = parts.files[0]
        task = progress.add_task("bytes read", total=sum(part.size for part in parts.files))
        advance = partial(progress.advance, task)
        source = Input(*first, advance)
        rdb = RdbFile(source) if is_rdb(source) else None
        if rdb is not None:
            rdb.check()
            self._notes |= rdb.notes
            for what, reason in rdb.missing.items():
                self._failures.add_other(what, reason)
        elif not is_aof(source) and not (
            parts.has_manifest and source.at_end and ".rdb" not in first.name[-8:]
        ):
            problem = (
                "it is empty" if source.at_end else "it begins neither as an RDB nor as an append-only file"
            )
            raise UsageError(f"{first.name} is not a file of Redis: {problem}")
        if not parts.has_manifest and (is_named_as_base(first.name) or (rdb is not None and rdb.is_base)):
            reason = (
                "it is the base file of an appendonlydir, and no manifest is beside it. Name the directory"
            )
            self._failures.add_other(f"the writes since {first.name} was written", reason)
        if rdb is not None and not rdb.is_preamble and not parts.has_manifest and not is_aof(source):
            if not TRAILER.fullmatch(end := source.peek(TRAILER_BYTES)) or len(end) == TRAILER_BYTES:
                what = f"the bytes of {first.name} from offset {source.offset} on"
                self._failures.add_other(what, "they follow the end of the RDB file, and are no commands")
        elif rdb is None or not source.at_end or any(part.size for part in parts.files[1:]):
            replay = Replay(stack.enter_context(open_scratch(self._now_ms)), self._failures)
            progress.reset(task)
            for part in parts.files:
                self._replay(replay, part, advance, is_last=part is parts.files[-1])
            counts = replay.counts()
            keys = chain.from_iterable(replay.keys(n) for n in counts if self._selection.takes(n))
            return _Data(counts, keys, replay.libraries)
        return _Data(rdb.counts, RdbFile(Input(*first)).read(), rdb.libraries)

    def _replay(self, replay: Replay, part: Part, advance: Callable[[int], object], is_last: bool) -> None:
        source = Input(*part, advance)
        if is_rdb(source):
            replay.load(RdbFile(source))
        replay.begin_commands()
        try:
            for argv in read_commands(source):
                replay.run(argv)
        except UnfinishedError as error:
            if not is_last:
                raise source.damaged("it ends too early") from None
            self._failures.add_other(
                f"the end of {part.name}, from offset {error.offset} on",
                "a command or a transaction is cut off. After a crash that is normal, and Redis leaves it "
                "out, too. Otherwise copy the file again",
            )

    # ----------------------------------------------------------------- writing

    def _copy(self, keys: Iterable[Stored | Unsupported], advance: Callable[[int], object]) -> None:
        for database, of_database in groupby(keys, attrgetter("database")):
            if not self._selection.takes(database):
                continue
            for batch in batches(of_database, _size, BATCH_BYTES, BATCH_COMMANDS):
                now_ms = self._now_ms
                unexpired = [one for one in batch if not _has_expired(one, now_ms)]
                failed = {one.key: one.reason for one in unexpired if isinstance(one, Unsupported)}
                stored = [one for one in unexpired if isinstance(one, Stored)]
                failed |= self._target.write(self._selection.target(database), stored)
                self._failures.add(database, failed)
                self._copied += len(unexpired) - len(failed)
                self._expired += len(batch) - len(unexpired)
                advance(len(batch))

    def _load_functions(self, libraries: list[bytes]) -> None:
        replies = self._target.run(0, [("FUNCTION", "LOAD", "REPLACE", code) for code in libraries])
        for code, reply in zip(libraries, replies, strict=True):
            if isinstance(reply, CommandError):
                header = code[:200].partition(b"\n")[0].decode(errors="backslashreplace")
                self._failures.add_other(f"the functions of {header!r}", str(reply))


def _skew_ms(target: Target) -> int:
    """Return how far the cluster's clock, by which keys expire, is ahead of the local clock."""
    [reply] = target.run(0, [["TIME"]])
    if isinstance(reply, CommandError):  # the user has no ACL permission for TIME
        return 0
    return int(reply[0]) * 1000 + int(reply[1]) // 1000 - time.time_ns() // 1_000_000


def _size(one: Stored | Unsupported) -> int:
    return len(one.key) + (len(one.payload) if isinstance(one, Stored) else 0)


def _has_expired(one: Stored | Unsupported, now_ms: int) -> bool:
    if 0 < one.date_ms < now_ms:
        return True
    if isinstance(one, Unsupported) or one.payload[0] not in EXPIRING_HASHES:
        return False
    try:
        content = load_whole(one.payload)
    except BadPayloadError:
        return False  # the corrupt DUMP payload is reported when the key is written to the target
    assert isinstance(content, Fields)
    return len(content.deadlines) == len(content.pairs) and max(content.deadlines.values()) < now_ms
