"""The limits and timeouts of a Raft node, and the state that it starts from.

Times are in ticks, except for leases. The driver chooses the length of a tick, since the Raft core reads no
clock.
"""

from __future__ import annotations

import msgspec

from balsadb.raft.types import Entry, HardState, Index, Millis, Term

MIB = 1024 * 1024
LEASE_MS = 50
"""The `lease_ms` of all servers. It is part of the protocol: a leader relies on its followers'
`promise_ms`."""
READ_RETRY_TICKS = 10
"""The shortest `read_retry_ticks` of a server: a fifth of the default election timeout."""


class Options(msgspec.Struct, frozen=True):
    """Limits and timeouts of one node. `validate` checks that they are consistent."""

    election_ticks: int = 50
    """A follower that hears no leader campaigns after a random time in [election_ticks, 2 * election_ticks).
    A leader that hears no quorum for election_ticks steps down."""
    heartbeat_ticks: int = 5
    """Ticks between a leader's heartbeats."""
    lost_ticks_max: int = 3
    """After the loss of the leader's connection a node campaigns after 1..lost_ticks_max ticks (rule M3)."""
    read_retry_ticks: int = READ_RETRY_TICKS
    """A follower retries an unanswered ReadIndex request after this time, with a new counter (rule R3)."""
    change_ticks: int = 1
    """Ticks between a leader's attempts to advance a membership change (rule M2)."""
    append_bytes_max: int = MIB // 4
    """Limit on the bytes of entries in one `Append`, which must cross a slow link within an election timeout.
    A single entry may exceed it."""
    inflight_messages_max: int = 256
    """Limit on unacknowledged `Append`s per follower. At the limit, that follower gets only heartbeats."""
    inflight_bytes_max: int = 8 * MIB
    """Limit on the bytes of unacknowledged entries per follower. The last `Append` sent may exceed it."""
    state_retry_ticks: int = 20
    """Ticks between the snapshot requests of a node that has lost its state (rule W5)."""
    uncommitted_bytes_max: int = 64 * MIB
    """Limit on the bytes of proposals that the leader has not yet committed, synced and applied. Beyond it
    the leader rejects proposals (rule B1). A single proposal may exceed it."""
    cache_bytes_max: int = 32 * MIB
    """Memory limit for caching the newest log entries; older ones are read from the WAL (rule B2). Entries
    that are not yet durable stay cached even above the limit."""
    apply_bytes_max: int = 4 * MIB
    """Limit on the bytes of committed entries in one `Ready`. A single entry may exceed it."""
    reads_max: int = 65_536
    """Limit on the reads that wait for ReadIndex confirmation; further reads are rejected (rule R4)."""
    origins_max: int = 65_536
    """Limit on the uncommitted entries whose origin the leader remembers, to notify that node as soon as
    the entry commits (rule P7). Origins of older entries learn of the commit with the next message."""

    lease_ms: int = 0
    """How long a read lease holds after its round began (rule R7); 0 if this cluster never has leases."""

    @property
    def promise_ms(self) -> int:
        """How long a follower's promise binds. The margin covers clocks whose rates differ by up to 15 %."""
        return self.lease_ms + self.lease_ms // 5

    def validate(self) -> None:
        """Raise ValueError when the values make no sense together."""
        if not 0 < self.heartbeat_ticks < self.election_ticks:
            raise ValueError(
                f"heartbeat_ticks {self.heartbeat_ticks} is not below election_ticks {self.election_ticks}"
            )
        for name in self.__struct_fields__:
            if getattr(self, name) < 1 and name != "lease_ms":
                raise ValueError(f"{name} is {getattr(self, name)} and must be at least 1")


class Recovered(msgspec.Struct, frozen=True):
    """The hard state and log that storage recovered from disk. The defaults describe an empty log."""

    hard_state: HardState = HardState()
    first_index: Index = 1
    """First index present in the log; those below are compacted."""
    last_index: Index = 0
    """Last index present; `first_index` - 1 when the log is empty."""
    terms: tuple[tuple[Index, Term], ...] = ()
    """The log's terms, run-length encoded as ascending (first index of the run, term) pairs. After a
    compaction the first run may begin at `first_index` - 1, to name the term of the last compacted entry."""
    last_time_ms: Millis = 0
    """Log time of the last entry."""
    memberships: tuple[Entry, ...] = ()
    """All MEMBERSHIP entries present in the log, ascending."""
    tail: tuple[Entry, ...] = ()
    """Newest entries for the memory cache; may be empty."""
    appliers: tuple[Entry, ...] = ()
    """All `Appliers` entries in the log, ascending. They list the processes that may apply (rule S9)."""
