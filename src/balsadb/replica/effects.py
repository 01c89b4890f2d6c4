"""What a turn of a replica wants done."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.protocol.reply import Publication
from balsadb.kv.store.checkpoint import Checkpoint
from balsadb.raft.messages import Message
from balsadb.raft.ready import Fetch, WriteBatch
from balsadb.raft.types import Index, NodeId
from balsadb.replica.incidents import Incident
from balsadb.replica.prefetch import Prefetch
from balsadb.replica.request import Request
from balsadb.replica.touched import Touched


class Effects:
    """What a turn wants done: the `Ready` of a whole server."""

    __slots__ = (
        "again",
        "checkpoints",
        "fetches",
        "finished",
        "incidents",
        "logged",
        "messages",
        "missed",
        "prefetch",
        "published",
        "rolled_back",
        "snapshots",
        "soon",
        "touched",
        "write",
    )

    def __init__(self, finished: list[Request]) -> None:
        """Begin with nothing but what is answered already."""
        self.messages: list[Message] = []
        """Send at once."""
        self.write: WriteBatch | None = None
        """Make durable, then call `Replica.persisted`."""
        self.fetches: list[Fetch] = []
        """Read back from the WAL, then call `Replica.fetched`."""
        self.finished = finished
        """Answered requests, in the order answered."""
        self.checkpoints: list[Checkpoint] = []
        """Write these to the state on disk, in order, then call `Replica.checkpoint_written`."""
        self.snapshots: list[tuple[NodeId, Index]] = []
        """Send these followers the state on disk, not older than as of the index; then call
        `Replica.snapshot_ended`."""
        self.missed = False
        """True when this node passes over messages: its subscribers must learn that, before `published`."""
        self.published: list[Publication] = []
        """Deliver these to their subscribers, before the answers."""
        self.logged: Sequence[tuple[int, bytes]] = ()
        """Write these lines of scripts, each with its level, into the event log."""
        self.incidents: list[Incident] = []
        """Write these into the event log."""
        self.rolled_back = False
        """True when all records have left memory, because the state went back to its newest checkpoint."""
        self.touched: list[Touched] = []
        """Tell clients that track keys about these, once they have what they asked for."""
        self.prefetch: Prefetch | None = None
        """Read these keys from the state on disk, then call `Replica.prefetched`."""
        self.again = False
        """True when there is more to do at once: run another turn after the event loop had its share."""
        self.soon = False
        """True when there is more to do in `return_ms_max`, whether anything happens until then or not."""
