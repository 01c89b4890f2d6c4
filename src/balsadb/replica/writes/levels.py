"""Decides when the cluster's feature level rises, and holds clients' requests until it is a served one.

See rule S4.
"""

from __future__ import annotations

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.features import NEWEST, OLDEST_SERVED
from balsadb.protocol.reply import OK, ErrorReply
from balsadb.raft.node import Node, Role
from balsadb.raft.roles import Leader
from balsadb.raft.types import NO_NODE, NodeId
from balsadb.replica.cluster.membership import Membership
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.refusals import NOT_LEADER, UNKNOWN, not_following, not_proposed, not_upgraded
from balsadb.replica.requests.request import Request
from balsadb.replica.writes.proposals import Proposals


class FeatureLevels(RequestQueue):
    """The feature level of each node, and the requests that wait for a higher one than the cluster has."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        proposals: Proposals,
        membership: Membership,
        options: ReplicaOptions,
    ) -> None:
        self._node = node
        self._finishes_upgrades = options.finishes_upgrades
        self._finishing: list[Request] = []
        """The requests of RAFT FINISH. An upgrade is finished only while one of them waits."""
        self._machine = machine
        self._proposals = proposals
        self._membership = membership
        self.by_node: dict[NodeId, int] = {node.id: NEWEST}
        """The highest feature level of each node, as announced when it last connected."""
        self.is_served = False
        """True once this node has applied `OLDEST_SERVED`."""
        self.early: list[Request] = []
        """The requests that have arrived before that. `Intake` adds and releases them."""
        self.follow_log()

    def finish(self, request: Request) -> ErrorReply | None:
        """Take a RAFT FINISH, which is answered once the newest level is applied, or return its error."""
        if self._machine.level < NEWEST:
            if self._node.role is not Role.LEADER:
                return NOT_LEADER
            if (older := self._find_older(0)) is not None:
                return not_upgraded(older)
            if (silent := self._find_silent()) is not None:
                return not_following(silent)
        self._finishing.append(request)
        return None

    def find_due(self) -> int:
        """Return the feature level that this node should propose now; 0 if none."""
        node, level = self._node, self._machine.level
        if level >= NEWEST or node.leader == NO_NODE or self._machine.applied_term != node.term:
            return 0
        if 0 < level < OLDEST_SERVED:
            return OLDEST_SERVED  # followers too, since a leader of the last release would not
        if node.role is not Role.LEADER:
            return 0
        if level == 0:  # a new cluster has no release to go back to
            return NEWEST if self._find_older(NEWEST) is None else OLDEST_SERVED
        if not (self._finishing or self._finishes_upgrades) or self._find_older(0) is not None:
            return 0
        # A node that is being added may run an older release, and one that is down may go back.
        is_settled = node.configuration == self._membership.configuration and self._find_silent() is None
        return NEWEST if is_settled else 0

    def _find_older(self, assumed: int) -> NodeId | None:
        """Return a member that lacks the newest level, or None. One that has not connected has `assumed`."""
        members = self._membership.configuration.everyone()
        return next((node for node in members if self.by_node.get(node, assumed) < NEWEST), None)

    def _find_silent(self) -> NodeId | None:
        """Return a member that has not answered this leader lately, or None."""
        core = self._node.core
        leader = core.state
        if not isinstance(leader, Leader):
            return None
        recent = core.now - core.options.election_ticks
        silent = [peer.id for peer in leader.peers if peer.heard <= recent or peer.match < leader.first_index]
        return silent[0] if silent else None

    def follow_log(self) -> None:
        """Adopt the state machine's feature level."""
        level = self._machine.features.level
        if level >= self._proposals.level:
            self._proposals.level = level
        if level >= OLDEST_SERVED:
            self.is_served = True

    def is_idle(self) -> bool:
        """Tell whether no request waits for a higher level."""
        return not (self.early or self._finishing)

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Remove and return the requests of RAFT FINISH that are done, and all that have timed out."""
        late: Answers = []
        is_newest = self._machine.level >= NEWEST
        while self._finishing and (is_newest or self._finishing[0].deadline_ms <= late_ms):
            late.append((self._finishing.pop(0), OK if is_newest else UNKNOWN))
        while self.early and self.early[0].deadline_ms <= late_ms:
            late.append((self.early.pop(0), not_proposed(has_leader)))
        return late

    def end(self, ending: Ending) -> Answers:
        """Remove and return the affected requests."""
        ended = ending.refuse(self.early)
        self.early = [request for request in self.early if not ending.affects(request)]
        ended += [(request, ending.unknown) for request in self._finishing if ending.affects(request)]
        self._finishing = [request for request in self._finishing if not ending.affects(request)]
        return ended
