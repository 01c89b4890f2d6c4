"""The leader's replication progress and flow control for one follower.

* PROBE: one append at a time, until the follower says where the logs agree.
* REPLICATE: appends are pipelined. `next` advances on sending, and a bounded window awaits acknowledgements.
* SNAPSHOT: the follower needs compacted entries, and gets only heartbeats until it has a snapshot.

A lost message is normal. A rejection, a `RoundAck` that shows sent entries to be missing, or a broken
connection puts the follower back to PROBE, and sending starts again where the logs agree.
"""

from __future__ import annotations

from collections import deque
from enum import Enum
from typing import Final

from balsadb.raft.options import Options
from balsadb.raft.ready import Fetch
from balsadb.raft.types import Entry, Index, NodeId, Round

BACKLOG_BYTES_MIN: Final = 512 * 1024
"""The window for committed entries of a follower that has acknowledged nothing lately."""


class Pace(Enum):
    """A follower's replication mode: one probe at a time, pipelined appends, or waiting for a snapshot."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Progress:
    """One follower as its leader sees it."""

    __slots__ = (
        "answered",
        "catch_up_since",
        "catch_up_to",
        "caught_up",
        "clock_offset",
        "commit_sent",
        "delivered_bytes",
        "fetched",
        "fetching",
        "heard",
        "id",
        "inflight",
        "inflight_bytes",
        "match",
        "needed",
        "next",
        "pace",
        "probe_sent",
        "round_sent",
        "sent",
        "slow",
        "spared",
        "votes",
        "waits",
    )

    def __init__(self, node: NodeId, next_index: Index, now: int, votes: bool) -> None:
        """Start in PROBE, with `next_index` as the first index to send."""
        self.id = node
        self.votes = votes
        """True for a voter; False for a learner, whose acknowledgements confirm no reads."""
        self.pace = Pace.PROBE
        self.match: Index = 0
        """The follower's log is known to be durable and equal to the leader's up to this index."""
        self.next: Index = next_index
        """First index of the next append; above `match`."""
        self.probe_sent = False
        """In PROBE: True while the probe is in flight, which pauses further appends."""
        self.sent: Index = 0
        """Last index covered by an append to this follower since its `Pace` last changed."""
        self.inflight: deque[tuple[Index, int]] = deque()
        """(last index, bytes) of each unacknowledged append, in order."""
        self.inflight_bytes = 0
        self.delivered_bytes = 0
        """About how many bytes of entries the follower has acknowledged in the last election timeout."""
        self.round_sent: Round = 0
        """Newest ReadIndex round sent to this follower."""
        self.commit_sent: Index = 0
        """Highest commit index sent to this follower."""
        self.heard = now
        """Tick of the last message from this follower, for check-quorum."""
        self.answered = 0
        """Tick of the follower's last response, which shows that messages pass in both directions."""
        self.slow = False
        """True if the follower was not in the fastest quorum when that was last measured (`thrifty.py`)."""
        self.spared = False
        """True if the follower is sent entries only once per tick (`thrifty.py`)."""
        self.needed = now
        """Tick at which the follower last forwarded a proposal or a ReadIndex request."""
        self.waits = False
        """True if the follower has subscribed, tracking or blocked clients, so it is sent commits at once."""
        self.clock_offset: int | None = None
        """The follower's wall clock minus the leader's monotonic clock; None until known (rule S6)."""
        self.fetching: Fetch | None = None
        """The WAL read in flight for this follower."""
        self.fetched: tuple[Entry, ...] = ()
        """Entries read back from the WAL and not yet sent."""
        self.catch_up_to: Index = 0
        """For a learner awaiting promotion, the leader's last index when this catch-up round began."""
        self.catch_up_since = now
        """Tick at which the current catch-up round began."""
        self.caught_up = False
        """True if the last catch-up round took less than an election timeout (thesis 4.2.1)."""

    def catching_up(self, last_index: Index, now: int, short: int) -> bool:
        """Advance the catch-up rounds of thesis 4.2.1, and tell whether the follower has caught up.

        Each round replicates the entries that were in the leader's log when the round began. The follower has
        caught up once a round takes less than `short` ticks, an election timeout: as a voter it would then
        delay commits by no more than an election does.
        """
        if self.match >= self.catch_up_to:
            if self.catch_up_to:
                self.caught_up = now - self.catch_up_since < short
            self.catch_up_to, self.catch_up_since = last_index, now
        elif now - self.catch_up_since >= short:
            self.caught_up = False
        return self.caught_up

    def become_probe(self, next_index: Index) -> None:
        """Switch to PROBE: one append, starting at `next_index`, is sent and its response awaited."""
        self.pace = Pace.PROBE
        self.spared = False
        self.next = max(next_index, self.match + 1)
        self.probe_sent = False
        self.sent = 0
        self.inflight.clear()
        self.inflight_bytes = 0

    def become_replicate(self, next_index: Index) -> None:
        """Switch to REPLICATE: appends are pipelined from `next_index` on."""
        self.pace = Pace.REPLICATE
        self.next = max(next_index, self.match + 1)
        self.probe_sent = False
        self.sent = self.next - 1
        self.inflight.clear()
        self.inflight_bytes = 0

    def become_snapshot(self) -> None:
        """Pause appends until the follower has been sent a snapshot (thesis 5.3)."""
        self.become_probe(self.next)
        self.pace = Pace.SNAPSHOT

    def window_open(self, options: Options, commit: Index = 0) -> bool:
        """Tell whether another append may be sent. Always True if nothing is in flight.

        Entries up to `commit` are a backlog. They go only as fast as the follower takes them, since all other
        messages to it queue behind them. Later entries are limited by their origins (rule B7).
        """
        inflight = self.inflight
        if not inflight:
            return True
        if self.next <= commit and self.inflight_bytes >= BACKLOG_BYTES_MIN + self.delivered_bytes:
            return False
        return (
            len(inflight) < options.inflight_messages_max and self.inflight_bytes < options.inflight_bytes_max
        )

    def appended(self, last: Index, size: int) -> None:
        """Note an append that ends at `last` and carries `size` bytes of entries."""
        if self.pace is Pace.REPLICATE:
            self.next = last + 1
            self.inflight.append((last, size))
            self.inflight_bytes += size
        else:
            self.probe_sent = True
        self.sent = last

    def acknowledged(self, match: Index) -> bool:
        """Record that the follower acknowledged the log up to `match`; tell whether its match index rose."""
        inflight = self.inflight
        while inflight and inflight[0][0] <= match:
            size = inflight.popleft()[1]
            self.inflight_bytes -= size
            self.delivered_bytes += size
        advanced = match > self.match
        if advanced:
            self.match = match
        if self.pace is not Pace.REPLICATE:
            if match >= self.next - 1:
                self.become_replicate(match + 1)
        elif self.next <= match:
            self.next = match + 1
        return advanced
