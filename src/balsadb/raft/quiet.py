"""Predicts which ticks will only count, so that the driver need not wake up for them (rule B6)."""

from __future__ import annotations

from balsadb.raft.core import Core
from balsadb.raft.progress import Pace
from balsadb.raft.roles import Follower, Leader
from balsadb.raft.types import NO_NODE


def quiet_ticks(core: Core) -> int:
    """Return how many of the next ticks send nothing and change no role, unless an input comes first."""
    state = core.state
    options = core.options
    if isinstance(state, Leader):
        return options.heartbeat_ticks - state.elapsed - 1 if _has_only_heartbeats(core, state) else 0
    if not isinstance(state, Follower) or state.leader == NO_NODE or state.reads_sent or core.stateless:
        return 0
    # A process can't tell a pause from sleep. If all nodes were paused together, enough of the election
    # timeout must be left for the next heartbeat to arrive (rule B3).
    return max(
        0, (min(state.deadline, options.election_ticks) - options.heartbeat_ticks) // 2 - state.elapsed
    )


def _has_only_heartbeats(core: Core, leader: Leader) -> bool:
    last_index = core.log.last_index
    if leader.transfer_to != NO_NODE or leader.reads_pending or core.configuration.changing:
        return False
    has_spared = False
    may_owe = False
    for peer in leader.peers:
        has_spared = has_spared or peer.spared
        is_current = peer.match == last_index and peer.pace is Pace.REPLICATE
        may_owe = may_owe or not is_current or (peer.spared and peer.waits)
    # While any follower is spared, each tick sends all followers what they lack.
    return core.log.commit_index == last_index and not (has_spared and may_owe)
