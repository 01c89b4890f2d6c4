"""One server of the source. What it is asked changes no data, so it may be asked again."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from balsadb.cli.migration.batches import Command
from balsadb.cli.migration.login import PASSWORD_VARIABLE, Login
from balsadb.cli.migration.slices import TOO_LONG
from balsadb.client.ask import Line, parse_info
from balsadb.client.encoding import Word, to_python
from balsadb.errors import (
    AuthenticationError,
    BalsaError,
    CommandError,
    NoServer,
    OutcomeUnknown,
    ProtocolError,
)
from balsadb.util.address import format_address

RETRY_SECONDS: Final = 0.5
SCANNED: Final = 512
"""Keys that it is asked for at a time."""
MASTER_SILENCE_SECONDS: Final = 15.0
"""How long a replica may hear nothing. A master pings every 10 s by default."""
_RESET_SECONDS: Final = 5.0
_CLOCK_SLACK_SECONDS: Final = 60
"""By how much the uptime of a server without a `run_id` may fall short of our clock."""
_PASSING: Final = frozenset({"BUSY", "LOADING", "TRYAGAIN", "CLUSTERDOWN", "MASTERDOWN"})
"""Errors that say nothing about a key, and may pass."""
_REDIRECTS: Final = frozenset({"MOVED", "ASK"})
_REPLY_TYPES: Final[dict[Word, type]] = {
    **dict.fromkeys(("SCAN", "HSCAN", "SSCAN", "ZSCAN", "LRANGE", "XRANGE", "XPENDING", "XINFO"), list),
    **dict.fromkeys(("INFO", "FUNCTION"), bytes),
}
"""Where another reply would pass for an empty one."""
_LOGIN_REMEDY: Final = (
    "Give its password in the URL (redis://USER:PASSWORD@HOST:PORT), "
    f"with --source-password-file FILE or in {PASSWORD_VARIABLE}"
)


class SourceError(BalsaError):
    """The source can't be read or trusted, which ends the import."""


class SourceUnreachable(SourceError):
    """A server of the source does not answer."""


class Counts(NamedTuple):
    """The keys of a database."""

    keys: int
    lasting: int
    """At least so many of them will not expire."""


