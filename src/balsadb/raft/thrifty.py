"""A leader sends entries at once to as many followers as it needs, and to the others a moment later.

An entry is committed when a majority has it on disk, and a read is served when a majority has confirmed the
leader. Of three nodes the leader and one follower are enough. A message, a turn and a sync for each entry on
the other one would gain nothing. So that one is *spared*: it gets what it lacks once per tick, in one message
("thrifty", Moraru, Andersen and Kaminsky 2013).

    race     all followers are asked; those that lack an entry on disk when a quorum has it are spared then
    thrifty  until the next race, which begins with each heartbeat, when a quorum is late by a tick, and when
             one of the spared was needed after all

Reads don't decide a race, since the follower that answers first may have the slowest disk. Once some reads
are confirmed, further ones ask the same followers as before the race, or the first to answer if all were
needed for the last entry. The next entry goes to all followers regardless.

So a follower that dies or is slow delays commits by two ticks, and another one takes its place. The promise
stays the same: a commit needs a majority. A follower is not spared while its own clients wait for it, while
it is probed, or when it is the next leader.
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
    """Send spared followers what they lack, and ask them too when the others are late."""
    pending = leader.reads_pending
    if core.log.commit_index < leader.late_index or (pending and pending[0][0] <= leader.late_round):
        begin_race(core, leader)
    leader.late_index, leader.late_round = core.log.last_index, leader.round
    if any(peer.spared for peer in leader.peers):
        leader.to_spared = leader.dirty = True


def begin_race(core: Core, leader: Leader) -> None:
    """Ask all followers until a quorum has agreed on an entry or round that all were asked for."""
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
