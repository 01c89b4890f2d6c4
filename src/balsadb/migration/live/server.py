"""A client for one server of an import's source. Its commands change no data, so they are safe to retry."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from balsadb.client.protocol.encoding import Word, to_python
from balsadb.client.tools.ask import SyncConnection, parse_info
from balsadb.errors import (
    AuthenticationError,
    BalsaError,
    CommandError,
    NoServer,
    OutcomeUnknown,
    ProtocolError,
)
from balsadb.migration.batches import Command
from balsadb.migration.live.login import PASSWORD_VARIABLE, Login
from balsadb.migration.slices import TOO_LONG
from balsadb.util.address import format_address

RETRY_SECONDS: Final = 0.5
SCANNED: Final = 512
"""The `COUNT` of `SCAN`, and the size of a batch of keys."""
MASTER_SILENCE_SECONDS: Final = 15.0
"""How long a source replica may hear nothing from its master, which by default pings it every 10 s."""
_RESET_SECONDS: Final = 5.0
_CLOCK_SLACK_SECONDS: Final = 60
"""For a server without `run_id`: how far its uptime may lag our clock before it counts as restarted."""
_TRANSIENT: Final = frozenset({"BUSY", "LOADING", "TRYAGAIN", "CLUSTERDOWN", "MASTERDOWN"})
"""Error codes that mean that the server is temporarily unavailable; the command is retried."""
_REDIRECTS: Final = frozenset({"MOVED", "ASK"})
_REPLY_TYPES: Final[dict[Word, type]] = {
    **dict.fromkeys(("SCAN", "HSCAN", "SSCAN", "ZSCAN", "LRANGE", "XRANGE", "XPENDING", "XINFO"), list),
    **dict.fromkeys(("INFO", "FUNCTION"), bytes),
}
"""Expected reply types, for commands where a wrong type could be mistaken for an empty result."""
_LOGIN_REMEDY: Final = (
    "Give its password in the URL (redis://USER:PASSWORD@HOST:PORT), "
    f"with --source-password-file FILE or in {PASSWORD_VARIABLE}"
)


class SourceError(BalsaError):
    """The source can't be read or trusted; aborts the import."""


class SourceUnreachable(SourceError):
    """A server of the source does not answer."""


class Counts(NamedTuple):
    """The key counts of a database."""

    keys: int
    persistent: int
    """A lower bound on the number of keys that will not expire."""


