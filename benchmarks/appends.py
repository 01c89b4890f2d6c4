"""Clients that append unique tokens in a closed loop, and the ledger that detects lost or duplicated writes.

Each client is the only writer of its own key, so the key's correct value is always known: all acknowledged
tokens, each once, in order. A token whose append has an unknown outcome may be there once. A token whose
append definitely failed must not be there.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise

import hiredis

from harness import pack_command, split_address

GET_EVERY = 8
"""Every eighth operation is a GET of the client's key, which must return exactly what was acknowledged."""

OPERATION_SECONDS = 10.0
"""The client's timeout for an operation, well above all timeouts of the server."""

ERROR_PAUSE_SECONDS = 0.005
"""Pause after an error. Errors return at once, so a client would otherwise collect thousands."""

REFUSALS = ("CLUSTERDOWN", "TRYAGAIN", "LOADING")
"""The error codes that guarantee that an operation was not executed."""

TOKEN = re.compile(rb"[^;]*;")
READ_BYTES = 1 << 16


# -- the ledger -------------------------------------------------------------------------------------------


@dataclass
class Ledger:
    """What one client knows about its key."""

    key: str
    acknowledged: list[bytes] = field(default_factory=list)
    """Tokens in the order in which they were appended."""
    open: set[bytes] = field(default_factory=set)
    """Tokens whose append has an unknown outcome."""
    refused: set[bytes] = field(default_factory=set)
    """Tokens whose append definitely failed, according to the server's error code."""
    length: int = 0
    """Total size of the acknowledged tokens."""

    def acknowledge(self, token: bytes) -> None:
        """Note that an append was acknowledged."""
        self.acknowledged.append(token)
        self.length += len(token)


@dataclass(frozen=True)
class Anomalies:
    """Counts of the anomalies found in a value."""

    lost: int = 0
    """Acknowledged tokens that are missing."""
    doubled: int = 0
    """Extra copies of tokens."""
    misplaced: int = 0
    """Acknowledged tokens that are out of order."""
    foreign: int = 0
    """Tokens whose append definitely failed, or that the key's owner never wrote."""

    @property
    def good(self) -> bool:
        """True when nothing is wrong."""
        return self == Anomalies()

    def __add__(self, other: Anomalies) -> Anomalies:
        return Anomalies(
            self.lost + other.lost,
            self.doubled + other.doubled,
            self.misplaced + other.misplaced,
            self.foreign + other.foreign,
        )


def judge(ledger: Ledger, value: bytes) -> Anomalies:
    """Compare a value that was read with the ledger."""
    tokens = TOKEN.findall(value)
    counts = Counter(tokens)
    known = set(ledger.acknowledged)
    present = [token for token in dict.fromkeys(tokens) if token in known]
    expected = [token for token in ledger.acknowledged if token in counts]
    rest = value[sum(map(len, tokens)) :]
    return Anomalies(
        lost=sum(1 for token in ledger.acknowledged if token not in counts),
        doubled=sum(count - 1 for count in counts.values()),
        misplaced=sum(1 for a, b in zip(present, expected, strict=True) if a != b),
        foreign=sum(1 for t in counts if t not in known and t not in ledger.open) + bool(rest),
    )


def longest_gap(times: Sequence[float], start: float, end: float) -> float:
    """Return the longest gap between successes that overlaps the interval from `start` to `end`.

    `times` must be sorted. Gaps in progress at `start` or `end` count in full. If there is no success before
    `start` or after `end`, that bound is used instead, so a client that never recovers is noticed.
    """
    inside = [t for t in times if start <= t <= end]
    before = max((t for t in times if t < start), default=start)
    after = min((t for t in times if t > end), default=end)
    points = [before, *inside, after]
    return max(b - a for a, b in pairwise(points))


# -- the clients ------------------------------------------------------------------------------------------


class Connection:
    """One connection that sends a command and waits for its reply."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._replies = hiredis.Reader()

    @classmethod
    async def open(cls, address: str) -> Connection:
        """Connect to "host:port"."""
        host, port = split_address(address)
        return cls(*await asyncio.open_connection(host, port))

    async def call(self, *argv: str | bytes) -> object:
        """Return the reply; an error reply is returned as an exception, a lost connection raises OSError."""
        self._writer.write(pack_command(*argv))
        while (reply := self._replies.gets()) is False:
            data = await self._reader.read(READ_BYTES)
            if not data:
                raise ConnectionResetError("the server closed the connection")
            self._replies.feed(data)
        return reply

    def close(self) -> None:
        """Close without waiting."""
        self._writer.close()


class AppendClient:
    """A closed-loop client of one server: it appends to its own key, reads it periodically, and keeps a
    ledger.
    """

    def __init__(self, address: str, key: str) -> None:
        self.address = address
        self.ledger = Ledger(key)
        self.successes: list[float] = []
        """When operations succeeded, by the monotonic clock."""
        self.errors: Counter[str] = Counter()
        """Counts of failures, by error code or by the exception of a lost connection."""
        self.wrong: list[str] = []
        """Descriptions of replies that contradict earlier acknowledgements."""
        self._connection: Connection | None = None

    async def run(self, stop: asyncio.Event) -> None:
        """Work until told to stop; then finish the operation in progress."""
        number = 0
        while not stop.is_set():
            number += 1
            token = b"%d;" % number if number % GET_EVERY else None
            error = await self._attempt(token)
            if error is None:
                self.successes.append(time.monotonic())
            else:
                self.errors[error] += 1
                await asyncio.sleep(ERROR_PAUSE_SECONDS)
        self._disconnect()

    async def _attempt(self, token: bytes | None) -> str | None:
        """Append the token, or read the key if it is None. Return the kind of failure, or None on success."""
        sent = False
        try:
            async with asyncio.timeout(OPERATION_SECONDS):
                if self._connection is None:
                    self._connection = await Connection.open(self.address)
                sent = True
                if token is None:
                    reply = await self._connection.call("GET", self.ledger.key)
                else:
                    reply = await self._connection.call("APPEND", self.ledger.key, token)
        except OSError as error:  # includes TimeoutError
            self._disconnect()
            if token is not None and sent:
                self.ledger.open.add(token)
            return type(error).__name__
        if isinstance(reply, Exception):
            return self._refused(token, str(reply).split(" ", 1)[0])
        if token is None:
            self._check_read(reply)
        else:
            self.ledger.acknowledge(token)
            self._check_length(reply)
        return None

    def _refused(self, token: bytes | None, word: str) -> str:
        if token is not None:
            (self.ledger.refused if word in REFUSALS else self.ledger.open).add(token)
        return word

    def _check_read(self, reply: object) -> None:
        value = reply if isinstance(reply, bytes) else b""
        if not (anomalies := judge(self.ledger, value)).good:
            self.wrong.append(f"GET {self.ledger.key} at {self.address}: {anomalies}")

    def _check_length(self, reply: object) -> None:
        # After an append with an unknown outcome, several lengths are valid. The final read checks those
        # cases.
        if not self.ledger.open and reply != self.ledger.length:
            self.wrong.append(
                f"APPEND {self.ledger.key} at {self.address} answered {reply!r}, not {self.ledger.length}"
            )

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
