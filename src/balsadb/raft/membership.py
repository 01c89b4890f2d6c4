"""Membership changes by joint consensus (thesis 4.1-4.3, rule M2).

1. Begun: new nodes are learners, and the configuration records which learners are to replace which voters.
2. Joint: decisions need a majority of the old voters and a majority of the new ones.
3. Finished: the new voters decide alone. The ids of removed nodes are never reused.

The configuration itself holds the plan, so any later leader can complete it. A leader takes at most one step
per tick, and only once the previous step is committed.

A leader that is being removed leads until the joint configuration is committed, and then transfers leadership
to a remaining voter. If that fails, it completes the change itself and steps down.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import IntEnum
from typing import Final

from msgspec.structs import replace

from balsadb.errors import InvariantError
from balsadb.raft import handover
from balsadb.raft.configuration import change_fault, encode_configuration, fingerprint
from balsadb.raft.core import Core
from balsadb.raft.messages import ChangeRequest, ChangeResponse, Removed
from balsadb.raft.replication import append_own
from balsadb.raft.roles import Follower, Leader
from balsadb.raft.transitions import become_follower
from balsadb.raft.types import NO_NODE, Configuration, EntryKind, Member, NodeId

HANDOVERS_MAX: Final = 2
"""Leadership transfers that a departing leader attempts before it finishes the change itself."""


class ChangeStatus(IntEnum):
    """The leader's answer to a `ChangeRequest`."""

    BEGUN = 1
    """The change is in progress, or there was nothing left to do."""
    LATER = 2
    """Nothing was done; the same request may succeed in a moment."""
    REFUSED = 3
    """Nothing was done, and a retry would fail too unless the cluster changes."""


class Denial(Exception):
    """Raised when a membership change or leadership transfer can't start; says why, and whether to retry."""

    def __init__(self, status: ChangeStatus, reason: str) -> None:
        super().__init__(reason)
        self.status = status
        self.reason = reason


# ------------------------------------------------------------------ what a change means


def planned(old: Configuration, add: Sequence[Member], remove: Collection[NodeId]) -> Configuration:
    """Return the configuration that begins a change, or `old` itself when nothing is left to do.

    A change that only removes voters enters joint consensus at once. New nodes first catch up as learners.
    Meanwhile, a second request may cancel their addition by removing them, or turn it into a replacement by
    adding the same nodes and removing voters. Adding a standby promotes it. Raises Denial if the change can't
    start.
    """
    _check_names(old, add, remove)
    named = {member.id for member in add}
    entering = named - set(old.voters) - set(old.promote)
    leaving = set(remove) - set(old.removed)
    retiring = {node for node in leaving if node in old.voters} - set(old.retire)
    learners = {node for node in leaving if node in old.learners}
    if not (entering or retiring or learners):
        return old
    amends = bool(old.promote) and not old.retire and set(old.promote) <= named
    if old.promote and (entering or (retiring and not amends)):
        raise Denial(ChangeStatus.LATER, f"{_shown(old.promote)} is still catching up; one change at a time")
    stay = replace(
        old,
        learners=_sorted({*old.learners, *entering} - learners),
        removed=_sorted({*old.removed, *learners}),
        members=_members([m for m in old.members if m.id not in learners], add),
        promote=_sorted({*old.promote, *entering} - learners),
        retire=_sorted({*old.retire, *retiring}),
        standbys=_sorted(set(old.standbys) - entering - learners),
    )
    if set(stay.retire) == set(stay.voters) and not stay.promote:
        raise Denial(ChangeStatus.REFUSED, "the last voter can't be removed")
    if stay.promote:
        return stay
    # No learner has to catch up. Either this request only removes voters, or it removes the last learners
    # that awaited promotion. In the latter case the voters that those learners were to replace stay.
    return joint(stay) if retiring else replace(stay, retire=())


def with_standbys(old: Configuration, add: Sequence[Member]) -> Configuration:
    """Return the configuration that has these standbys, or `old` itself if it does. Raises Denial."""
    _check_names(old, add, ())
    new = {member.id for member in add} - set(old.standbys)
    if not new:
        return old
    if known := new.intersection(old.everyone()):
        reason = f"{_shown(known)} votes or is about to; remove it, and let it join again as a standby"
        raise Denial(ChangeStatus.REFUSED, reason)
    return replace(
        old,
        learners=_sorted({*old.learners, *new}),
        members=_members(old.members, add),
        standbys=_sorted({*old.standbys, *new}),
    )


