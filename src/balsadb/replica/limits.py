"""Every bound of a replica, with its unit and what happens when it is reached."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import structs

from balsadb.raft.types import Index, NodeId

WRITE_BYTES: Final = 512
"""What a write takes in the log besides its entries, about: it has a header and fills whole sectors. Small
writes consist mostly of it, and a log of them must go as early as any other."""


_CHECKPOINT_SHARE_MIN: Final = 0.7
_GOLDEN: Final = 0.618034
"""Multiples of the golden ratio, without what is before the point, lie well apart for whichever few ids."""


class ReplicaOptions(msgspec.Struct, frozen=True):
    """Bounds and times. The defaults suit a local network."""

    request_timeout_ms: int = 2500
    """A request without an outcome after this gets an error that says what is certain."""
    resend_ms: int = 500
    """Proposals and questions without progress for this long go out again (rule P3): an election time-out."""
    payload_bytes_max: int = 1024 * 1024
    """A payload takes no further request past this; one request is always admitted."""
    payload_commands_max: int = 16_384
    """A payload takes no further request past this many commands."""
    window_bytes_max: int = 8 * 1024 * 1024
    """Bytes of own payloads in flight (W of rule B1). Past it requests wait; one is always admitted."""
    collect_commands_min: int = 64
    """Fewer waiting commands than this may wait for others, to share a payload with them."""
    collect_ms_max: int = 10
    """They wait this long at most, for a payload under way or for clients. With 50 ms to the next data centre
    such a payload must not delay all other commands."""
    return_ms_max: int = 2
    """They wait this long for the next command of a client that has just been answered."""
    queued_bytes_max: int = 64 * 1024 * 1024
    """Bytes of requests held by this node. Past it requests are refused with -TRYAGAIN."""
    apply_bytes_max: int = 4 * 1024 * 1024
    """Bytes that the entries of one turn may write, and that its reads may answer; the last may exceed it."""
    checkpoint_keys_max: int = 65_536
    """Keys that may change before a checkpoint takes them (rule C1)."""
    checkpoint_bytes_max: int = 32 * 1024 * 1024
    """Bytes that may be written before a checkpoint takes them."""
    checkpoints_max: int = 2
    """Checkpoints that are not yet written. Past that the node applies no more entries: the disk is
    behind."""
    release_bytes: int = 32 * 1024 * 1024
    """A checkpoint is made after this many bytes of log, however few keys they change, so that the log can be
    shortened."""
    prefetch_keys_max: int = 4_096
    """Keys that are read from the disk at a time before what needs them runs (rule R5)."""
    prefetch_bytes_max: int = 16 * 1024 * 1024
    """Bytes of values that are read for the same entries or reads, and a few values more. Those whose values
    are there run then, or else the first one, which reads the rest when it needs it."""
    prefetch_slices_max: int = 64
    """Slices of keys that are brought closer at a time before the scans that need them run."""
    read_questions_max: int = 64
    """Read-index questions in flight. Past it reads collect for the next question."""
    collect_reads_min: int = 10
    """With fewer reads under way each turn's reads ask at once. More wait for the answer to the last
    question, to share the next one."""
    answer_ms_max: int = 2
    """They wait for it this long at most: an answer from far away must not delay all other reads."""
    slow_write_ms: int = 250
    """A write to the log that takes longer is slow."""
    slow_disk_ms: int = 3_000
    """A leader whose writes have all been slow for this long hands over to a follower whose disk is ahead."""
    stale_read_ms: int = 5_000
    """READONLY reads are refused on a node whose state may be older than this (rule R4)."""
    idle_probe_ms: int = 1_000
    """A node without reads for this long asks for a read index, to know how old its state may be."""
    probe_ms: int = 250
    """The same on a node that has answered READONLY reads meanwhile."""
    skip_entry: Index = 0
    """An entry that is not to be run, because an operator wants it skipped (rule S9); 0 for none."""
    trust_node: NodeId = 0
    """The node whose state counts when states differ and no majority agrees (rule S10); 0 for none."""


def staggered(options: ReplicaOptions, node: NodeId) -> ReplicaOptions:
    """Return options with which a node makes its checkpoints after 70 to 100 % of what is given, as its id
    has it.

    All nodes apply the same entries. With the same bounds all would write their checkpoints, and merge them,
    at the same time, and clients would wait for a majority of busy nodes.
    """
    share = _CHECKPOINT_SHARE_MIN + (1 - _CHECKPOINT_SHARE_MIN) * (node * _GOLDEN % 1)
    return structs.replace(
        options,
        checkpoint_keys_max=max(1, int(options.checkpoint_keys_max * share)),
        checkpoint_bytes_max=max(1, int(options.checkpoint_bytes_max * share)),
        release_bytes=max(1, int(options.release_bytes * share)),
    )
