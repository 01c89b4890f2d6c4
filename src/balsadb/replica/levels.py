"""Which commands the members know, and the writes that wait until all members know theirs (rule S4)."""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.features import AGREED, NEWEST, TYPES, UNSHARED
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.raft.types import NodeId
from balsadb.replica.membership import Membership
from balsadb.replica.proposals import Proposals
from balsadb.replica.refusals import too_new
from balsadb.replica.request import Request


def _needed(request: Request) -> int:
    """Return on which feature level the members must have agreed before a request enters the log, or 0."""
    needed = TYPES if request.asker is not None and request.asker[2] else 0
    for argv in request.commands:
        command = lookup(argv[0]) if argv else None
        if command is not None and command.name == b"ONCE" and len(argv) > 4:
            command = lookup(argv[4])
        if command is not None and command.level >= TYPES:
            needed = max(needed, TYPES if command.level == UNSHARED else command.level)
    return needed


class FeatureLevels:
    """The feature level of each node, and the requests above that on which the members have agreed."""

    def __init__(
        self, node: NodeId, machine: StateMachine, proposals: Proposals, membership: Membership
    ) -> None:
        self._machine = machine
        self._proposals = proposals
        self._membership = membership
        self.by_node: dict[NodeId, int] = {node: NEWEST}
        """Up to which feature level each node knows commands, as it said when it last connected."""
        self._early: list[Request] = []
        """Requests with commands that all members know, as soon as that is noted in the log."""
        proposals.level = machine.level

    def is_early(self, request: Request) -> bool:
        """Tell whether a request has commands on which the members have not agreed, or waits behind them."""
        if any(other.order is request.order for other in self._early):
            return True
        return _needed(request) > self._machine.level

    def hold(self, request: Request) -> ErrorReply | None:
        """Let an early request wait, or return why it can't be carried out yet."""
        older = self._find_older(_needed(request))
        if older is not None:
            return too_new(older)
        self._early.append(request)  # the leader is about to note it
        return None

    def find_common(self) -> int:
        """Return the highest feature level that all members have said they know; 0 for none."""
        return max((level for level in AGREED if self._find_older(level) is None), default=0)

    def _find_older(self, level: int) -> NodeId | None:
        """Return a member that does not know a feature level, or may not."""
        members = self._membership.configuration.everyone()
        return next((node for node in members if self.by_node.get(node, 0) < level), None)

    def follow_log(self) -> None:
        """Go by the feature level that the log says."""
        proposals, level = self._proposals, self._machine.level
        if level > proposals.level:
            proposals.level = level
        while self._early and _needed(self._early[0]) <= level:
            proposals.add(self._early.pop(0))

    def overdue(self, now_ms: int) -> Iterator[tuple[Request, ErrorReply]]:
        """Take those off that have waited too long, with what they are told."""
        while self._early and self._early[0].deadline_ms <= now_ms:
            request = self._early.pop(0)
            yield request, too_new(self._find_older(_needed(request)))

    def everything(self) -> list[Request]:
        """Take off all that wait."""
        early, self._early = self._early, []
        return early