def _check_names(old: Configuration, add: Sequence[Member], remove: Collection[NodeId]) -> None:
    if add and (replaced := set(old.standbys).intersection(remove)):
        reason = f"{_shown(replaced)} is a standby; remove it, and start the new node with --standby"
        raise Denial(ChangeStatus.REFUSED, reason)
    addresses = {member.peer_address: member.id for member in old.members}
    for member in add:
        there = old.member(member.id)
        if member.id in old.removed:
            reason = f"node {member.id} was removed once, and an id never comes back; choose a new one"
        elif member.id in old.learners and member.id not in (*old.promote, *old.standbys):
            reason = f"node {member.id} waits to become a member of a new shard"
        elif there is not None and there.peer_address != member.peer_address:
            reason = f"node {member.id} is a member already, with the peer address {there.peer_address}"
        elif addresses.get(member.peer_address, member.id) != member.id:
            reason = f"{member.peer_address} is the peer address of node {addresses[member.peer_address]}"
        elif member.id in remove:
            reason = f"node {member.id} can't be added and removed at once"
        else:
            addresses[member.peer_address] = member.id
            continue
        raise Denial(ChangeStatus.REFUSED, reason)
    for node in remove:
        if node not in old.everyone() and node not in old.removed:
            raise Denial(ChangeStatus.REFUSED, f"node {node} is not a member of this cluster")


def _members(old: Sequence[Member], add: Sequence[Member]) -> tuple[Member, ...]:
    known = {member.id for member in old}
    return tuple(sorted([*old, *(m for m in add if m.id not in known)], key=lambda member: member.id))


def joint(old: Configuration) -> Configuration:
    """Return the joint configuration that carries out `old.promote` and `old.retire` (thesis 4.3)."""
    return replace(
        old,
        voters=_sorted({*old.voters, *old.promote} - set(old.retire)),
        outgoing=old.voters,
        learners=_sorted(set(old.learners) - set(old.promote)),
        promote=(),
        retire=(),
    )


def final(old: Configuration) -> Configuration:
    """Return the configuration that ends joint consensus. Voters that are only in `outgoing` are removed."""
    gone = set(old.outgoing) - set(old.voters)
    return replace(
        old,
        outgoing=(),
        removed=_sorted({*old.removed, *gone}),
        members=tuple(member for member in old.members if member.id not in gone),
    )


def _sorted(nodes: Collection[NodeId]) -> tuple[NodeId, ...]:
    return tuple(sorted(nodes))


def _shown(nodes: Collection[NodeId]) -> str:
    return f"node {', '.join(map(str, sorted(nodes)))}"


# ----------------------------------------------------------------------------- requests


def handle_request(core: Core, message: ChangeRequest) -> None:
    """Try to start the requested membership change or leadership transfer, and send a `ChangeResponse`."""
    try:
        _begin(core, message)
        status, reason = ChangeStatus.BEGUN, ""
    except Denial as denial:
        status, reason = denial.status, denial.reason
    response = ChangeResponse(core.id, message.source, core.term, message.number, status, reason)
    if message.source == core.id:
        core.answers.append(response)
    else:
        core.outbox.append(response)


def handle_response(core: Core, message: ChangeResponse) -> None:
    """Pass the leader's response to the driver, through `Ready.answers`."""
    core.answers.append(message)


def _begin(core: Core, message: ChangeRequest) -> None:
    leader = core.state
    if not isinstance(leader, Leader):
        raise Denial(ChangeStatus.LATER, "there is no leader at the moment")
    if leader.transfer_to != NO_NODE:
        raise Denial(ChangeStatus.LATER, f"leadership is being handed over to node {leader.transfer_to}")
    if message.transfer:
        _hand_over(core, leader, message.successor)
        return
    _check_settled(core, leader)
    if message.based_on != fingerprint(core.configuration):
        # Rule M2: a duplicate request, or one based on an outdated configuration, has no effect.
        raise Denial(ChangeStatus.LATER, "the members have changed meanwhile")
    old = core.configuration
    if old.outgoing:
        raise Denial(ChangeStatus.LATER, "another change is being finished; one change at a time")
    add = message.add
    new = with_standbys(old, add) if message.as_standbys else planned(old, add, message.remove)
    if new is old:
        return
    future = new if new.outgoing or not new.promote else joint(new)
    reason = lacking(core, leader, future.voters, new.promote)
    if reason is not None:
        raise Denial(ChangeStatus.REFUSED, reason)
    _append(core, leader, new)


