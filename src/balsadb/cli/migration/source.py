"""The Redis from which keys come. What it is asked changes nothing, so it may be asked again."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from typing import Any, Final

from balsadb.address import format_address
from balsadb.client.ask import Line, parse_info
from balsadb.client.credentials import make_credentials
from balsadb.client.encoding import Word
from balsadb.client.servers import find_target
from balsadb.errors import CommandError, NoServer, OutcomeUnknown

ANSWER_SECONDS: Final = 60.0
"""How long it may take to answer, and how long it may be away."""
RETRY_SECONDS: Final = 0.5
SCANNED: Final = 512
"""Keys that it is asked for at a time."""


class Source:
    """One connection to a Redis. Each thread needs its own."""

    def __init__(self, url: str) -> None:
        """`url` is one as Redis clients take it, or HOST:PORT."""
        self._url = url
        self._target = find_target(url, "the Redis")
        self._line: Line | None = None
        self._database = 0
        self._has_answered = False

    def copy(self) -> Source:
        """Return another connection."""
        return Source(self._url)

    @property
    def name(self) -> str:
        """Where it is."""
        return format_address(*self._target.addresses[0])

    def select(self, database: int) -> None:
        """Ask another database from here on."""
        if database != self._database:
            self._database = database
            self.close()

    def ask(self, *command: Word) -> Any:
        """Return the answer to a command. Raises CommandError."""
        (answer,) = self.ask_all([command])
        if isinstance(answer, CommandError):
            raise answer
        return answer

    def ask_all(self, commands: Sequence[Sequence[Word]]) -> list[Any]:
        """Return the answers to several commands; an error stands among them."""
        if not commands:
            return []
        patient_until = time.monotonic() + ANSWER_SECONDS
        while True:
            try:
                if self._line is None:
                    self._line = self.connect()
                answers = self._line.ask_all(commands, time.monotonic() + ANSWER_SECONDS)
                self._has_answered = True
                return answers
            except (NoServer, OutcomeUnknown):
                self.close()
                if time.monotonic() > patient_until or not self._has_answered:
                    raise
                time.sleep(RETRY_SECONDS)

    def databases(self) -> dict[int, int]:
        """Return the databases with keys, and how many each has."""
        keyspace = parse_info(self.ask("INFO", "keyspace"))
        return {
            int(name.removeprefix("db")): int(facts.partition("keys=")[2].partition(",")[0])
            for name, facts in keyspace.items()
        }

    def is_replica(self) -> bool:
        """Tell whether it copies another Redis."""
        return parse_info(self.ask("INFO", "replication")).get("role") != "master"

    def scan(self) -> Iterator[list[bytes]]:
        """Yield all keys, some at a time; one that moves may come twice."""
        cursor = b"0"
        while True:
            cursor, keys = self.ask("SCAN", cursor, "COUNT", SCANNED)
            if keys:
                yield keys
            if cursor == b"0":
                return

    def connect(self) -> Line:
        """Return a new connection."""
        target = self._target
        who = make_credentials(target.username, target.password)
        line = Line(target.addresses[0], ANSWER_SECONDS, who, target.tls or None)
        line.ask(["SELECT", self._database], time.monotonic() + ANSWER_SECONDS)
        return line

    def close(self) -> None:
        """Close the connection; the next question makes another one."""
        if self._line is not None:
            self._line.close()
            self._line = None
