"""The limits and timeouts of a replica."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import structs

from balsadb.raft.types import Index, NodeId

WRITE_BYTES: Final = 512
"""Approximate overhead of one log write: its header and the padding to whole sectors.

It dominates small writes, and must be counted so that a log of small writes is compacted in time.
"""
ENTRY_REQUEST_BYTES_MAX: Final = 32 * 1024 * 1024
"""Size limit of a request that can't be split into parts: a blocking command."""
UNLIMITED_BYTES: Final = 1 << 50
"""More than any disk holds."""

_CHECKPOINT_SHARE_MIN: Final = 0.7
_GOLDEN: Final = 0.618034
"""Staggers the checkpoint thresholds: the fractional parts of node id times the golden ratio are spread
evenly for any small set of ids."""


class ReplicaOptions(msgspec.Struct, frozen=True):
    """Limits and timeouts. The defaults suit a local network."""

    request_timeout_ms: int = 2500
    """A request still unanswered after this time gets an error, which says whether it may have run."""
    resend_ms: int = 500
    """Proposals and ReadIndex requests are retried after this long without progress (rule P3). The server
    sets it to the election timeout."""
    payload_bytes_max: int = 1024 * 1024
    """Limit on the bytes of requests in one payload. A single request may exceed it."""
    payload_commands_max: int = 16_384
    """Limit on the commands in one payload. A single request may exceed it."""
    window_bytes_max: int = 8 * 1024 * 1024
    """Limit on the bytes of this node's payloads in flight; at the limit, further writes wait (rule B1).
    `writes/admission.py` lowers it to what the cluster commits in time."""
    large_bytes: int = 8 * 1024 * 1024
    large_commands: int = 65_536
    """A write request with more than `large_bytes` or this many commands enters the log in parts
    (rule P8)."""
    part_bytes: int = 1024 * 1024
    """Approximate size of a part."""
    large_bytes_max: int = 512 * 1024 * 1024
    """Limit on the bytes of unanswered requests above `large_bytes`. Such requests don't count towards
    `queued_bytes_max`."""
    long_read_units: int = 4_096
    """A read that takes more work than this (`WorkMeter`) runs again on a read view (rule R6). A job does
    at most this much in a turn."""
    long_reads_max: int = 1_024
    """With this many long reads, further ones get -TRYAGAIN if memory is short or they lie between writes."""
    small_read_bytes: int = 2 * 1024 * 1024
    later_reads_bytes_max: int = 128 * 1024 * 1024
    """The memory of the long reads behind the oldest, not counting the small ones, above which they wait
    (rule R9)."""
    streamed_bytes: int = 4 * 1024 * 1024
    """A long read streams a range that would take more memory than this."""
    offloaded_units: int = 512
    """Arithmetic that takes at least this much work runs in a worker thread (rule R8)."""
    views_max: int = 256
    """With this many open read views, a reply is built in memory instead of keeping its view open."""
    collect_commands_min: int = 64
    """A batch with fewer commands than this may wait for more."""
    collect_ms_max: int = 10
    """Longest time that queued writes wait for a payload in flight, or for more commands.

    Without this limit, on a slow link such as 50 ms between data centres, each payload in flight would delay
    all later writes by a round trip.
    """
    return_ms_max: int = 2
    """How long a batch waits for the next command of a client that was just answered."""
    queued_bytes_max: int = 64 * 1024 * 1024
    """Limit on the bytes of this node's unanswered requests. Beyond it, new requests get -TRYAGAIN."""
    apply_bytes_max: int = 4 * 1024 * 1024
    """Budget per turn for the bytes that entries write, and separately for read replies. The turn's last
    entry or read may exceed it."""
    checkpoint_keys_max: int = 65_536
    """Number of changed keys that triggers a checkpoint (rule C1)."""
    checkpoint_bytes_max: int = 32 * 1024 * 1024
    """Changed bytes that trigger a checkpoint."""
    checkpoints_max: int = 2
    """Limit on checkpoints waiting to be written. When another is due, applying waits for the disk."""
    unwritten_bytes_max: int = 256 * 1024 * 1024
    """Applying also waits while those checkpoints hold more memory than this, so that the changes of several
    large commands are never in memory together."""
    release_bytes: int = 32 * 1024 * 1024
    """Log bytes that trigger a checkpoint however few keys changed, so that the log can be compacted."""
    prefetch_keys_max: int = 4_096
    """Maximum number of keys in one prefetch (rule R5)."""
    prefetch_bytes_max: int = 16 * 1024 * 1024
    """Limit on the bytes of values prefetched for one group of entries or reads; a few values may exceed it.

    At the limit, the entries or reads whose values are all loaded run. If there are none, the first one runs
    anyway and reads its remaining values on demand.
    """
    prefetch_slices_max: int = 64
    """Maximum number of key ranges in one prefetch, for the scans that are about to run."""
    read_questions_max: int = 64
    """Limit on ReadIndex requests in flight. At the limit, new reads queue until one is answered."""
    collect_reads_min: int = 10
    """With fewer reads outstanding than this, each turn sends its own ReadIndex request.

    With more, reads wait for the response to the previous request and share the next one.
    """
    answer_ms_max: int = 2
    """Longest wait for the previous ReadIndex response, so that a distant leader does not delay all reads."""
    slow_write_ms: int = 250
    """A log write that takes at least this long counts as slow."""
    slow_disk_ms: int = 3_000
    """A leader whose writes are all slow for this long transfers leadership to a follower that is ahead."""
    stale_read_ms: int = 5_000
    """READONLY reads are refused on a node whose state may be older than this (rule R4)."""
    idle_probe_ms: int = 1_000
    """A node without reads sends a ReadIndex request at this interval, to know how stale its state is."""
    probe_ms: int = 250
    """Interval of the ReadIndex requests that measure staleness, while the node serves READONLY reads."""
    skip_entry: Index = 0
    """Index of an entry that must not run, because an operator wants it skipped (rule S9); 0 for none."""
    trust_node: NodeId = 0
    """The node whose state wins when states differ and no majority agrees (rule S10); 0 for none."""
    cluster_settings: tuple[tuple[bytes, bytes], ...] = ()
    """(name, value) of the cluster-wide settings in this node's flags."""
    shares_limits: bool = False
    """True if a memory limit in `cluster_settings` is meant for all shards of a spread database together."""
    finishes_upgrades: bool = False
    """True if this node, as leader, raises the feature level as soon as all members support a higher one."""
    eviction_bytes_max: int = 128 * 1024 * 1024
    """Limit on the memory in which the leader tracks the use of keys, for the eviction policies."""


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
