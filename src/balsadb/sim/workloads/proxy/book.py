"""What the proxy's clients were told about their writes, and whether the final state agrees."""

from __future__ import annotations

from collections import Counter
from enum import Enum
from typing import NamedTuple, Protocol

from balsadb.protocol.reply import Reply
from balsadb.sim.checkers.ledger import SEPARATOR
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.workloads.probes import signed

JOURNAL = b"{p}:journal"
"""Every transaction and script appends its unique value to this key, whose slot moves in a spread."""
COPY = b"{p}:copy"
"""Gets the same values, some by a read and a SET under WATCH."""
QUEUE = b"{p}:queue"
COUNTER = b"{p}:counter"
"""All applications increment it, so that their writes are equal."""
STREAM = b"{c}:stream"
"""It moves only if home is spread twice."""

type EntryId = tuple[int, ...]


class Readable(Protocol):
    """A state machine, or those of all shards."""

    def read(self, argv: list[bytes]) -> Reply: ...


class Told(Enum):
    """What a reply says about its command."""

    DONE = "done"
    NOT_DONE = "not done"
    OPEN = "open"


class StreamRead(NamedTuple):
    """An XREAD from `$` that has returned entries."""

    first: EntryId
    known: EntryId
    """The newest entry that was acknowledged before the read was sent."""
    later: list[bytes]
    """The values that were added while the read was blocked."""


class Book:
    """The outcomes of all clients of one proxy."""

    def __init__(self) -> None:
        self.journaled: dict[bytes, Told] = {}
        self.pushed: dict[bytes, Told] = {}
        self.popped: list[bytes] = []
        self.open_pops = 0
        """Number of pops whose element the proxy has reported as lost, or has sent to a closed socket."""
        self.counts: list[int] = []
        """The replies to increments."""
        self.open_counts = 0
        """Number of increments that may have run without a reply."""
        self.added: dict[bytes, EntryId] = {}
        """The acknowledged entries of the stream, by value."""
        self.stream_reads: list[StreamRead] = []
        self.results: Counter[str] = Counter()
        """How often each kind of task had each result."""

    def check(self, final: Readable, database: int = 0) -> None:
        """Compare the outcomes with the state after the last entry."""
        journal, copy = _values(final, JOURNAL, database), _values(final, COPY, database)
        _check_once(journal, self.journaled, 0)
        if copy != journal:
            raise SafetyViolation("proxy", f"an update is lost: {sorted(set(journal) ^ set(copy))}")
        queue = final.read(signed([b"LRANGE", QUEUE, b"0", b"-1"], database))
        assert isinstance(queue, list)
        left = [element for element in queue if isinstance(element, bytes)]
        _check_once(self.popped + left, self.pushed, self.open_pops)
        self._check_count(int(_string(final, COUNTER, database) or 0))
        for first, known, later in self.stream_reads:
            if first <= known:
                raise SafetyViolation("proxy", f"XREAD from $ returns the old entry {first}")
            if missed := [value for value in later if self.added.get(value, first) < first]:
                raise SafetyViolation("proxy", f"XREAD from $ has missed {missed}")

    def _check_count(self, count: int) -> None:
        done = len(self.counts)
        if len(set(self.counts)) < done or not done <= count <= done + self.open_counts:
            problem = f"{done} increments have returned and {self.open_counts} are open"
            raise SafetyViolation("proxy", f"{problem}, but the counter is {count} after {self.counts}")


def _string(final: Readable, key: bytes, database: int) -> bytes:
    value = final.read(signed([b"GET", key], database))
    assert isinstance(value, bytes | None)
    return value or b""


def _values(final: Readable, key: bytes, database: int) -> list[bytes]:
    return [piece + SEPARATOR for piece in _string(final, key, database).split(SEPARATOR)[:-1]]


def _check_once(found: list[bytes], told: dict[bytes, Told], lost_max: int) -> None:
    """Check that no write ran twice or after its refusal, and that at most `lost_max` are missing."""
    counts = Counter(found)
    for value, count in counts.items():
        if count > 1:
            raise SafetyViolation("proxy", f"{value!r} has taken effect {count} times")
        if told.get(value) is Told.NOT_DONE:
            raise SafetyViolation("proxy", f"{value!r} has taken effect, but its client was told otherwise")
    lost = [value for value, outcome in told.items() if outcome is Told.DONE and value not in counts]
    if len(lost) > lost_max:
        raise SafetyViolation("proxy", f"{lost} are lost, and open outcomes explain {lost_max} of them")
