"""Tracks the members' feature levels, decides when the cluster's level rises, and holds writes until then.

See rule S4.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.new_options import has_new_option
from balsadb.kv.commands.options import OPTIONS_MAX
from balsadb.kv.commands.table import NEWEST_COMMAND, lookup
from balsadb.kv.protocol.features import AGREED, NEWEST, ROBUST, TYPES, UNSHARED, is_held
from balsadb.kv.protocol.limits import LEGACY
from balsadb.kv.protocol.reply import OK, ErrorReply
from balsadb.kv.protocol.wrappers import inner_name, unwrap_once
from balsadb.raft.node import Node, Role
from balsadb.raft.roles import Leader
from balsadb.raft.types import NodeId
from balsadb.replica.cluster.membership import Membership
from balsadb.replica.limits import ENTRY_REQUEST_BYTES_MAX, ReplicaOptions
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.refusals import NOT_LEADER, UNFINISHED, UNKNOWN, not_following, too_new
from balsadb.replica.requests.request import Request, RequestKind
from balsadb.replica.writes.large_writes import LargeWrites
from balsadb.replica.writes.proposals import Proposals

NEEDED_MAX: Final = max(ROBUST, NEWEST_COMMAND)
"""The highest feature level that a request can need. From this level on, requests are not checked."""


def _is_too_large_for_older(request: Request) -> bool:
    longest = max([max(map(len, argv), default=0) for argv in request.commands])
    return request.size > ENTRY_REQUEST_BYTES_MAX or longest > LEGACY.value_bytes


def _needed(request: Request) -> int:
    """Return the cluster feature level that a request needs before it is proposed; 0 if any level will do."""
    if request.size > LEGACY.value_bytes and _is_too_large_for_older(request):
        return ROBUST
    needed = TYPES if request.asker is not None and request.asker[2] else 0
    for argv in request.commands:
        # Older versions accept more than `OPTIONS_MAX` options, so such a command could make replicas differ.
        if len(argv) > OPTIONS_MAX:
            return ROBUST
        command = lookup(argv[0]) if argv else None
        if command is not None and command.name == b"ONCE":
            command, argv = lookup(inner_name(argv)), unwrap_once(argv)
        if command is not None and has_new_option(command.name, argv):
            return ROBUST
        if command is not None and command.level >= TYPES:
            needed = max(needed, TYPES if command.level == UNSHARED else command.level)
    return needed


class FeatureLevels(RequestQueue):
    """The feature level of each node, and the requests that need a higher one than the cluster has."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        proposals: Proposals,
        large: LargeWrites,
        membership: Membership,
        options: ReplicaOptions,
    ) -> None:
        self._node = node
        self._finishes_upgrades = options.finishes_upgrades
        self._finishing: list[Request] = []
        """The requests of RAFT FINISH. The level is raised only while one of them waits."""
        self._large = large
        self._machine = machine
        self._proposals = proposals
        self._membership = membership
        self.by_node: dict[NodeId, int] = {node.id: NEWEST}
        """The highest feature level of each node, as announced when it last connected."""
        self._early: list[Request] = []
        """Requests held until the cluster's feature level rises to one that all members already support."""
        proposals.level = machine.level

    @property
    def is_forming(self) -> bool:
        """Tell whether the cluster has no feature level yet, although all its members support one."""
        return self._machine.level < TYPES and self.find_common() > 0

    def _needed(self, request: Request) -> int:
        """A new cluster also holds changes of users, since it would ignore or refuse some of their rules."""
        needed = _needed(request)
        is_forming = self._machine.level < TYPES and min(self.by_node.values(), default=0) >= TYPES
        if is_forming and any(argv[:1] == [b"ACL.SETUSER"] for argv in request.commands):
            return max(needed, TYPES)
        return needed

    def is_early(self, request: Request) -> bool:
        """Tell whether a request must wait for a higher feature level."""
        return self._needed(request) > self._machine.level

    def hold(self, request: Request) -> ErrorReply | None:
        """Hold a request until the feature level rises, or return an error if a member can't support it."""
        if is_held(self._machine.level) and not self._finishes_upgrades:
            return UNFINISHED
        older = self._find_older(self._needed(request))
        if older is not None:
            return too_new(older)
        self._early.append(request)  # the leader is about to raise the level
        request.order.kind = RequestKind.LONG_WRITE  # the connection's later requests wait
        return None

    def finish(self, request: Request) -> ErrorReply | None:
        """Take a RAFT FINISH, which is answered once the newest level is applied, or return its error."""
        if self._machine.level < NEWEST:
            if self._node.role is not Role.LEADER:
                return NOT_LEADER
            if (older := self._find_older(NEWEST)) is not None:
                return too_new(older)
            if (silent := self._find_silent()) is not None:
                return not_following(silent)
        self._finishing.append(request)
        return None

    def find_due(self) -> int:
        """Return the feature level that a leader should raise its cluster to now; 0 if none."""
        level = self._machine.level
        if is_held(level) and not (self._finishing or self._finishes_upgrades):
            return 0
        is_changing = self._node.configuration != self._membership.configuration
        if is_held(level) and (is_changing or self._find_silent() is not None):
            return 0  # a node that is being added may run an older release, and one that is down may go back
        common = self.find_common()
        return common if common > level else 0

    def find_common(self) -> int:
        """Return the highest feature level that all members have announced support for; 0 if none."""
        return max((level for level in AGREED if self._find_older(level) is None), default=0)

    def _find_older(self, level: int) -> NodeId | None:
        """Return a member that is not known to support `level`, or None."""
        members = self._membership.configuration.everyone()
        return next((node for node in members if self.by_node.get(node, 0) < level), None)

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
        """Adopt the state machine's feature level, and propose the held requests that this level allows."""
        proposals, level = self._proposals, self._machine.features.level
        if level > proposals.level:
            proposals.level = level
        while self._early and self._needed(self._early[0]) <= level:
            request = self._early.pop(0)
            if self._machine.features.large_requests and self._large.is_large(request):
                self._large.add(request)
            else:
                proposals.add(request)

    def is_idle(self) -> bool:
        """Tell whether no request waits for a higher level."""
        return not (self._early or self._finishing)

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Remove and return the requests of RAFT FINISH that are done, and all that have timed out."""
        self.follow_log()
        late: Answers = []
        is_newest = self._machine.level >= NEWEST
        while self._finishing and (is_newest or self._finishing[0].deadline_ms <= late_ms):
            late.append((self._finishing.pop(0), OK if is_newest else UNKNOWN))
        while self._early and self._early[0].deadline_ms <= late_ms:
            request = self._early.pop(0)
            late.append((request, too_new(self._find_older(self._needed(request)))))
        return late

    def end(self, ending: Ending) -> Answers:
        """Remove and return the affected requests."""
        ended = ending.refuse(self._early)
        self._early = [request for request in self._early if not ending.affects(request)]
        ended += [(request, ending.unknown) for request in self._finishing if ending.affects(request)]
        self._finishing = [request for request in self._finishing if not ending.affects(request)]
        return ended
