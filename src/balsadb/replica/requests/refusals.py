"""The error replies for requests that a replica can't serve."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.errors import too_large
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import Index, NodeId
from balsadb.replica.limits import ENTRY_REQUEST_BYTES_MAX

LOADING: Final = ErrorReply(b"LOADING BalsaDB is replaying its log", by_node=True)
NO_LEADER: Final = ErrorReply(
    b"CLUSTERDOWN no leader was found within the deadline; nothing was done", by_node=True
)
NOT_CONFIRMED: Final = ErrorReply(
    b"TRYAGAIN the leader could not be confirmed within the deadline; nothing was done", by_node=True
)
NOT_APPLIED: Final = ErrorReply(
    b"TRYAGAIN the deadline passed and the command was certainly not applied", by_node=True
)
BUSY: Final = ErrorReply(b"TRYAGAIN this node holds too many requests; nothing was done", by_node=True)
TOO_BUSY: Final = ErrorReply(
    b"TRYAGAIN the cluster is too busy to answer in time; nothing was done", by_node=True
)
VIEW_CLOSED: Final = ErrorReply(
    b"TRYAGAIN the long read held too much disk space or took too long; nothing was done", by_node=True
)
QUEUE_FULL: Final = ErrorReply(b"TRYAGAIN this node has too many long reads; nothing was done", by_node=True)
CLIENT_LEFT: Final = ErrorReply(
    b"TRYAGAIN the client has closed its sending side, so its long read was stopped",
    by_node=True,
)
READ_INTERRUPTED: Final = ErrorReply(
    b"TRYAGAIN the long read was interrupted; nothing was done", by_node=True
)
BLOCKING_TOO_LARGE: Final = too_large(b"a blocking command", ENTRY_REQUEST_BYTES_MAX, b"bytes")
TOO_OLD: Final = ErrorReply(
    b"CLUSTERDOWN this node's data may be too old for READONLY reads: no leader confirms it", by_node=True
)
NOT_YET: Final = ErrorReply(
    b"CLUSTERDOWN this node is not a member of the cluster yet; nothing was done", by_node=True
)
UNKNOWN: Final = ErrorReply(
    b"UNKNOWN the deadline passed with the outcome open; the command may have been applied", by_node=True
)
CUT_OFF: Final = ErrorReply(
    b"CLUSTERDOWN this node is cut off from the majority or far behind it; nothing was done", by_node=True
)
CUT_OFF_OPEN: Final = ErrorReply(
    b"UNKNOWN this node is cut off from the majority or far behind it; the command may have been applied",
    by_node=True,
)
BEHIND_REFUSAL: Final = ErrorReply(
    b"TRYAGAIN an earlier command of this connection was refused; nothing was done", by_node=True
)
BEHIND_OPEN: Final = ErrorReply(
    b"UNKNOWN an earlier command of this connection was refused; the command may have been applied",
    by_node=True,
)
DIVERGED: Final = ErrorReply(
    b"LOADING this node's data has diverged from the majority's and is being replaced; use another node",
    by_node=True,
)
DISPUTED: Final = ErrorReply(
    b"CLUSTERDOWN the nodes' data differs, and no majority agrees; run balsadb doctor; nothing was done",
    by_node=True,
)
REPAIRING: Final = ErrorReply(
    b"LOADING this node takes a snapshot from another one; use another node", by_node=True
)
NO_ROOM_FOR_COMMAND: Final = ErrorReply(
    b"OOM the cluster's disks have no room for a request of this size; this request did nothing", by_node=True
)
HOME_REPLACED: Final = ErrorReply(
    b"CLUSTERDOWN this shard's home was replaced by another cluster; connect to that one, and run "
    b"balsadb doctor at this address; nothing was done",
    by_node=True,
)
ABANDONED: Final = ErrorReply(
    b"CLUSTERDOWN this node has the old data of a shard that was abandoned; nothing was done", by_node=True
)

_RETRYABLE: Final = (
    b"CLUSTERDOWN ",
    b"TRYAGAIN ",
    b"LOADING ",
    b"UNKNOWN ",
    b"ELSEWHERE ",
    b"MOVED ",
    b"CROSSSLOT ",
)


def not_proposed(has_leader: bool) -> ErrorReply:
    """Return the error for a write whose deadline has passed before it could be proposed."""
    return NOT_APPLIED if has_leader else NO_LEADER


def is_retryable(refusal: ErrorReply) -> bool:
    """Tell whether an error asks the client to send its command again; a command's own reply never does."""
    return refusal.by_node and refusal.text.startswith(_RETRYABLE)


def unresolved(index: Index) -> ErrorReply:
    """Return the error reply for a failed entry that only an operator can decide to skip."""
    return ErrorReply(
        b"CLUSTERDOWN log entry %d has failed on this node, and no node can go on; run balsadb doctor; "
        b"nothing was done" % index,
        by_node=True,
    )


UNFINISHED: Final = ErrorReply(
    b"ERR the command needs a newer feature level: upgrade all nodes, and run balsadb upgrade finish",
    by_node=True,
)
NOT_LEADER: Final = ErrorReply(
    b"TRYAGAIN only the leader finishes an upgrade; nothing was done", by_node=True
)


def not_following(node: NodeId) -> ErrorReply:
    """Return the error reply for a RAFT FINISH while a member is down or far behind."""
    return ErrorReply(
        b"TRYAGAIN node %d does not follow the leader now; nothing was done" % node, by_node=True
    )


def not_upgraded(node: NodeId) -> ErrorReply:
    """Return the error reply for a RAFT FINISH while a member may not support the newest feature level."""
    return ErrorReply(
        b"TRYAGAIN node %d runs an older version, or was not heard from since this node's start; upgrade all "
        b"nodes first; nothing was done" % node,
        by_node=True,
    )


def removed_refusal(node: NodeId) -> ErrorReply:
    """Return the error reply for clients of a removed node (rule P5)."""
    return ErrorReply(
        b"CLUSTERDOWN node %d was removed from this cluster; connect to another one" % node, by_node=True
    )
