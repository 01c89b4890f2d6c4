"""Raft invariants, checked on a node's state and on each step from one state to the next.

Tests and the simulator observe a node before and after each step, so they can check what no inline assertion
could: that a leader never rewrites its own log, and that a vote never changes within a term. Role changes are
checked where they happen, in `transitions.py`. Error messages are formatted only on a violation, because the
simulator checks after every step.
"""

from __future__ import annotations

from itertools import pairwise

from balsadb.errors import InvariantError
from balsadb.raft.core import Core
from balsadb.raft.node import Node
from balsadb.raft.quorum import halves_of
from balsadb.raft.roles import Leader, Role
from balsadb.raft.types import NO_NODE


class Observation:
    """The term, vote, role and log indexes of a node, recorded for comparison across a step."""

    def __init__(self, node: Node) -> None:
        core, log = node.core, node.log
        self.term = core.term
        self.vote = core.vote
        self.role = core.state.role
        self.commit_index = log.commit_index
        self.applied_index = log.applied_index
        self.handed_index = core.handed_index
        self.rewinds = core.log.rewinds
        self.last_index = log.last_index
        self.commit_term = log.term_at(log.commit_index)
        self.last_term = log.last_term


def check(node: Node) -> None:
    """Raise InvariantError if the node's current state violates an invariant."""
    core = node.core
    _check_log(core)
    _check_configuration(core)
    if isinstance(core.state, Leader):
        _check_leader(core, core.state)


def check_step(before: Observation, node: Node) -> Observation:
    """Check a node's state after a step, and how it changed since `before`; return the new observation."""
    check(node)
    after = Observation(node)
    if after.term < before.term:
        raise InvariantError(f"term went back from {before.term} to {after.term}")
    if after.term == before.term and before.vote not in (NO_NODE, after.vote):
        raise InvariantError(f"vote in term {after.term} changed from {before.vote} to {after.vote}")
    for name, old, new in (
        ("commit_index", before.commit_index, after.commit_index),
        ("applied_index", before.applied_index, after.applied_index),
        ("handed_index", before.handed_index, after.handed_index),
    ):
        if new < old and (name == "commit_index" or after.rewinds == before.rewinds):
            raise InvariantError(f"{name} went back from {old} to {new}")
    kept = node.log.term_at(before.commit_index)
    if kept != before.commit_term and node.log.base_index <= before.commit_index:
        raise InvariantError(
            f"committed entry {before.commit_index} changed its term from {before.commit_term} to {kept}"
        )
    if before.role is Role.LEADER and after.role is Role.LEADER:
        if after.term != before.term:
            raise InvariantError(f"a leader of term {before.term} leads term {after.term}")
        if node.log.term_at(before.last_index) != before.last_term:
            raise InvariantError(f"the leader of term {after.term} changed its own entry {before.last_index}")
    return after


def _check_log(core: Core) -> None:
    log, disk = core.log, core.disk
    if not log.base_index <= log.applied_index <= core.handed_index <= log.commit_index <= log.last_index:
        raise InvariantError(
            f"base {log.base_index} <= applied {log.applied_index} <= handed {core.handed_index} "
            f"<= commit {log.commit_index} <= last {log.last_index} does not hold"
        )
    if not log.durable_index <= log.written_index <= log.last_index:
        raise InvariantError(
            f"durable {log.durable_index} <= written {log.written_index} <= last {log.last_index} must hold"
        )
    if not (
        log.cache_first <= log.durable_index + 1 and log.cache_first + len(log.entries) == log.last_index + 1
    ):
        raise InvariantError(
            f"cache {log.cache_first} + {len(log.entries)} does not cover "
            f"{log.durable_index + 1}..{log.last_index}"
        )
    if core.term < log.last_term:
        raise InvariantError(f"term {core.term} is below the last entry's {log.last_term}")
    if disk.term > core.term:
        raise InvariantError(f"durable term {disk.term} is past the term {core.term}")
    for (index, term), (next_index, next_term) in pairwise(log.runs()):
        if index >= next_index or term >= next_term:
            raise InvariantError(f"terms do not ascend along the log: {log.runs()}")
    before = None
    for position, entry in enumerate(log.entries[-8:], start=max(len(log.entries) - 8, 0)):
        index = log.cache_first + position
        if entry.index != index or entry.term != log.term_at(index):
            raise InvariantError(
                f"entry ({entry.term}, {entry.index}) lies where ({log.term_at(index)}, {index}) belongs"
            )
        if before is not None and entry.time_ms < before.time_ms:
            raise InvariantError(f"log time goes back to {entry.time_ms} at entry {index}")
        before = entry


def _check_configuration(core: Core) -> None:
    if not (
        core.configuration == core.configurations.current and core.halves == halves_of(core.configuration)
    ):
        raise InvariantError(
            f"configuration {core.configuration} is not that of entry {core.configurations.index}"
        )
    if core.configurations.index > core.log.last_index:
        raise InvariantError(
            f"configuration of entry {core.configurations.index} is past the last index {core.log.last_index}"
        )


def _check_leader(core: Core, leader: Leader) -> None:
    log = core.log
    if core.vote != core.id:
        raise InvariantError(f"node {core.id} leads term {core.term} and voted for {core.vote}")
    if core.disk.term != core.term:
        raise InvariantError(f"leader's term {core.term} is not durable ({core.disk.term})")
    if leader.first_index > log.last_index or log.last_term != core.term:
        raise InvariantError(
            f"leader of term {core.term} has no entry of its own; the last is of {log.last_term}"
        )
    if leader.matches[core.id] > log.durable_index:
        raise InvariantError(
            f"leader counts itself up to {leader.matches[core.id]} and is durable up to {log.durable_index}"
        )
    if sorted(leader.progress) != [node for node in core.configuration.everyone() if node != core.id]:
        raise InvariantError(
            f"leader tracks {sorted(leader.progress)} and the members are {core.configuration.everyone()}"
        )
    for peer in leader.peers:
        if not peer.match < peer.next <= log.last_index + 1:
            raise InvariantError(
                f"follower {peer.id}: match {peer.match} < next {peer.next} <= {log.last_index + 1} must hold"
            )
        if peer.inflight_bytes != sum(size for _, size in peer.inflight):
            raise InvariantError(
                f"follower {peer.id}: window of {peer.inflight_bytes} bytes holds {peer.inflight}"
            )
        if peer.match != leader.matches.get(peer.id, 0):
            raise InvariantError(
                f"follower {peer.id}: match {peer.match} and {leader.matches.get(peer.id, 0)} disagree"
            )
