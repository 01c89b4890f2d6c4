"""Thrifty replication: entries go at once to a quorum of followers, and to the others a tick later.

An entry commits when a majority has it on disk, and a read is served when a majority has confirmed the
leader. With three nodes, the leader and one follower suffice, and a message, a turn and an fsync per entry on
the other follower would gain nothing. So that one is *spared*: it gets its missing entries once per tick, in
one message (Moraru, Andersen and Kaminsky 2013). The leader alternates between two phases:

* *Race*: it sends to all followers. Those that lack an entry on disk when a quorum has it become spared.
* *Thrifty*: until the next race, which starts with each heartbeat, when a quorum is late by a tick, or when a
  spared follower was needed after all.

Reads don't decide a race, since the follower that answers first may have the slowest disk. Once some reads
are confirmed, further ones ask the same followers as before the race, or the first to answer if all were
needed for the last entry. The next entry goes to all followers regardless.

A follower that dies or slows down thus delays commits by two ticks, and another one replaces it. Safety is
unaffected: a commit still needs a majority. A follower is not spared while its own clients wait for it, while
it is being probed, or during a leadership transfer.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.raft.core import Core
from balsadb.raft.progress import Pace, Progress
from balsadb.raft.roles import Leader
from balsadb.raft.types import NO_NODE, NUMBER_MAX, NodeId

NEEDED_TICKS: Final = 10
"""A follower is not spared for this many ticks after it proposed or read, because its clients wait for it to
apply."""


def tick(core: Core, leader: Leader) -> None:
    """Send spared followers their missing entries, and start a race if the others are late."""
    pending = leader.reads_pending
    if core.log.commit_index < leader.late_index or (pending and pending[0][0] <= leader.late_round):
        begin_race(core, leader)
    leader.late_index, leader.late_round = core.log.last_index, leader.round
    if any(peer.spared for peer in leader.peers):
        leader.to_spared = leader.dirty = True


def begin_race(core: Core, leader: Leader) -> None:
    """Send to all followers until a quorum acknowledges an entry or round that all of them were sent."""
    for peer in leader.peers:
        peer.spared = False
    leader.race_index, leader.race_round = core.log.last_index + 1, leader.round + 1


def end_race(core: Core, leader: Leader) -> None:
    """Spare the followers that don't have the committed entries on disk."""
    leader.race_index = NUMBER_MAX
    for peer in leader.peers:
        peer.slow = peer.match < core.log.commit_index
    _spare(core, leader, [peer for peer in leader.peers if peer.slow])


def end_race_of_reads(core: Core, leader: Leader) -> None:
    """Spare the slow followers again once all others have confirmed a read.

    If none was slow and no client writes, the followers that confirm later are spared until the next race.
    """
    slow = [peer for peer in leader.peers if peer.slow]
    late = [peer for peer in leader.peers if leader.rounds.get(peer.id, 0) < leader.race_round]
    if not slow and core.log.commit_index == core.log.last_index:
        leader.race_index = core.log.last_index + 1
        _spare(core, leader, late)
    elif all(peer.slow or not peer.votes for peer in late):
        _spare(core, leader, slow)


def _spare(core: Core, leader: Leader, peers: Sequence[Progress]) -> None:
    leader.race_round = NUMBER_MAX
    if leader.transfer_to != NO_NODE:
        return
    for peer in leader.peers:
        idle = core.now - peer.needed > NEEDED_TICKS and not peer.waits
        peer.spared = peer in peers and peer.pace is Pace.REPLICATE and idle


def note_need(core: Core, leader: Leader, follower: NodeId) -> None:
    """Note that clients of a follower wait until it has applied something."""
    peer = leader.progress.get(follower)
    if peer is None:
        return  # about to join, or to leave
    peer.needed = core.now
    if peer.spared:
        peer.spared = False
        leader.dirty = True
