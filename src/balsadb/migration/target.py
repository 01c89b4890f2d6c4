"""The BalsaDB cluster that an import writes to."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from balsadb.client.blocking import BlockingClerk
from balsadb.client.front import count_replacements
from balsadb.client.tools.ask import parse_info
from balsadb.client.tools.contact import Contact, MissingFlags, make_clerk
from balsadb.errors import AuthenticationError, BalsaError, ClientError, CommandError, UsageError
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.kv.rdb.loading import load_whole
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.migration import slices
from balsadb.migration.batches import Command, batches, size_of
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import KEY_BYTES_MAX

BATCH_BYTES: Final = 4 * 1024 * 1024
"""Maximum size of a pipeline, unless it has a single command. A larger value is written in slices."""
BATCH_COMMANDS: Final = 1_024
KEY_TOO_LONG: Final = f"a key may have {KEY_BYTES_MAX >> 10} KiB here"
REPLACED: Final = "The cluster was restored or recovered meanwhile"

_PROBE_SECONDS: Final = 10.0
_HELLO_SECONDS: Final = 2.0


class Stored(NamedTuple):
    """A key that was read from the import's source, with its expiry time and its DUMP payload."""

    database: int
    """The database number in the source."""
    key: bytes
    date_ms: int
    """The expiry time in Unix milliseconds; 0 for none."""
    payload: bytes
    """The value, serialized as by DUMP."""


def _read_shard(row: Sequence[Any]) -> Shard:
    """Parse a shard's row in the reply to CLERK HELLO."""
    name, _, born = row[0].decode().partition("@")
    return Shard(name, int(born), tuple(row[1]), first_slot=row[3])


