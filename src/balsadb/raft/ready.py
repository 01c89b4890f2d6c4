"""What a node wants done: the one output of the Raft core.

The driver takes a `Ready` and does, in any order it likes:

* `write`: hand it to the WAL; when it is on disk (synced), call `Node.persisted(write.number)`.
  Only one write is out at a time; a driver asks for no new one while one is in flight.
* `messages`: send them at once. **Messages that depend on the term, vote or log appear here only once that
  state is durable:** the core holds them back until `persisted`, so no driver can send a vote or an
  acknowledgement early.
* `committed`: apply these entries in order, then call `Node.applied(index)`. They are committed by a
  majority; they may not be durable on this node yet.
* `reads`: each read may be served as soon as the applied index has reached its index.
* `dropped_reads`: the ids (`context`) of reads that will never be confirmed, because leadership was lost or
  the leader or term changed; ask again under a new context (rule R3).
* `fetches`: read these entries back from the WAL and hand them to `Node.fetched` (rule B2).
* `answers`: the leader's responses to the membership change requests made on this node.
* `snapshots`: send these followers a snapshot of a durable checkpoint, then call `Node.snapshot_ended`.
"""

from __future__ import annotations

import msgspec

from balsadb.raft.messages import ChangeResponse, Message
from balsadb.raft.types import Entry, HardState, Index, Millis, NodeId, Term


class LogStart(msgspec.Struct, frozen=True):
    """The new start of the log: the state on disk covers everything up to `index`."""

    index: Index
    term: Term
    """Term of the entry at `index`."""
    keep: bool
    """True if the entries after `index` stay; False if the log restarts empty after it (rule C4)."""


class WriteBatch(msgspec.Struct, frozen=True):
    """One WAL write: entries first, then the hard state (rule W2)."""

    number: int
    """Sequence number of the write in this process, from 1. It is passed to `Node.persisted` (rule W1)."""
    entries: tuple[Entry, ...]
    """Consecutive entries. If the first one's index was already written, they replace the log from there."""
    hard_state: HardState | None
    """Written after the entries; None when unchanged since the last write."""
    start: LogStart | None = None
    """A new log start, after compaction or a snapshot install. A write that has one has no entries."""


class ReadState(msgspec.Struct, frozen=True, gc=False):
    """A read for which leadership has been confirmed."""

    context: int
    """The read's id, as passed to `Node.read_index`."""
    index: Index
    """The read index: serve the read once at least this entry is applied."""
    clock_ms: Millis
    """The leader's log time when it confirmed the read."""
    term: Term
    """Term of the confirming leader. Once the term has changed, the entry at `index` may have been
    overwritten, so the read needs a new read index."""


class Fetch(msgspec.Struct, frozen=True):
    """A request to read log entries from the WAL, because they are no longer cached."""

    reader: NodeId
    """The follower that needs the entries; this node's own id if they are to be applied here."""
    first: Index
    last: Index
    """Last index to read, inclusive. The driver may stop earlier, but returns at least one entry."""


class Ready(msgspec.Struct, frozen=True, gc=False):
    """The work that the driver must do now: what to write, send, apply and read."""

    write: WriteBatch | None
    messages: tuple[Message, ...]
    committed: tuple[Entry, ...]
    reads: tuple[ReadState, ...]
    fetches: tuple[Fetch, ...] = ()
    dropped_reads: tuple[int, ...] = ()
    snapshots: tuple[tuple[NodeId, Index], ...] = ()
    """Snapshots to send, as (follower, minimum index)."""
    answers: tuple[ChangeResponse, ...] = ()
