"""`balsadb import FILE` and `balsadb export FILE`: files of Redis, without a Redis."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import Any, Final

from balsadb.cli.clerk import make_clerk
from balsadb.cli.contact import Contact
from balsadb.cli.migration import slices
from balsadb.cli.migration.failures import Failures
from balsadb.cli.migration.progress import show_progress
from balsadb.cli.migration.rdb_file import Writer, read_file
from balsadb.cli.migration.selection import EVERYTHING, Selection
from balsadb.cli.migration.server import SCANNED
from balsadb.cli.migration.target import Stored, Target
from balsadb.cli.output import say
from balsadb.client.blocking import BlockingClerk
from balsadb.errors import CommandError, UsageError
from balsadb.kv.databases import DATABASES
from balsadb.kv.rdb.dumping import dump

GROUP_BYTES_MAX: Final = 4 * 1024 * 1024
"""Bytes of values that are written at a time."""


def import_file(
    path: str, contact: Contact, seconds: float, goes_on: bool, selection: Selection = EVERYTHING
) -> bool:
    """Write the keys and functions of a file into a cluster; return whether all of them came."""
    count = 0
    libraries: list[bytes] = []
    failures = Failures()
    with closing(Target(contact, seconds)) as target, show_progress() as progress:
        task = progress.add_task("copied", total=os.path.getsize(path))
        stored = read_file(Path(path), lambda at: progress.update(task, completed=at), libraries)
        for database, keys in groupby(stored, attrgetter("database")):
            if not selection.takes(database):
                continue
            if not goes_on:
                target.check_empty(selection.target(database), "--continue writes to it anyway")
            for group in _groups(keys):
                failed = target.write(selection.target(database), group)
                failures.add(database, failed)
                count += len(group) - len(failed)
        for code in libraries:
            try:
                target.clerk(0).execute("FUNCTION", "LOAD", "REPLACE", code)
            except CommandError as error:
                failures.add_other("the functions", str(error))
    say(f"{count:,} keys are here.")
    failures.report()
    return not failures


def _groups(keys: Iterator[Stored]) -> Iterator[list[Stored]]:
    group: list[Stored] = []
    size = 0
    for stored in keys:
        group.append(stored)
        size += len(stored.payload)
        if len(group) == SCANNED or size > GROUP_BYTES_MAX:
            yield group
            group, size = [], 0
    yield group


def export(path: str, contact: Contact, seconds: float) -> None:
    """Write the keys and functions of a cluster into a file that Redis loads."""
    if os.path.lexists(path):
        raise UsageError(f"{path} exists already; an export gets a new file")
    unfinished = f"{path}.unfinished"
    count = 0
    try:
        with open(unfinished, "wb") as file, show_progress() as progress:
            writer = Writer(file)
            refusal = _export_functions(contact, seconds, writer)
            for database in range(DATABASES):
                with closing(make_clerk(BlockingClerk, contact, seconds, database)) as clerk:
                    total = clerk.execute("DBSIZE")
                    if total:
                        task = progress.add_task(f"database {database}", total=total)
                        count += _export_database(clerk, database, writer, partial(progress.advance, task))
            writer.finish()
            file.flush()
            os.fsync(file.fileno())
        os.rename(unfinished, path)
    finally:
        if os.path.lexists(unfinished):
            os.unlink(unfinished)
    say(f"{path} has {count:,} keys. A Redis loads it when it starts with it as its dump.rdb.")
    if refusal:
        say(f"It has no functions: {refusal}", error=True)


def _export_functions(contact: Contact, seconds: float, writer: Writer) -> str:
    """Add the libraries of functions; return why the servers refuse to give them, or nothing."""
    with closing(make_clerk(BlockingClerk, contact, seconds, 0)) as clerk:
        try:
            writer.add_functions(clerk.execute("FUNCTION", "DUMP"))
        except CommandError as error:
            return str(error)
    return ""


def _export_database(clerk: BlockingClerk, database: int, writer: Writer, done: Callable[[int], None]) -> int:
    written: set[bytes] = set()
    cursor: Any = 0
    while True:
        cursor, found = clerk.execute("SCAN", cursor, "COUNT", SCANNED)
        keys = [key for key in found if key not in written]  # some come twice
        pipeline = clerk.pipeline()
        for key in keys:
            pipeline.execute("DUMP", key).execute("PEXPIRETIME", key)
        answers = pipeline.run() if keys else []
        for key, payload, date_ms in zip(keys, answers[::2], answers[1::2], strict=True):
            if isinstance(payload, CommandError) and payload.code == "NOPERM":
                raise payload
            if isinstance(date_ms, CommandError):
                raise date_ms
            if isinstance(payload, CommandError):  # it has too many elements for one answer
                payload = dump(slices.read(clerk.execute("TYPE", key).decode(), clerk.execute, key))
            if payload is not None:
                writer.add(Stored(database, key, max(0, date_ms), payload))
                written.add(key)
        done(len(keys))
        if int(cursor) == 0:
            return len(written)
