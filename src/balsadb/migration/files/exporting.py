"""`balsadb export FILE`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing
from functools import partial
from operator import itemgetter
from typing import Any, Final

from balsadb.client.tools.contact import Contact
from balsadb.errors import ClientError, CommandError, ProtocolError, StorageError, UsageError
from balsadb.kv.commands.key_scans import SCAN_KEYS_MAX
from balsadb.kv.protocol.hash_slots import key_slot
from balsadb.kv.protocol.shard_map import HOME
from balsadb.kv.rdb import dumping
from balsadb.kv.rdb.content import Content, Elements, Fields, JsonText, Scores
from balsadb.kv.rdb.loading import load_whole
from balsadb.kv.rdb.payload import VALKEY_VERSION, unseal
from balsadb.kv.store.databases import DATABASES
from balsadb.migration import slices
from balsadb.migration.batches import Command, batches
from balsadb.migration.failures import NAME_BYTES_SHOWN, SHOWN
from balsadb.migration.files.destinations import Destination, Encoded, parse_destination
from balsadb.migration.files.left_out import LeftOut
from balsadb.migration.files.rdb_writing import Writer, new_file
from balsadb.migration.progress import show_progress
from balsadb.migration.target import BATCH_BYTES, BATCH_COMMANDS, Target
from balsadb.util.printable import printable, say

_LOADED_BY: Final = {
    dumping.OLDEST_VERSION: "Redis 5 or later, or Valkey,",
    dumping.VERSION: "Redis 7.0 or later, or Valkey,",
    dumping.VERSION_WITH_DEADLINES: "Redis 7.4 or later",
    VALKEY_VERSION: "Valkey 9 or later",
}
DUMP_BYTES_MAX: Final = 32 * 1024 * 1024
"""A larger collection is read in slices, because its DUMP would take seconds."""
_NOT_DUMPED: Final = CommandError("ERR too large for DUMP")
_NO_KEY: Final = -2
"""What PEXPIRETIME returns when there is no such key."""


def export(
    path: str, contact: Contact, seconds: float, server: str | None = None, without: Collection[str] = ()
) -> bool:
    """Export a cluster's keys and functions to an RDB file; return whether nothing was lost."""
    destination = parse_destination(server)
    with closing(Target(contact, seconds)) as cluster:
        cluster.check_login()
        shards = cluster.shards()
        left_out = LeftOut(shards, without)
        try:
            with new_file(path) as writer:
                work = _Export(cluster, destination, writer, left_out)
                work.run()
        except OSError as error:
            raise StorageError(
                f"{path} was not written: {error.strerror or error}. Remove the cause, then export again"
            ) from None
        except (Exception, KeyboardInterrupt) as error:
            if not isinstance(error, UsageError):
                say(f"{path} was not written. Remove the cause, then export again.", error=True)
            if isinstance(error, ClientError) and len(shards.shards) > 1:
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
    for name in left_out.names:
        say(f"The file is PARTIAL: it lacks the keys of the shard {name}.", error=True)
    return not work.lost and not left_out.names


