"""Every bound of a replica, with its unit and what happens when it is reached."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import structs

from balsadb.raft.types import Index, NodeId

WRITE_BYTES: Final = 512
"""Approximate overhead of one log write: its header and the padding to whole sectors.

It dominates small writes, and must be counted so that a log of small writes is compacted in time.
"""


_CHECKPOINT_SHARE_MIN: Final = 0.7
_GOLDEN: Final = 0.618034
"""The fractional parts of multiples of the golden ratio are well spread for any small set of node ids."""


class ReplicaOptions(msgspec.Struct, frozen=True):
    """Limits and timeouts. The defaults suit a local network."""

    request_timeout_ms: int = 2500
    """A request without an outcome after this gets an error that says what is certain."""
    resend_ms: int = 500
    """Proposals and ReadIndex requests without progress are resent after this election timeout (rule P3)."""
    payload_bytes_max: int = 1024 * 1024
    """A payload takes no further request past this; one request is always admitted."""
    payload_commands_max: int = 16_384
    """A payload takes no further request past this many commands."""
    window_bytes_max: int = 8 * 1024 * 1024
    """Bytes of own payloads in flight (W of rule B1). Past it requests wait; one is always admitted."""
    collect_commands_min: int = 64
    """A batch with fewer commands than this may wait for more."""
    collect_ms_max: int = 10
    """Longest time that a batch waits, for a payload in flight or for clients.

    With 50 ms between data centres, one payload in flight must not delay all other commands.
    """
    return_ms_max: int = 2
    """How long a batch waits for the next command of a client that was just answered."""
    queued_bytes_max: int = 64 * 1024 * 1024
    """Bytes of requests held by this node. Past it requests are refused with -TRYAGAIN."""
    apply_bytes_max: int = 4 * 1024 * 1024
    """Budget per turn for bytes written by entries, and for read replies. The last one may exceed it."""
    checkpoint_keys_max: int = 65_536
    """Changed keys that trigger a checkpoint (rule C1)."""
    checkpoint_bytes_max: int = 32 * 1024 * 1024
    """Changed bytes that trigger a checkpoint."""
    checkpoints_max: int = 2
    """Checkpoints waiting to be written. At this limit the node stops applying until the disk catches up."""
    release_bytes: int = 32 * 1024 * 1024
    """Log bytes that trigger a checkpoint however few keys changed, so that the log can be compacted."""
    prefetch_keys_max: int = 4_096
    """Keys per prefetch (rule R5)."""
    prefetch_bytes_max: int = 16 * 1024 * 1024
    """Bytes of values prefetched for one group of entries or reads; may be exceeded by a few values.

    At the limit, those whose values are loaded run. If there are none, the first runs and reads the rest on
    demand.
    """
    prefetch_slices_max: int = 64
    """Key ranges per prefetch, for the scans that are about to run."""
    read_questions_max: int = 64
    """ReadIndex requests in flight. At this limit reads queue for the next one."""
    collect_reads_min: int = 10
    """With fewer reads outstanding, each turn sends its own ReadIndex request.

    With more, reads wait for the response to the previous request and share the next one.
    """
    answer_ms_max: int = 2
    """Longest wait for the previous ReadIndex response, so that a distant leader does not delay all reads."""
    slow_write_ms: int = 250
    """A write to the log that takes longer is slow."""
    slow_disk_ms: int = 3_000
    """A leader whose writes are all slow for this long transfers leadership to a follower that is ahead."""
    stale_read_ms: int = 5_000
    """READONLY reads are refused on a node whose state may be older than this (rule R4)."""
    idle_probe_ms: int = 1_000
    """A node without reads sends a ReadIndex request at this interval, to bound its own staleness."""
    probe_ms: int = 250
    """Replaces `idle_probe_ms` while the node serves READONLY reads."""
    skip_entry: Index = 0
    """An entry that is not to be run, because an operator wants it skipped (rule S9); 0 for none."""
    trust_node: NodeId = 0
    """The node whose state wins when states differ and no majority agrees (rule S10); 0 for none."""


def staggered(options: ReplicaOptions, node: NodeId) -> ReplicaOptions:
    """Return `options` with the checkpoint thresholds scaled to 70 to 100 %, depending on the node id.

    All nodes apply the same entries. With equal thresholds they would all write checkpoints and run
    compactions at the same time, and clients would wait for a majority of busy nodes.
    """
    share = _CHECKPOINT_SHARE_MIN + (1 - _CHECKPOINT_SHARE_MIN) * (node * _GOLDEN % 1)
    return structs.replace(
        options,
        checkpoint_keys_max=max(1, int(options.checkpoint_keys_max * share)),
        checkpoint_bytes_max=max(1, int(options.checkpoint_bytes_max * share)),
        release_bytes=max(1, int(options.release_bytes * share)),
    )