class Server:
    """Each thread that uses it gets connections of its own.

    Every new connection checks that this is still the process that answered first. A server that restarts
    empty would otherwise look like one whose clients have deleted everything.
    """

    def __init__(self, login: Login, seconds: float) -> None:
        """`seconds` is how long it may take to answer, and how long it may be away."""
        self.name = format_address(*login.address)
        self.seconds = seconds
        self._login = login
        self._lines: dict[tuple[int, int], Line] = {}
        """By thread and database."""
        self._lock = threading.Lock()
        self._facts: dict[str, str] = {}
        """What INFO said last."""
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
        """Return the replies to commands; a refusal is a CommandError among them. Raises SourceError."""
        patient_until = time.monotonic() + self.seconds
        while commands:
            try:
                replies = self._line(database).ask_all(commands, time.monotonic() + self.seconds)
                errors = [reply for reply in replies if isinstance(reply, CommandError)]
                problem = next((str(error) for error in errors if error.code in _PASSING), None)
                if any(error.code in _REDIRECTS for error in errors):
                    raise SourceError(f"slots are moving from {self.name}; wait until the resharding is over")
                if problem is None:
                    return replies
            except ProtocolError as error:
                self._drop(database)
                if not str(error).startswith("a reply claims"):
                    raise SourceError(f"the source at {self.name} does not speak RESP: {error}") from None
                return [CommandError(TOO_LONG) for _ in commands]
            except (NoServer, OutcomeUnknown) as error:
                self._drop(database)
                problem = str(error)
            except KeyboardInterrupt:
                self._drop(database)  # the next command would get this one's reply
                raise
            if time.monotonic() > patient_until or not self._facts or self._is_closed:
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
            facts = dict(part.partition("=")[::2] for part in line.split(","))
            keys = int(facts["keys"])
            expiring = sum(int(facts.get(n, 0)) for n in ("expires", "subexpiry", "keys_with_volatile_items"))
            found[int(name.removeprefix("db"))] = Counts(keys, max(0, keys - expiring))
        if not found and (keys := self.ask(0, "DBSIZE")):  # a proxy may leave the section empty
            found[0] = Counts(keys, 0)
        return found

    def scan(self, database: int) -> Iterator[list[bytes]]:
        """Yield all keys, some at a time; one may come twice."""
        cursor = b"0"
        while True:
            cursor, keys = self.ask(database, "SCAN", cursor, "COUNT", SCANNED)
            if keys:
                yield keys
            if cursor == b"0":
                return

    def reset(self, setting: str, value: str) -> None:
        """Put a setting back, in one short attempt and whatever state the server is in."""
        login, seconds = self._login, min(self.seconds, _RESET_SECONDS)
        try:
            with Line(login.address, seconds, login.credentials, login.tls or False) as line:
                facts = parse_info(to_python(line.ask(["INFO"], time.monotonic() + seconds)))
                if not self._has_restarted(self._facts, facts):
                    line.ask(["CONFIG", "SET", setting, value], time.monotonic() + seconds)
        except BalsaError as error:
            raise SourceUnreachable(str(error)) from None

    # ------------------------------------------------------------------- identity

    def verify(self) -> dict[str, str]:
        """Return what INFO says. Raises SourceError unless the data is current and the same as before."""
        facts = parse_info(self.ask(0, "INFO"))
        self._check(facts)
        return facts

    @property
    def is_replica(self) -> bool:
        """Tell whether it copies another server."""
        return _is_replica(self._facts)

    def wait_for_master(self) -> None:
        """Wait until a replica hears from its master: its link counts as up for a minute after a loss."""
        offset = self.verify().get("master_repl_offset")
        seconds = max(self.seconds, MASTER_SILENCE_SECONDS)
        patient_until = time.monotonic() + seconds
        while self.is_replica and self.verify().get("master_repl_offset") == offset:
            if time.monotonic() > patient_until:
                raise self._stale(f"has heard nothing from its master for {seconds:.0f} s")
            time.sleep(RETRY_SECONDS / 5)

    def _check(self, facts: dict[str, str]) -> None:
        with self._lock:
            before = self._facts or facts
            if self._has_restarted(before, facts):
                raise self._replaced("has restarted, or another server has its address")
            if "sentinel" in (facts.get("redis_mode"), facts.get("server_mode")):
                raise SourceError(f"{self.name} is a Sentinel, which has no keys; import from its master")
            if facts.get("loading") == "1" or facts.get("async_loading") == "1":
                raise SourceError(f"the source at {self.name} is still loading its data")
            if _is_replica(facts):
                if facts.get("master_link_status") != "up":
                    raise self._stale("has lost its master")
                # A failover keeps the history as the second id. A master that restarts begins a new one.
                if before.get("master_replid") not in (
                    facts.get("master_replid"),
                    facts.get("master_replid2"),
                ):
                    raise self._replaced("has loaded the data of a restarted or other master")
            self._facts = facts

    def _has_restarted(self, before: dict[str, str], facts: dict[str, str]) -> bool:
        if "run_id" in before or "uptime_in_seconds" not in facts:
            return facts.get("run_id") != before.get("run_id")
        uptime = int(facts["uptime_in_seconds"])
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

    def connect(self, database: int = 0) -> Line:
        """Return a new connection. Raises SourceError, NoServer or OutcomeUnknown."""
        login = self._login
        try:
            line = Line(login.address, self.seconds, login.credentials, login.tls or False)
            try:
                self._check(parse_info(to_python(line.ask(["INFO"], time.monotonic() + self.seconds))))
                if database:
                    line.ask(["SELECT", database], time.monotonic() + self.seconds)
            except BaseException:
                line.close()
                raise
        except AuthenticationError as error:
            remedy = "Leave its password out" if error.code == "ERR" else _LOGIN_REMEDY
            refusal = str(error).rstrip(".")
            raise SourceError(f"the source at {self.name} refuses the login: {refusal}. {remedy}") from None
        except CommandError as error:
            if error.code in _PASSING or "max number of clients" in str(error):
                raise NoServer(f"{self.name} answers {error}") from None
            raise SourceError(f"the source at {self.name} refuses: {error}") from None
        return line

    def _line(self, database: int) -> Line:
        if self._is_closed:
            raise NoServer("the import is ending")
        place = threading.get_ident(), database
        if place not in self._lines:
            self._lines[place] = self.connect(database)
        return self._lines[place]

    def _drop(self, database: int) -> None:
        if (line := self._lines.pop((threading.get_ident(), database), None)) is not None:
            line.close()

    def close(self) -> None:
        """Close all connections, which ends calls that other threads wait for."""
        self._is_closed = True
        for line in list(self._lines.values()):
            line.interrupt()
            line.close()


def _is_replica(facts: dict[str, str]) -> bool:
    return facts.get("role") in ("slave", "replica")
