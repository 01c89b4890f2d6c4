"""The output of a replica's turn: the I/O that its driver must perform."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.store.checkpoint import Checkpoint
from balsadb.protocol.reply import Publication
from balsadb.raft.ready import Fetch, WriteBatch
from balsadb.raft.types import Index, NodeId
from balsadb.replica.applying.prefetch import Prefetch
from balsadb.replica.applying.touched import Touched
from balsadb.replica.messages import PeerMessage
from balsadb.replica.reads.job import Computation
from balsadb.replica.recovery.incidents import Incident
from balsadb.replica.requests.request import Request


class Effects:
    """The I/O that the driver must do after one turn; like Raft's `Ready`, but for a whole server.

    What few turns have is a default of the class, so that the others don't pay for it.
    """

    fetches: tuple[Fetch, ...] = ()
    """Entries to read back from the WAL; then call `Replica.fetched`."""
    checkpoints: tuple[Checkpoint, ...] = ()
    """Checkpoints to write to disk, in order; then call `Replica.checkpoint_written`."""
    snapshots: tuple[tuple[NodeId, Index], ...] = ()
    """Snapshots to send, as (follower, minimum index); then call `Replica.snapshot_ended`."""
    missed = False
    """True if this node has missed Pub/Sub messages. Tell subscribers before delivering `published`."""
    published: Sequence[Publication] = ()
    """Pub/Sub messages to deliver to subscribers, before the replies."""
    logged: Sequence[tuple[int, bytes]] = ()
    """Lines that scripts passed to `redis.log`, as (level, line), to be written to the event log."""
    incidents: tuple[Incident, ...] = ()
    """Command failures, state divergences and repairs, to be written to the event log."""
    reconfigured = False
    """True if the latest or the applied configuration has changed, or this node was removed."""
    rolled_back = False
    """True if the state was rolled back to its newest checkpoint, which emptied the cache."""
    touched: Sequence[Touched] = ()
    """Invalidations for client-side caching, to be sent after the replies."""
    prefetch: Prefetch | None = None
    """Keys to read from disk; then call `Replica.prefetched`."""
    computation: Computation | None = None
    """To run in a worker thread; then set its `is_finished`, and run a turn."""

    def __init__(self, finished: list[Request]) -> None:
        """Start with no I/O to do, except to send the replies of the `finished` requests."""
        self.messages: list[PeerMessage] = []
        """Raft messages to send at once."""
        self.write: WriteBatch | None = None
        """Log write to make durable; then call `Replica.persisted`."""
        self.finished = finished
        """Answered requests, in the order answered."""
        self.again = False
        """True if work remains: yield to the event loop, then run another turn."""
        self.soon = False
        """True if another turn must run within `return_ms_max`, even without an event."""
