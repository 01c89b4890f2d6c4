"""Bounded memory: a node's uncommitted proposals and pending reads stay within their limits (rules B1, R4).

The checker counts proposals and reads itself, because the node's own counters may be what is wrong.
"""

from __future__ import annotations

from balsadb.raft.core import Core
from balsadb.raft.entry import ENTRY_OVERHEAD_BYTES
from balsadb.raft.node import Node
from balsadb.raft.roles import Follower, Leader
from balsadb.raft.types import EntryKind
from balsadb.sim.failures import SafetyViolation


def check_bounds(node: Node) -> None:
    """Check a server's pending proposals and reads after a turn."""
    core = node.core
    state, most = core.state, core.options.reads_max
    if isinstance(state, Leader):
        _check_proposals(core)
        reads = len(state.reads_unsent) + sum(len(reads) for _, reads in state.reads_pending)
    elif isinstance(state, Follower):
        reads = len(state.reads_unsent) + sum(len(reads) for _, reads in state.reads_sent.values())
    else:
        return
    if reads > most:
        what = f"server {node.id} holds {reads} reads and may hold {most}"
        raise SafetyViolation("bounds", what, servers=(node.id,))


def _check_proposals(core: Core) -> None:
    """Check the total size of the leader's proposals that are still uncommitted, unsynced or unapplied."""
    log, most = core.log, core.options.uncommitted_bytes_max
    floor = min(log.commit_index, log.durable_index, log.applied_index)
    sizes = [
        len(entry.encoded)
        for entry in log.entries[max(floor + 1 - log.cache_first, 0) :]
        if entry.term == core.term and entry.kind is EntryKind.COMMANDS
    ]
    # The leader accepts a single proposal of any size. It checks a new proposal's size without the entry
    # header, so the total may exceed the limit by one header.
    if len(sizes) > 1 and sum(sizes) > most + ENTRY_OVERHEAD_BYTES:
        what = f"server {core.id} holds {sum(sizes)} bytes of uncommitted proposals and may hold {most}"
        raise SafetyViolation("bounds", what, servers=(core.id,))
