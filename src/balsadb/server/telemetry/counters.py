"""What a node measures about itself while it works, cheaply enough to be always on.

Times are taken once per turn, write or checkpoint, and never per command. Consecutive commands of the same
name are counted with one addition. `status/introspection.py` reads these objects on demand.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from time import perf_counter
from typing import Final

from balsadb.kv.commands.table import COMMANDS, Command
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.log import Log
from balsadb.raft.types import Index

SECONDS: Final[tuple[float, ...]] = (
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0
)  # fmt: skip
"""Upper bounds of the buckets of all histograms. They range from a sync on a RAM disk to one on a failing
disk."""
PENDING_MAX: Final = 4_096
"""Maximum number of uncommitted batches that are timed; beyond it the oldest are dropped."""
UNKNOWN_COMMAND: Final = b"unknown"
"""The label of all unknown commands, so that clients can't create arbitrary labels."""
OTHER_OUTCOME: Final = b"other"
OUTCOMES: Final = frozenset(
    (
        b"ERR", b"WRONGTYPE", b"EXECABORT", b"CLUSTERDOWN", b"TRYAGAIN", b"UNKNOWN", b"SESSIONEXPIRED",
        b"LOADING", b"NOAUTH", b"NOQUORUM", b"WRONGPASS", b"NOPERM", b"NOPROTO", b"OOM", b"ELSEWHERE",
        b"MOVED", b"CROSSSLOT",
    )
)  # fmt: skip
"""The error codes that get their own label; all others are counted as `other`."""
REJECTIONS: Final = frozenset((b"NOAUTH", b"NOPERM", b"OOM", b"LOADING", b"CLUSTERDOWN", b"TRYAGAIN"))
"""The codes of the errors with which a command is rejected before it runs."""
CODES_MAX: Final = 128
CODE_BYTES_MAX: Final = 32
"""Limits on the error codes of INFO errorstats, as in Redis."""

ASKED_AS: Final = {
    b"CONFIG.SET": b"CONFIG",
    b"EXEC.READ": b"EXEC",
    b"RAFT.DIGEST": b"RAFT",
    b"RAFT.DIGESTAT": b"RAFT",
    b"RAFT.RANDOMKEY": b"RANDOMKEY",
    b"RAFT.VERSIONS": b"WATCH",
    b"ONCE.EXEC": b"ONCE",
}
"""Maps an internal command to the client command that it was derived from."""


class Histogram:
    """A histogram of durations, with the buckets in `SECONDS`."""

    __slots__ = ("counts", "sum")

    def __init__(self) -> None:
        self.counts = [0] * (len(SECONDS) + 1)
        """Count per bucket, not cumulative. The last bucket holds the durations above the highest bound."""
        self.sum = 0.0
        """All durations together, in seconds."""

    def add(self, seconds: float) -> None:
        """Count one duration."""
        self.counts[bisect_left(SECONDS, seconds)] += 1
        self.sum += seconds

    @property
    def total(self) -> int:
        """How many durations were counted."""
        return sum(self.counts)


def quantile(counts: Sequence[int], share: float) -> float | None:
    """Estimate a quantile from bucket counts; None if all are zero.

    Interpolates linearly within a bucket. A quantile in the overflow bucket is reported as the last bound.
    """
    total = sum(counts)
    if not total:
        return None
    rank = share * total
    below = 0
    for number, bound in enumerate(SECONDS):
        if counts[number] and below + counts[number] >= rank:
            lower = SECONDS[number - 1] if number else 0.0
            return lower + (bound - lower) * (rank - below) / counts[number]
        below += counts[number]
    return SECONDS[-1]


