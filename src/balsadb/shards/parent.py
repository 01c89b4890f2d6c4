"""A leader's part: it keeps the newcomers as learners, and aborts a split that takes too long."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import Newcomer, ShardMap, is_address
from balsadb.raft.configuration import encode_configuration
from balsadb.raft.types import Configuration, EntryKind, Member
from balsadb.replica.replica import Replica
from balsadb.shards.surroundings import Proposer, Surroundings

FENCE_MS_MAX: Final = 2_500
"""How long a leader waits for the newcomers. It is half of a request's default timeout."""
FAREWELL_SHARE: Final = 0.4
"""Former newcomers stay learners for this part of that, so that they learn of the decision from the log."""


class Parent:
    """Any leader can take over, since it decides by the replicated state alone."""

    def __init__(self, replica: Replica, surroundings: Surroundings, fence_ms: int) -> None:
        self._fence_ms = fence_ms
        self._replica = replica
        self._surroundings = surroundings
        self._proposer = Proposer(replica, surroundings)
        self._fence = 0, 0
        """The index of the latest fence, and when this leader first saw it."""
        self._leaving: tuple[set[int], int] = set(), 0
        """The learners that are no newcomers any more, and since when."""

    def lead(self, shards: ShardMap, now_ms: int) -> None:
        """Propose what is due."""
        configuration, fence = self._replica.configuration, shards.fence
        if fence is not None and fence.index != self._fence[0]:
            self._fence = fence.index, now_ms
        voters = [member for member in configuration.members if configuration.is_voter(member.id)]
        is_routed = (
            self._replica.view.shards.spread & 1
        )  # clients for Redis Cluster take the first for the master
        voters.sort(key=lambda member: is_routed and member.id != self._replica.view.id)
        servers = tuple([one.client_address for one in voters if is_address(one.client_address)])
        has_new_master = is_routed and servers[:1] != shards.itself.servers[:1]
        if fence is not None and now_ms >= self._fence[1] + self._fence_ms:
            self._proposer.propose(b"ABORT", b"%d" % fence.index)
        elif unfit := [one for one in shards.newcomers if _is_unfit(one, configuration)]:
            self._proposer.propose(b"FORGET", b"%d" % unfit[0].id)
        elif sorted(servers) != sorted(shards.itself.servers) or has_new_master or not shards.is_swept:
            self._proposer.propose(b"SERVERS", *[server.encode() for server in servers])
        elif configuration == self._replica.view.latest_configuration and not configuration.outgoing:
            self._adjust_learners(shards, configuration, now_ms)

    def _adjust_learners(self, shards: ShardMap, old: Configuration, now_ms: int) -> None:
        coming = [one for one in shards.newcomers if one.id not in old.learners]
        leaving = set(old.learners) - {*old.promote, *old.standbys, *[one.id for one in shards.newcomers]}
        if leaving != self._leaving[0]:
            self._leaving = leaving, now_ms
        if now_ms < self._leaving[1] + FAREWELL_SHARE * self._fence_ms:
            leaving = set()
        if not (coming or leaving):
            return
        members = [member for member in old.members if member.id not in leaving]
        members += [Member(one.id, one.peer_address, one.client_address) for one in coming]
        new = replace(
            old,
            learners=tuple(sorted({*old.learners, *[one.id for one in coming]} - leaving)),
            removed=tuple(sorted({*old.removed, *leaving})),
            members=tuple(sorted(members, key=lambda member: member.id)),
        )
        self._replica.node.propose_entry(EntryKind.MEMBERSHIP, encode_configuration(new))
        self._surroundings.wake()


def _is_unfit(newcomer: Newcomer, configuration: Configuration) -> bool:
    """Tell whether a newcomer was removed or is to vote, or another member has its id or its address.

    A cluster with a standby is not split, since the standby would lack the new shard's data (rule M7).
    """
    node = newcomer.id
    if configuration.standbys:
        return True
    if node in configuration.removed or node in configuration.promote or configuration.is_voter(node):
        return True
    return any(
        (member.id == node) != (member.peer_address == newcomer.peer_address)
        for member in configuration.members
    )
