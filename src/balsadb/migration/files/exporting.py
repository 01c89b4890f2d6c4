"""`balsadb export FILE`."""

from __future__ import annotations

import os
from typing import Final

from balsadb.errors import StorageError, UsageError
from balsadb.kv.protocol.shard_map import HOME
from balsadb.kv.rdb import dumping
from balsadb.kv.rdb.content import JsonText
from balsadb.kv.rdb.payload import VALKEY_VERSION
from balsadb.migration.failures import NAME_BYTES_SHOWN, SHOWN
from balsadb.migration.files.destinations import Destination, parse_destination
from balsadb.migration.files.rdb_writing import Writer, new_file
from balsadb.migration.files.snapshots import Fetch, Snapshot, take_snapshot
from balsadb.migration.progress import show_progress
from balsadb.storage.backup.gathering import Incomplete
from balsadb.util.printable import printable, say

_LOADED_BY: Final = {
    dumping.OLDEST_VERSION: "Redis 5 or later, or Valkey,",
    dumping.VERSION: "Redis 7.0 or later, or Valkey,",
    dumping.VERSION_WITH_DEADLINES: "Redis 7.4 or later",
    VALKEY_VERSION: "Valkey 9 or later",
}


def export(path: str, fetch: Fetch, server: str | None = None) -> bool:
    """Export a cluster's keys and functions to an RDB file; return whether it has all data of one moment."""
    destination, directory = parse_destination(server), os.path.dirname(os.path.abspath(path))
    try:
        with new_file(path) as writer, take_snapshot(fetch, directory) as snapshot:
            work = _Export(destination, writer)
            work.add_functions(snapshot)
            work.add_keys(snapshot)
    except OSError as error:
        raise StorageError(
            f"{path} was not written: {error.strerror or error}. Remove the cause, then export again"
        ) from None
    except (Exception, KeyboardInterrupt) as error:
        if not isinstance(error, UsageError):
            say(f"{path} was not written. Remove the cause, then export again.", error=True)
        if isinstance(error, Incomplete):
            say("If a shard is lost, --without SHARD exports the others.", error=True)
        raise
    say(
        f"{path} has {work.count:,} keys. {server or _LOADED_BY[writer.version]} loads it as its dump.rdb.\n"
        "Start that server with `appendonly no`: with `appendonly yes` it ignores the file and starts empty."
    )
    if work.documents:
        say(f"{work.documents:,} keys are JSON documents, so that server also needs the JSON module.")
    for loss in work.losses:
        say(printable(f"not exported: {loss}"), error=True)
    if work.lost:
        more = f" The first {SHOWN} of {work.lost:,} losses are named above." if work.lost > SHOWN else ""
        say(f"The file is incomplete.{more} Remove the cause or change --for, then export again.", error=True)
    for name in snapshot.missing:
        say(f"The file is PARTIAL: it lacks the keys of the shard {name}.", error=True)
    if not snapshot.is_of_one_moment:
        say(
            "The file is NOT OF ONE MOMENT: clients wrote while the shards were read, so what they moved "
            "between shards may be missing or doubled. Stop them, then export again.",
            error=True,
        )
    return not work.lost and not snapshot.missing and snapshot.is_of_one_moment


class _Export:
    def __init__(self, destination: Destination, writer: Writer) -> None:
        self._destination = destination
        self._writer = writer
        self.count = self.documents = self.lost = 0
        self.losses: list[str] = []

    def add_functions(self, snapshot: Snapshot) -> None:
        if HOME in snapshot.missing:
            self._record_loss("the functions", "they are read from the shard home")
        elif records := snapshot.functions():
            if self._destination.has_functions:
                self._writer.add_records(records, dumping.VERSION)
            else:
                self._record_loss("the functions", f"{self._destination.name} has none")

    def add_keys(self, snapshot: Snapshot) -> None:
        with show_progress() as progress:
            keys = progress.track(snapshot.keys(), snapshot.count_keys(), description="exported")
            for database, key, content, date_ms in keys:
                name = _display_name(database, key)
                encoded = self._destination.encode(name, content)
                if encoded.loss:
                    self._record_loss(name, encoded.loss)
                self._writer.add_key(database, key, date_ms, encoded.body, encoded.version)
                self.count += 1
                self.documents += isinstance(content, JsonText)

    def _record_loss(self, what: str, reason: str) -> None:
        self.lost += 1
        if self.lost <= SHOWN:
            self.losses.append(f"{what}: {reason}")


def _display_name(database: int, key: bytes) -> str:
    name = key[:NAME_BYTES_SHOWN].decode(errors="backslashreplace")
    return f"{name} (database {database})" if database else name