class CommandCounts:
    """Commands received from clients by name, error replies by name and code, and the clients' traffic."""

    __slots__ = (
        "_code",
        "_command",
        "_is_rejection",
        "_key",
        "_refusal",
        "at_reset",
        "codes",
        "exact_codes",
        "failed",
        "input_bytes",
        "output_bytes",
        "raised",
        "reads",
        "received",
        "rejected",
        "wrapped",
        "writes",
    )

    def __init__(self) -> None:
        self.received: dict[bytes, int] = dict.fromkeys((*COMMANDS, UNKNOWN_COMMAND), 0)
        self.failed: dict[tuple[bytes, bytes], int] = {}
        self.codes: dict[bytes, int] = dict.fromkeys((*sorted(OUTCOMES), OTHER_OUTCOME), 0)
        """Error replies by code. All codes start at 0, so that Prometheus sees the first error as an
        increase."""
        self._command: Command | None = None
        self._refusal: ErrorReply | None = None
        self._key = (UNKNOWN_COMMAND, OTHER_OUTCOME)
        """Cache of the last error counted and its labels, since the same error tends to repeat."""
        self._code, self._is_rejection = b"", False
        self.input_bytes = self.output_bytes = self.reads = self.writes = 0
        """The bytes and the system calls of the client connections."""
        self.at_reset: dict[str, int] = {}
        """The counters' values at the last CONFIG RESETSTAT. That empties the dicts below."""
        self.wrapped: dict[bytes, int] = {}
        """The commands inside a ONCE, by name."""
        self.rejected: dict[bytes, int] = {}
        self.raised: dict[bytes, int] = {}
        """By name, the commands that got an error without running (`rejected`), and those that failed."""
        self.exact_codes: dict[bytes, int] = {}
        """Error replies by code, including the codes that scripts make up."""

    def forget_details(self) -> None:
        """Reset the counters that only INFO shows."""
        self.wrapped, self.rejected, self.raised, self.exact_codes = {}, {}, {}, {}

    def add_wrapped(self, command: Command, number: int) -> None:
        """Add `number` to the count of a command inside a ONCE."""
        self.wrapped[command.name] = self.wrapped.get(command.name, 0) + number

    def sent(self, size: int) -> None:
        """Count a write to a client's socket."""
        self.writes += 1
        self.output_bytes += size

    def add(self, command: Command | None, number: int) -> None:
        """Add `number` to the count of a command; None stands for an unknown command."""
        self.received[UNKNOWN_COMMAND if command is None else command.name] += number

    def refused(self, command: Command | None, refusal: ErrorReply) -> None:
        """Count an error reply to a command."""
        if refusal is not self._refusal or command is not self._command:
            name = UNKNOWN_COMMAND if command is None else ASKED_AS.get(command.name, command.name)
            code = refusal.text.partition(b" ")[0]
            self._key = name, code if code in OUTCOMES else OTHER_OUTCOME
            self._refusal, self._command = refusal, command
            self._code = code if len(code) <= CODE_BYTES_MAX else b"ERR"
            self._is_rejection = code in REJECTIONS or refusal.text.startswith(b"ERR wrong number of arg")
        key = self._key
        self.codes[key[1]] += 1
        self.failed[key] = self.failed.get(key, 0) + 1
        by_name = self.rejected if self._is_rejection else self.raised
        by_name[key[0]] = by_name.get(key[0], 0) + 1
        exact = self.exact_codes
        code = self._code if self._code in exact or len(exact) < CODES_MAX else key[1]
        exact[code] = exact.get(code, 0) + 1


class Stages:
    """Latency histograms of the stages of a write, as seen by one node."""

    __slots__ = ("_appended", "_committed", "_last", "apply", "commit", "sync", "turn")

    def __init__(self, last: Index = 0) -> None:
        """`last` is the log's last index at startup. Entries up to it are not timed."""
        self.turn = Histogram()
        """Duration of a turn, from its start until its last reply is written."""
        self.sync = Histogram()
        """A WAL write including its sync, until the loop learns that it is done."""
        self.commit = Histogram()
        """Time from the turn that appended a batch to this node's log until the turn that saw it
        committed."""
        self.apply = Histogram()
        """From the commit of a batch to the turn that applies it, which is usually the same turn."""
        self._last = last
        self._appended: deque[tuple[Index, float]] = deque(maxlen=PENDING_MAX)
        self._committed: deque[tuple[Index, float]] = deque(maxlen=PENDING_MAX)

    def turn_ended(self, began: float, log: Log) -> None:
        """Record a turn's duration, and the latencies of the entries that it committed or applied.

        `began` is the turn's start time, by `perf_counter`.
        """
        now = perf_counter()
        self.turn.add(now - began)
        last = log.last_index
        if last != self._last:
            if last < self._last:
                self._appended.clear()  # the log was truncated, so entries being timed may be gone
            self._appended.append((last, now))
            self._last = last
        appended, committed = self._appended, self._committed
        while appended and appended[0][0] <= log.commit_index:
            index, at = appended.popleft()
            self.commit.add(now - at)
            committed.append((index, now))
        while committed and committed[0][0] <= log.applied_index:
            self.apply.add(now - committed.popleft()[1])