class _Export:
    def __init__(self, cluster: Target, destination: Destination, writer: Writer, left_out: LeftOut) -> None:
        self._left_out = left_out
        self._cluster = cluster
        self._destination = destination
        self._writer = writer
        self.count = self.documents = self.lost = 0
        self.losses: list[str] = []

    def run(self) -> None:
        if HOME in self._left_out.names:
            self._record_loss("the functions", "they are read from the shard home")
        else:
            self._add_functions()
        with show_progress() as progress:
            for database in range(DATABASES):
                is_partial = self._left_out.touches(database)
                total = None if is_partial else self._cluster.clerk(database).execute("DBSIZE")
                if total != 0:
                    task = progress.add_task(f"database {database}", total=total)
                    self._add_database(database, partial(progress.advance, task))

    def _record_loss(self, what: str, reason: object) -> None:
        self.lost += 1
        if self.lost <= SHOWN:
            self.losses.append(f"{what}: {reason}")

    def _add_functions(self) -> None:
        [reply] = self._cluster.run(0, [["FUNCTION", "DUMP"]])
        if isinstance(reply, CommandError):
            self._record_loss("the functions", reply)
        elif records := unseal(reply):
            if self._destination.has_functions:
                self._writer.add_records(records, dumping.VERSION)
            else:
                self._record_loss("the functions", f"{self._destination.name} has none")

    def _add_database(self, database: int, advance: Callable[[int], object]) -> None:
        for keys in self._scan(database):
            sizes = self._cluster.run(database, [("MEMORY", "USAGE", key) for key in keys])
            # If the user has no ACL permission for MEMORY USAGE, sizes count as 0, so batches are limited
            # only by their number of keys.
            sized = [
                (key, size if isinstance(size, int) else 0) for key, size in zip(keys, sizes, strict=True)
            ]
            sized = [
                one for one in sized if one[1] <= DUMP_BYTES_MAX or not self._add_large(database, one[0])
            ]
            for batch in batches(sized, itemgetter(1), BATCH_BYTES, BATCH_COMMANDS):
                replies = self._cluster.run(database, _reads(key for key, _ in batch))
                for (key, _), payload, date_ms in zip(batch, replies[::2], replies[1::2], strict=True):
                    self._add_key(database, key, payload, date_ms)
            advance(len(keys))

    def _add_large(self, database: int, key: bytes) -> bool:
        """Add a large collection, read in slices. Return False for a string, which needs DUMP."""
        kind, date_ms = self._cluster.run(database, [("TYPE", key), ("PEXPIRETIME", key)])
        if kind != b"string":
            self._add_key(database, key, _NOT_DUMPED, date_ms)
        return bool(kind != b"string")

    def _scan(self, database: int) -> Iterator[list[bytes]]:
        """Yield each key once, in batches.

        BalsaDB's SCAN returns the keys of each slot in order. After a failover or a spread it may repeat
        some, which are dropped here.
        """
        cursor: Any = 0
        last: dict[int, bytes] = {}
        while (cursor := self._left_out.skip(database, int(cursor))) is not None:
            cursor, found = self._cluster.clerk(database).execute("SCAN", cursor, "COUNT", SCAN_KEYS_MAX)
            if found != sorted(found):
                raise ProtocolError("the server is no BalsaDB: SCAN does not return its keys in order")
            keys = [key for key in found if (slot := key_slot(key)) not in last or key > last[slot]]
            if keys:
                last.update((key_slot(key), key) for key in keys)
                yield keys
            if int(cursor) == 0:
                return

    def _add_key(self, database: int, key: bytes, payload: bytes | CommandError | None, date_ms: Any) -> None:
        for reply in (payload, date_ms):
            if isinstance(reply, CommandError) and (reply is date_ms or reply.code != "ERR"):
                raise reply
        if payload is None or date_ms == _NO_KEY:
            return
        if isinstance(payload, bytes) and payload[0] in dumping.PLAIN_TYPES:
            encoded = Encoded(unseal(payload), dumping.OLDEST_VERSION)
        else:
            # A value that is too large for DUMP is read in slices.
            content = load_whole(payload) if isinstance(payload, bytes) else self._read_slices(database, key)
            if content is None:
                return
            self.documents += isinstance(content, JsonText)
            encoded = self._destination.encode(_display_name(database, key), content)
        if encoded.loss:
            self._record_loss(_display_name(database, key), encoded.loss)
        self._writer.add_key(database, key, date_ms, encoded.body, encoded.version)
        self.count += 1

    def _read_slices(self, database: int, key: bytes) -> Content | None:
        """Read a large collection in slices; None if it was deleted in the meantime."""
        ask = self._cluster.clerk(database).execute
        kind = ask("TYPE", key).decode()
        content = None if kind == "none" else slices.read(kind, ask, key)
        match content:
            case (
                Elements(elements=items) | Scores(pairs=items) | Fields(pairs=items) | JsonText(text=items)
            ) if not items:
                return None
        return content


def _reads(keys: Iterable[bytes]) -> Iterator[Command]:
    for key in keys:
        yield "DUMP", key
        yield "PEXPIRETIME", key


def _display_name(database: int, key: bytes) -> str:
    name = key[:NAME_BYTES_SHOWN].decode(errors="backslashreplace")
    return f"{name} (database {database})" if database else name
