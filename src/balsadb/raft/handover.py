"""Leadership transfer (thesis 3.10).

The leader rejects proposals, waits until the target has the whole log, and sends it `TimeoutNow`. The
target's vote requests are flagged, so that voters grant them even though they hear a leader (rule M3). If the
target does not lead within an election timeout, the leader aborts the transfer.
"""

from __future__ import annotations

from balsadb.raft import election, thrifty
from balsadb.raft.core import Core
from balsadb.raft.messages import TimeoutNow
from balsadb.raft.progress import Pace, Progress
from balsadb.raft.roles import Follower, Leader
from balsadb.raft.types import NO_NODE, NodeId


def begin(core: Core, leader: Leader, target: NodeId) -> NodeId:
    """Start a leadership transfer to `target`, or to the most up-to-date voter if `target` is `NO_NODE`.

    Returns the target's id, or `NO_NODE` if no transfer was started.
    """
    peer = leader.progress.get(target) if target != NO_NODE else _best(core, leader)
    if peer is None or peer.id not in core.configuration.voters or leader.transfer_to != NO_NODE:
        return NO_NODE
    leader.transfer_to = peer.id
    leader.transfer_until = core.now + core.options.election_ticks
    thrifty.begin_race(core, leader)  # the target needs the whole log without delay
    leader.dirty = True
    return peer.id


def _best(core: Core, leader: Leader) -> Progress | None:
    """Return the recently heard voter with the highest match index; None if there is none."""
    recent = core.now - core.options.election_ticks
    able = [
        peer
        for peer in leader.peers
        if peer.id in core.configuration.voters and peer.heard > recent and peer.pace is Pace.REPLICATE
    ]
    return max(able, key=lambda peer: (peer.match, -peer.id), default=None)


def advance(core: Core, leader: Leader) -> None:
    """Send `TimeoutNow` once the target has the whole log. Called once per `ready` during a transfer."""
    peer = leader.progress.get(leader.transfer_to)
    if peer is None:
        leader.transfer_to = NO_NODE
    elif peer.match == core.log.last_index:
        leader.lease.give_up()
        core.outbox.append(TimeoutNow(core.id, peer.id, core.term))


def abort_if_overdue(core: Core, leader: Leader) -> None:
    """Abort a transfer that has timed out, so that proposals are accepted again."""
    if core.now >= leader.transfer_until:
        leader.transfer_to = NO_NODE


def handle_timeout_now(core: Core, message: TimeoutNow) -> None:
    """Campaign at once, because the leader is transferring leadership to this node."""
    state = core.state
    if isinstance(state, Follower) and state.leader == message.source and core.may_campaign():
        election.campaign_for_transfer(core)