class Target:
    """A client for the target cluster. Thread-safe. Database numbers are those of the target.

    During an outage, calls are retried for `seconds` and then raise `NotApplied` or `OutcomeUnknown`. These
    two are always raised, never returned among the replies.
    """

    def __init__(self, contact: Contact, seconds: float) -> None:
        self._contact = contact
        self._seconds = seconds
        self._clerks: dict[int, BlockingClerk] = {}
        self._lock = threading.Lock()

    def check_login(self) -> None:
        """Fail fast on wrong TLS flags or a wrong password, instead of letting a Clerk retry."""
        failures: list[ClientError] = []
        for address in self._contact.addresses:
            try:
                self._contact.ask(address, ["PING"], min(self._seconds, _PROBE_SECONDS))
            except AuthenticationError as error:
                refusal = str(error).partition(" ")[2]
                raise AuthenticationError(f"{error.code} BalsaDB refuses the login: {refusal}") from None
            except CommandError:
                return  # the login worked; the user only lacks ACL permission for PING
            except ClientError as error:
                failures.append(error)
            else:
                return
        if all(isinstance(e, MissingFlags) or "TLS" in str(e) or "certificate" in str(e) for e in failures):
            raise ClientError(f"BalsaDB can't be reached: {self._contact.no_server(failures)}")

    def check_empty(self, database: int, advice: str) -> None:
        """Raise UsageError if a database of the import's target is not empty."""
        if count := self.clerk(database).execute("DBSIZE"):
            raise UsageError(f"database {database} has {count:,} keys here already. {advice}")

    def databases_with_keys(self) -> set[int]:
        """Return the databases that are not empty, of all shards."""
        keyspace = parse_info(self.clerk(0).execute("INFO", "keyspace"))
        split_off = {number for shard in self._shards().shards[1:] for number in shard.databases}
        listed = {int(name.removeprefix("db")) for name in keyspace}  # INFO may count removed keys
        counts = {number: self.run(number, [["DBSIZE"]])[0] for number in listed | split_off}
        return {number for number, count in counts.items() if count and isinstance(count, int)}

    def _shards(self) -> ShardMap:
        """Return the shards with their databases and slots; an empty map if no server names any."""
        for address in self._contact.addresses:
            try:
                hello = self._contact.ask(address, ["CLERK", "HELLO"], min(self._seconds, _HELLO_SECONDS))
            except ClientError:
                continue
            match hello:
                case [_, _, _, [_, _, [*rows]], *_]:
                    return ShardMap(shards=tuple(map(_read_shard, rows)))
            break
        return ShardMap()

    def clerk(self, database: int) -> BlockingClerk:
        """Return the Clerk for a database."""
        with self._lock:
            if database not in self._clerks:
                self._clerks[database] = make_clerk(BlockingClerk, self._contact, self._seconds, database)
            return self._clerks[database]

    @property
    def replacements(self) -> int:
        """Grows when a Clerk moves to a restored or recovered cluster, which may lack earlier writes."""
        return sum(map(count_replacements, list(self._clerks.values())))

    def ask_for_replacements(self) -> int:
        """Return `replacements`, once every Clerk has reached all shards of its database."""
        for database in list(self._clerks):
            self.run(database, [["DBSIZE"]])
        return self.replacements

    def run(self, database: int, commands: Iterable[Command]) -> list[Any]:
        """Run commands in pipelines and return the replies; error replies are returned as CommandError.

        The commands must not depend on their order: in a spread database, each shard runs its own.
        """
        replies: list[Any] = []
        for batch in batches(commands, size_of, BATCH_BYTES, BATCH_COMMANDS):
            pipeline = self.clerk(database).pipeline()
            for command in batch:
                pipeline.execute(*command)
            replies += pipeline.run(raise_on_error=False)
            for reply in replies[-len(batch) :]:
                if isinstance(reply, BalsaError) and not is_refusal(reply):
                    raise reply
        return replies

    def write(self, database: int, keys: Sequence[Stored]) -> dict[bytes, str]:
        """Write or replace keys; return those that can't be written, and why."""
        failed = {one.key: KEY_TOO_LONG for one in keys if len(one.key) > KEY_BYTES_MAX}
        small = [one for one in keys if len(one.payload) <= BATCH_BYTES and one.key not in failed]
        large = [one for one in keys if len(one.payload) > BATCH_BYTES and one.key not in failed]
        restores = (("RESTORE", one.key, one.date_ms, one.payload, "REPLACE", "ABSTTL") for one in small)
        replies = self.run(database, restores)
        # Retry in slices what RESTORE rejected, such as huge collections.
        large += [one for one, reply in zip(small, replies, strict=True) if isinstance(reply, CommandError)]
        for one in large:
            try:
                content = load_whole(one.payload)
                self.write_slices(database, one.key, slices.of_content(content), one.date_ms)
            except BadPayloadError as error:
                failed[one.key] = f"its value can't be read: {error}"
            except CommandFailed as error:
                failed[one.key] = f"its value can't be read: {error.refusal.text.decode()}"
            except CommandError as error:
                if not is_refusal(error):
                    raise
                failed[one.key] = str(error)
        return failed

    def write_slices(self, database: int, key: bytes, value: slices.Value, date_ms: int) -> None:
        """Write or replace a key slice by slice. After a CommandError the key does not exist."""
        clerk = self.clerk(database)
        clerk.execute("DEL", key)
        try:
            for batch in batches(slices.commands(key, value), size_of, slices.SLICE_BYTES, BATCH_COMMANDS):
                self._run_in_order(clerk, batch)
            if date_ms > 0:
                clerk.execute("PEXPIREAT", key, date_ms)
        except CommandError:
            clerk.execute("DEL", key)
            raise

    def _run_in_order(self, clerk: BlockingClerk, commands: list[Command]) -> None:
        try:
            if len(commands) == 1:
                clerk.execute(*commands[0])
                return
            transaction = clerk.transaction()
            for command in commands:
                transaction.execute(*command)
            transaction.run()
        except UsageError as error:  # an element is too long for a command
            raise CommandError(str(error)) from None

    def close(self) -> None:
        """Close all connections, which interrupts calls that are blocked in other threads."""
        for clerk in list(self._clerks.values()):
            clerk.close()


def is_refusal(error: BaseException) -> bool:
    """Return whether an error affects only one command, so that the import can continue."""
    return isinstance(error, CommandError) and not isinstance(error, AuthenticationError)