def _check_settled(core: Core, leader: Leader) -> None:
    """Deny a change if the leader has committed nothing in its term, or another change is uncommitted."""
    if core.log.commit_index < leader.first_index:
        raise Denial(ChangeStatus.LATER, "the leader has not committed an entry of its own term yet")
    if core.configurations.index > core.log.commit_index:
        raise Denial(ChangeStatus.LATER, "another change is being committed; one change at a time")


def _hand_over(core: Core, leader: Leader, to: NodeId) -> None:
    if to == core.id:
        return
    if to != NO_NODE:
        peer = leader.progress.get(to)
        if peer is None or to not in core.configuration.voters:
            raise Denial(ChangeStatus.REFUSED, f"node {to} is no voter")
        if not _alive(core, leader, to):
            raise Denial(ChangeStatus.REFUSED, f"node {to} has not been heard lately")
    elif not leader.peers:
        raise Denial(ChangeStatus.REFUSED, "there is no other voter")
    if handover.begin(core, leader, to) == NO_NODE:
        raise Denial(ChangeStatus.LATER, "no voter can take over at the moment")


def _alive(core: Core, leader: Leader, node: NodeId) -> bool:
    if node == core.id:
        return True
    peer = leader.progress.get(node)
    # A recent `peer.heard` does not prove that the peer is alive, since a new leader initializes it to the
    # current tick. `peer.clock_offset` is set only when the peer responds, so check that too.
    recent = core.now - core.options.election_ticks
    return peer is not None and peer.clock_offset is not None and peer.heard > recent


def lacking(core: Core, leader: Leader, voters: Sequence[NodeId], expected: Collection[NodeId]) -> str | None:
    """Explain why `voters` would have no live majority; return None if they would have one.

    Nodes in `expected` count as alive.
    """
    silent = [node for node in voters if node not in expected and not _alive(core, leader, node)]
    quorum = len(voters) // 2 + 1
    if len(voters) - len(silent) >= quorum:
        return None
    return (
        f"of the voters {', '.join(map(str, voters))} that would be left {quorum} are needed, "
        f"and {_shown(silent)} can't be heard"
    )


# ---------------------------------------------------------------- advancing a change


def tick(core: Core, leader: Leader) -> None:
    """Take the next step of a membership change, even one that a former leader began (rule M2)."""
    configuration = core.configuration
    if not configuration.changing or leader.transfer_to != NO_NODE or core.now % core.options.change_ticks:
        return
    log = core.log
    if log.commit_index < leader.first_index or core.configurations.index > log.commit_index:
        return
    if configuration.outgoing:
        _finish(core, leader)
        return
    ready = [_caught_up(core, leader, node) for node in configuration.promote]
    if all(ready):
        new = joint(configuration)
        if lacking(core, leader, new.voters, ()) is None:
            _append(core, leader, new)


def _caught_up(core: Core, leader: Leader, node: NodeId) -> bool:
    """Tell whether a learner may become a voter: it has caught up, and the log has its store id (rule W5).

    The learner must also have the configuration that plans its promotion. Otherwise, if the leader died, the
    learner could count as a voter without knowing it, and could not help to elect a new leader.
    """
    peer, member = leader.progress[node], core.configuration.member(node)
    if peer.match < core.configurations.index:
        return False
    caught_up = peer.catching_up(core.log.last_index, core.now, core.options.election_ticks)
    bound = not core.configuration.cluster_id or (member is not None and bool(member.store_id))
    return caught_up and bound and _alive(core, leader, node)


def _finish(core: Core, leader: Leader) -> None:
    if core.id not in core.configuration.voters and leader.handovers < HANDOVERS_MAX:
        leader.handovers += 1
        if handover.begin(core, leader, NO_NODE) != NO_NODE:
            return
    _append(core, leader, final(core.configuration))


def _append(core: Core, leader: Leader, new: Configuration) -> None:
    fault = change_fault(core.configuration, new)
    if fault is not None:
        raise InvariantError(fault)
    append_own(core, leader, EntryKind.MEMBERSHIP, encode_configuration(new))


# ------------------------------------------------------------------------ removed nodes


def handle_removed(core: Core, message: Removed) -> None:
    """Stop campaigning, voting and serving, since this node was removed (rules M1, P5)."""
    core.told_removed = True
    if not isinstance(core.state, Follower) or core.state.leader != NO_NODE:
        become_follower(core, core.term, NO_NODE)