class Server:
    """A client for one source server, with separate connections for each thread.

    Every new connection checks that the server has not restarted. A server that restarts empty would
    otherwise look as if its clients had deleted every key.
    """

    def __init__(self, login: Login, seconds: float) -> None:
        """Create a client. `seconds` is the reply timeout, and also how long to retry during an outage."""
        self.address = login.address
        self.name = format_address(*login.address)
        self.seconds = seconds
        self._login = login
        self._connections: dict[tuple[int, int], SyncConnection] = {}
        """The open connections, by (thread id, database)."""
        self._lock = threading.Lock()
        self._last_info: dict[str, str] = {}
        """The fields of the latest INFO reply."""
        self._started: float | None = None
        self._is_closed = False

    def ask(self, database: int, *command: Word) -> Any:
        """Return the reply to a command. Raises CommandError."""
        (reply,) = self.ask_all(database, [command])
        if isinstance(reply, CommandError):
            raise reply
        if not isinstance(reply, _REPLY_TYPES.get(command[0], object)):
            raise SourceError(f"the source at {self.name} answers {command[0]!s} as no Redis does")
        return reply

    def ask_all(self, database: int, commands: Sequence[Command]) -> list[Any]:
        """Run a pipeline; error replies are returned as CommandError. Raises SourceError."""
        deadline = time.monotonic() + self.seconds
        while commands:
            try:
                replies = self._connection(database).ask_all(commands, time.monotonic() + self.seconds)
                errors = [reply for reply in replies if isinstance(reply, CommandError)]
                problem = next((str(error) for error in errors if error.code in _TRANSIENT), None)
                if any(error.code in _REDIRECTS for error in errors):
                    raise SourceError(f"slots are moving from {self.name}; wait until the resharding is over")
                if problem is None:
                    return replies
            except ProtocolError as error:
                self._drop(database)
                if not str(error).startswith("a reply claims"):
                    raise SourceError(f"the source at {self.name} does not speak RESP: {error}") from None
                return [CommandError(f"{TOO_LONG}the size that a client accepts") for _ in commands]
            except (NoServer, OutcomeUnknown) as error:
                self._drop(database)
                problem = str(error)
            except KeyboardInterrupt:
                # Drop the connection, or the next command would read the interrupted command's reply.
                self._drop(database)
                raise
            if time.monotonic() > deadline or not self._last_info or self._is_closed:
                raise SourceUnreachable(f"the source can't be read: {problem}")
            time.sleep(RETRY_SECONDS)
        return []

    def info(self, section: str) -> dict[str, str]:
        """Return a section of INFO. Raises CommandError."""
        return parse_info(self.ask(0, "INFO", section))

    def databases(self) -> dict[int, Counts]:
        """Return the databases that have keys."""
        found = {}
        for name, line in self.info("keyspace").items():
            fields = dict(part.partition("=")[::2] for part in line.split(","))
            keys = int(fields["keys"])
            expiring = sum(
                int(fields.get(n, 0)) for n in ("expires", "subexpiry", "keys_with_volatile_items")
            )
            found[int(name.removeprefix("db"))] = Counts(keys, max(0, keys - expiring))
        if self.is_balsadb:  # whose INFO may count a key twice, or after it was removed
            return {n: Counts(keys, 0) for n in {0, *found} if (keys := self.ask(n, "DBSIZE"))}
        if not found and (keys := self.ask(0, "DBSIZE")):  # a proxy may leave INFO's keyspace section empty
            found[0] = Counts(keys, 0)
        return found

    def scan(self, database: int) -> Iterator[list[bytes]]:
        """Yield all keys in batches; a key may appear twice."""
        cursor = b"0"
        while True:
            cursor, keys = self.ask(database, "SCAN", cursor, "COUNT", SCANNED)
            if keys:
                yield keys
            if cursor == b"0":
                return

    def reset(self, setting: str, value: str) -> None:
        """Restore a setting that the import changed, with one CONFIG SET; skip it if the server restarted."""
        login, seconds = self._login, min(self.seconds, _RESET_SECONDS)
        try:
            with SyncConnection(login.address, seconds, login.credentials, login.tls or False) as connection:
                fields = parse_info(to_python(connection.ask(["INFO"], time.monotonic() + seconds)))
                if not self._has_restarted(self._last_info, fields):
                    connection.ask(["CONFIG", "SET", setting, value], time.monotonic() + seconds)
        except BalsaError as error:
            raise SourceUnreachable(str(error)) from None

    # ------------------------------------------------------------------- identity

    def verify(self) -> dict[str, str]:
        """Return the INFO fields. Raises SourceError after a restart or demotion, or for a stale replica."""
        fields = parse_info(self.ask(0, "INFO"))
        self._check(fields)
        return fields

    @property
    def is_replica(self) -> bool:
        """Whether the server was a replica at the last check."""
        return _is_replica(self._last_info)

    @property
    def is_balsadb(self) -> bool:
        """Whether the server is a node of BalsaDB."""
        return "balsadb_version" in self._last_info

    def replication_offset(self) -> str | None:
        """Return how much of the replication stream the server has."""
        return self.verify().get("master_repl_offset")

    def wait_for_master(self, offset: str | None) -> None:
        """If the server is a replica of Redis, wait until it has passed a replication offset.

        `master_link_status` is not enough: Redis reports a dead link as up for a minute.
        """
        seconds = max(self.seconds, MASTER_SILENCE_SECONDS)
        deadline = time.monotonic() + seconds
        while self.is_replica and not self.is_balsadb and self.replication_offset() == offset:
            if time.monotonic() > deadline:
                raise self._stale(f"has heard nothing from its master for {seconds:.0f} s")
            time.sleep(RETRY_SECONDS / 5)

    def _check(self, fields: dict[str, str]) -> None:
        with self._lock:
            before = self._last_info or fields
            if self._has_restarted(before, fields):
                raise self._replaced("has restarted, or another server has its address")
            if "sentinel" in (fields.get("redis_mode"), fields.get("server_mode")):
                raise SourceError(f"{self.name} is a Sentinel, which has no keys; import from its master")
            if fields.get("loading") == "1" or fields.get("async_loading") == "1":
                raise SourceError(f"the source at {self.name} is still loading its data")
            if _is_replica(fields):
                # Any node of BalsaDB serves fresh reads, so its role does not matter.
                if not _is_replica(before) and "balsadb_version" not in fields:
                    raise SourceError(
                        f"the source at {self.name} is no longer the master. The keys that were copied stay "
                        "here. Import from the new master, with --continue"
                    )
                if fields.get("master_link_status") != "up":
                    raise self._stale("has lost its master")
                # After a failover the old replication id is kept as master_replid2. If it is in neither
                # field, the master has restarted or is a different one.
                if before.get("master_replid") not in (
                    fields.get("master_replid"),
                    fields.get("master_replid2"),
                ):
                    raise self._replaced("has loaded the data of a restarted or other master")
            self._last_info = fields

    def _has_restarted(self, before: dict[str, str], fields: dict[str, str]) -> bool:
        if "run_id" in before or "uptime_in_seconds" not in fields:
            return fields.get("run_id") != before.get("run_id")
        uptime = int(fields["uptime_in_seconds"])
        started = time.monotonic() - uptime
        if self._started is None:
            self._started = started
        return started > self._started + _CLOCK_SLACK_SECONDS or uptime + 1 < int(before["uptime_in_seconds"])

    def _replaced(self, how: str) -> SourceError:
        return SourceError(
            f"the source at {self.name} {how}, so it is another one and may have lost keys. The keys that "
            "were copied stay here. Check the source before you go on: --continue removes the keys it lacks"
        )

    def _stale(self, how: str) -> SourceError:
        return SourceError(
            f"the source at {self.name} is a replica that {how}, so it may lack the latest writes. "
            "Import from the master; if that is gone for good, promote the replica with REPLICAOF NO ONE"
        )

    # ---------------------------------------------------------------- connections

    def connect(self, database: int = 0) -> SyncConnection:
        """Return a new connection. Raises SourceError, NoServer or OutcomeUnknown."""
        login = self._login
        try:
            connection = SyncConnection(login.address, self.seconds, login.credentials, login.tls or False)
            try:
                self._check(parse_info(to_python(connection.ask(["INFO"], time.monotonic() + self.seconds))))
                if database:
                    connection.ask(["SELECT", database], time.monotonic() + self.seconds)
            except BaseException:
                connection.close()
                raise
        except AuthenticationError as error:
            remedy = "Leave its password out" if error.code == "ERR" else _LOGIN_REMEDY
            refusal = str(error).rstrip(".")
            raise SourceError(f"the source at {self.name} refuses the login: {refusal}. {remedy}") from None
        except CommandError as error:
            if error.code in _TRANSIENT or "max number of clients" in str(error):
                raise NoServer(f"{self.name} answers {error}") from None
            raise SourceError(f"the source at {self.name} refuses: {error}") from None
        return connection

    def _connection(self, database: int) -> SyncConnection:
        if self._is_closed:
            raise NoServer("the import is ending")
        key = threading.get_ident(), database
        if key not in self._connections:
            self._connections[key] = self.connect(database)
        return self._connections[key]

    def _drop(self, database: int) -> None:
        if (connection := self._connections.pop((threading.get_ident(), database), None)) is not None:
            connection.close()

    def close(self) -> None:
        """Close all connections, which interrupts calls that are blocked in other threads."""
        self._is_closed = True
        for connection in list(self._connections.values()):
            connection.interrupt()
            connection.close()


def _is_replica(fields: dict[str, str]) -> bool:
    return fields.get("role") in ("slave", "replica")
