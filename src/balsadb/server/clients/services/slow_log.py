"""The commands that took long to run at this node, for SLOWLOG.

As in Redis, only a command's execution time counts, during which all other clients wait. Time spent in queues
or waiting for other nodes and the disk is excluded. A write runs on every node, but appears only in the slow
log of its origin.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from time import perf_counter_ns
from typing import Final, NamedTuple

from balsadb.kv.state.observations import Stopwatch
from balsadb.protocol.wrappers import EXEC_READ, inner_name, unwrap_transactions
from balsadb.replica.requests.request import Request
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.settings import SLOW_COMMANDS, SLOWER_THAN_US
from balsadb.server.clients.services.redaction import disclose, shorten
from balsadb.server.telemetry.latency import COMMAND, Latency

ENTRIES_LIMIT: Final = 4_096
"""Hard limit on `slowlog-max-len`: each entry may take 4 KiB."""
NEVER_NS: Final = 2**61
WORDS_MAX: Final = 32
WORD_BYTES_MAX: Final = 128
"""An entry keeps at most `WORDS_MAX` arguments of a command, and this many bytes of each, as in Redis."""


class Entry(NamedTuple):
    """One slow command."""

    number: int
    time_s: int
    took_us: int
    words: list[bytes]
    address: str
    name: bytes
    """The name set by CLIENT SETNAME."""


class SlowLog:
    """The newest slow commands of one node."""

    def __init__(self, wall_ms: Callable[[], int], watch: Callable[[Stopwatch], None]) -> None:
        """`watch` installs the stopwatch that times commands."""
        self.entries: deque[Entry] = deque()
        """The slow log's entries, newest first."""
        self.slower_than_us, self.entries_max = SLOWER_THAN_US.default, SLOW_COMMANDS.default
        self.latency = Latency(wall_ms)
        self._wall_ms = wall_ms
        self._number = 0
        self.limit_ns = 0
        """Commands that take at least this long are logged; `NEVER_NS` when the slow log is off."""
        self.stopwatch = Stopwatch(perf_counter_ns, 0)
        watch(self.stopwatch)
        self._choose_limit()

    def choose(self, slower_than_us: int) -> None:
        """Set the slow log's threshold; a negative value turns it off."""
        self.slower_than_us = slower_than_us
        self._choose_limit()

    def choose_latency(self, threshold_ms: int) -> None:
        """Set `latency-monitor-threshold`; 0 turns latency monitoring off."""
        self.latency.threshold_ms = threshold_ms
        self._choose_limit()

    def _choose_limit(self) -> None:
        self.limit_ns = self.slower_than_us * 1000 if self.slower_than_us >= 0 else NEVER_NS
        limits = [self.slower_than_us] if self.slower_than_us >= 0 else []
        if self.latency.threshold_ms:
            limits.append(self.latency.threshold_ms * 1000)
        self.stopwatch.limit_ns = min(limits) * 1000 if limits else NEVER_NS
        self.stopwatch.of_all_nodes = self.latency.threshold_ms > 0

    def keep(self, entries_max: int) -> None:
        """Set `slowlog-max-len`, and drop the oldest entries beyond it."""
        self.entries_max = entries_max
        while len(self.entries) > min(entries_max, ENTRIES_LIMIT):
            self.entries.pop()

    def look(self, answered: Sequence[Request] = (), sender: ClientState | None = None) -> None:
        """Log the new slow commands. Their client is found by the requests in `answered`, or is `sender`."""
        slow, self.stopwatch.slow = self.stopwatch.slow, []
        # Match commands by object identity, because several clients may have sent equal commands.
        senders: dict[int, ClientState | None] = {id(argv): sender for argv, _ in slow}
        # The commands of an EXEC.READ are copies, so they are matched by value.
        wrapped: dict[tuple[bytes, ...], ClientState] = {}
        for request in answered:
            for argv in (*request.commands, *[read for _, read in request.reads]):
                if id(argv) in senders:
                    # `state` is None if the node issued the request itself, as a `ReadBarrier`.
                    senders[id(argv)] = request.order.owner.state
                if EXEC_READ in (argv[0], inner_name(argv)):
                    for inner in unwrap_transactions([argv]):
                        wrapped[tuple(inner)] = request.order.owner.state
        for argv, took_ns in slow:
            self.latency.add(COMMAND, took_ns / 1e9)
            if (client := senders[id(argv)] or (wrapped.get(tuple(argv)) if wrapped else None)) is not None:
                self.add(client, argv, took_ns)

    def add(self, client: ClientState, argv: list[bytes], took_ns: int) -> None:
        """Log a client's command if it reached the threshold."""
        words = disclose(argv) if took_ns >= self.limit_ns else None
        if words is None or not self.entries_max:
            return
        self.entries.appendleft(
            Entry(
                self._number,
                self._wall_ms() // 1000,
                took_ns // 1000,
                shorten(words, WORDS_MAX, WORD_BYTES_MAX),
                client.address,
                client.name,
            )
        )
        self._number += 1
        self.keep(self.entries_max)
