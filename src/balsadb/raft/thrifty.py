"""Thrifty replication: entries go at once to a quorum of followers, and to the others a tick later.

An entry commits when a majority has it on disk, and a read is served when a majority has confirmed the
leader. With three nodes, the leader and one follower suffice, and a message, a turn and an fsync per entry on
the other follower would gain nothing. So the other follower is *spared*: it gets its missing entries once per
tick, in one message (Moraru, Andersen and Kaminsky 2013). The leader alternates between two phases:

* *Race*: it sends to all followers. Those that lack an entry on disk when a quorum has it become spared. If
  only the leader lacks it, the race is repeated with the next entry.
* *Thrifty*: it sends at once only to followers that are not spared. A new race starts with each heartbeat,
  when a quorum is late by a tick, or when a spared follower's acknowledgement completed a quorum.

Only an entry shows which followers are slow, since confirming a read needs no disk write. If a read is
confirmed before an entry has decided the race, the followers that lost the previous race are spared again; if
there are none, the followers that have not confirmed the read yet are spared. The next entry still goes to
all followers.

A follower that dies or slows down thus delays commits by two ticks, until a spared one replaces it. Safety is
unaffected: a commit still needs a majority. A follower is not spared while its own clients wait for it, while
it is being probed, or during a leadership transfer. A standby takes part in no race, and stays spared.
Entries that did not fit into its window at a tick follow once the window opens, so that it can catch up.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.raft.core import Core
from balsadb.raft.progress import Pace, Progress
from balsadb.raft.roles import Leader
from balsadb.raft.types import NO_NODE, NUMBER_MAX, NodeId

NEEDED_TICKS: Final = 10
"""For this many ticks after a follower forwards a proposal or a read, it is sent entries without delay,
because its clients wait for it to apply them."""


def tick(core: Core, leader: Leader) -> None:
    """Schedule the once-per-tick append to the followers outside the fastest quorum.

    If an entry or read from the previous tick still lacks a quorum, send to all followers at once again.
    """
    if any(peer.spared for peer in leader.peers):
        leader.to_spared = leader.dirty = True
    pending = leader.reads_pending
    if core.log.commit_index < leader.late_index or (pending and pending[0][0] <= leader.late_round):
        begin_race(core, leader)
    leader.late_index, leader.late_round = core.log.last_index, leader.round


def begin_race(core: Core, leader: Leader) -> None:
    """Send to all followers without delay, to see which acknowledge the next entry or read round first."""
    for peer in leader.peers:
        peer.spared = peer.id in core.configuration.standbys and peer.pace is Pace.REPLICATE
    leader.race_index, leader.race_round = core.log.last_index + 1, leader.round + 1


def end_race(core: Core, leader: Leader) -> None:
    """Mark the followers that lack committed entries on disk as slow, and send to them once per tick."""
    leader.race_index = NUMBER_MAX
    for peer in leader.peers:
        peer.slow = peer.match < core.log.commit_index and peer.id not in core.configuration.standbys
    slow = [peer for peer in leader.peers if peer.slow]
    if slow or core.log.durable_index >= core.log.commit_index:
        _spare(core, leader, slow)
    else:
        # The leader's own disk was the last. Among equal disks that is chance, so the next entry decides.
        begin_race(core, leader)


def end_race_of_reads(core: Core, leader: Leader) -> None:
    """After a quorum has confirmed a read, choose the followers that get appends only once per tick.

    These are the followers marked slow, provided that all other voters have confirmed the read. If none is
    marked slow and all entries are committed, they are the followers that have not confirmed it yet.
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
        is_wanted = (peer in peers and idle) or peer.id in core.configuration.standbys
        peer.spared = is_wanted and peer.pace is Pace.REPLICATE


def note_need(core: Core, leader: Leader, follower: NodeId) -> None:
    """Note that a follower's clients wait for it to apply entries, so that its appends are not delayed."""
    peer = leader.progress.get(follower)
    if peer is None:
        return  # the sender is not a member yet, or no longer one
    peer.needed = core.now
    if peer.spared and follower not in core.configuration.standbys:
        peer.spared = False
        leader.dirty = True
