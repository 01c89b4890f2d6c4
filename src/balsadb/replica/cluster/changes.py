"""Membership changes and leadership transfers that operators request (rule M2).

A request goes to the leader as a Raft message, and is resent if no response comes. Success is read from the
configurations that this node applies, not from the response: the response may be lost, and a leader may lose
a change that it has started. If the outcome is not certain by the deadline, the client gets -UNKNOWN.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from balsadb.errors import UsageError
from balsadb.kv.apply.machine import StateMachine
from balsadb.protocol.reply import OK, ErrorReply, Reply, Status
from balsadb.raft.configuration import fingerprint
from balsadb.raft.membership import ChangeStatus
from balsadb.raft.messages import ChangeResponse
from balsadb.raft.node import Node
from balsadb.raft.types import NO_NODE, Configuration, Member, NodeId
from balsadb.replica.cluster.transfers import Transfers
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.refusals import UNFINISHED
from balsadb.replica.requests.request import Command, Request
from balsadb.util.address import format_address, parse_address

PAUSE_MS: Final = 50
"""Delay before retrying a request that the leader could not start."""
RETRY_CUTOFF_MS: Final = 200
"""A denied request is not retried this close to its deadline: a retry still unanswered at the deadline would
leave the outcome unknown."""
NODES_MAX: Final = 16
"""Maximum number of nodes in one change; more are assumed to be a typo."""
NODE_ID_MAX: Final = 65_535
"""Highest node id. Must equal `NODE_ID_MAX` in `settings.values`."""
TERM_DIGITS_MAX: Final = 19

SYNTAX: Final = ErrorReply(
    b"ERR syntax: RAFT ADD id peer-address client-address [STANDBY] | REMOVE id | "
    b"REPLACE old-id new-id peer-address client-address | TRANSFER [id]"
)
ACCEPTED: Final = Status(
    b"ACCEPTED the change has begun and goes on by itself; RAFT MEMBERS shows how far it is"
)
GIVEN_UP: Final = ErrorReply(b"ERR another change has taken the place of this one")
STANDBY_WITH_SHARDS: Final = ErrorReply(
    b"ERR a cluster can have shards or standbys, but not both; docs/standby.md has the reason"
)
OPEN: Final = ErrorReply(
    b"UNKNOWN the deadline passed with the outcome open; look at RAFT MEMBERS", by_node=True
)
NO_LEADER: Final = ErrorReply(
    b"CLUSTERDOWN no leader was found within the deadline; nothing was done", by_node=True
)


@dataclass
class ChangeGoal:
    """A requested membership change or leadership transfer."""

    add: tuple[Member, ...] = ()
    remove: tuple[NodeId, ...] = ()
    transfer: bool = False
    successor: NodeId = NO_NODE
    if_term: int | None = None
    """Set in a transfer that balances the leaders of shards."""
    as_standbys: bool = False

    def done(self, now: Configuration) -> bool:
        """Tell whether the configuration `now` has the requested members and is not joint."""
        entered = all(one.id in (now.standbys if self.as_standbys else now.voters) for one in self.add)
        return entered and set(self.remove) <= set(now.removed) and not now.outgoing

    def led_by(self, leader: NodeId, former: NodeId) -> bool:
        """Tell whether `leader` is an acceptable result of a leadership transfer from `former`."""
        return leader == self.successor if self.successor else leader != former

    def begun(self, now: Configuration) -> bool:
        """Tell whether the configuration `now` shows that this change has started."""
        coming = set(now.standbys) if self.as_standbys else {*now.promote, *now.voters}
        going = {*now.retire, *now.removed}
        if now.outgoing:
            going |= set(now.outgoing) - set(now.voters)
        return all(member.id in coming for member in self.add) and set(self.remove) <= going


def parse(argv: Command) -> ChangeGoal | ErrorReply:
    """Parse RAFT ADD, REMOVE, REPLACE or TRANSFER. The first three may name several nodes."""
    arguments = argv[2:]
    try:
        match argv[1].upper():
            case b"ADD" if len(arguments) % 3 == 1 and arguments[-1].upper() == b"STANDBY":
                return _goal([], _groups(arguments[:-1], 3), as_standbys=True)
            case b"ADD":
                return _goal([], _groups(arguments, 3))
            case b"REMOVE":
                return _goal([_id(argument) for argument in arguments], [])
            case b"REPLACE":
                groups = _groups(arguments, 4)
                return _goal([_id(group[0]) for group in groups], [group[1:] for group in groups])
            case b"TRANSFER" if len(arguments) <= 1:
                return ChangeGoal(transfer=True, successor=_id(arguments[0]) if arguments else NO_NODE)
            case b"TRANSFER" if len(arguments) == 3 and arguments[1].upper() == b"IFTERM":
                if arguments[2].isdigit() and len(arguments[2]) <= TERM_DIGITS_MAX:
                    return ChangeGoal(transfer=True, successor=_id(arguments[0]), if_term=int(arguments[2]))
    except UsageError as error:
        return ErrorReply(b"ERR " + str(error).encode())
    return SYNTAX


def _groups(arguments: Sequence[bytes], size: int) -> list[Sequence[bytes]]:
    if len(arguments) % size:
        raise UsageError(SYNTAX.text.decode().removeprefix("ERR "))
    return [arguments[first : first + size] for first in range(0, len(arguments), size)]


def _goal(
    remove: list[NodeId], add: Sequence[Sequence[bytes]], as_standbys: bool = False
) -> ChangeGoal | ErrorReply:
    members = [Member(_id(node), _address(peer), _address(client)) for node, peer, client in add]
    if not 0 < len(remove) + len(members) <= NODES_MAX:
        return SYNTAX
    if len({*remove}) < len(remove) or len({m.id for m in members}) < len(members):
        raise UsageError("a node is named twice")
    members.sort(key=lambda member: member.id)
    return ChangeGoal(tuple(members), tuple(sorted(remove)), as_standbys=as_standbys)


def _id(argument: bytes) -> NodeId:
    if not argument.isdigit() or len(argument) > 5 or not 1 <= int(argument) <= NODE_ID_MAX:
        raise UsageError(
            f"{argument[:20].decode(errors='replace')!r} is no node id; ids are 1 to {NODE_ID_MAX:,}"
        )
    return int(argument)


def _address(argument: bytes) -> str:
    return format_address(*parse_address(argument.decode(errors="replace"), "an address"))


class _Pending:
    """A change request that has no outcome yet."""

    def __init__(self, request: Request, goal: ChangeGoal, leader: NodeId) -> None:
        self.request = request
        self.goal = goal
        self.leader = leader
        """The leader when the request arrived. A transfer without a target is done once another leads."""
        self.next_ms = 0
        """Time at which the request is next sent to the leader."""
        self.open: set[int] = set()
        """Request numbers of the attempts that were sent and not denied, so a leader may have started them.

        The response to one attempt says nothing about the others (rule P1): a retry may be rejected because
        the first attempt is in progress.
        """
        self.begun = False
        """True once a committed configuration shows the change."""
        self.reason = ""
        """Why the leader could not start the change."""


class Changes(RequestQueue):
    """The pending membership changes and leadership transfers requested by this node's clients."""

    def __init__(self, node: Node, machine: StateMachine, resend_ms: int) -> None:
        self._node = node
        self._machine = machine
        self._resend_ms = resend_ms
        self.pending: list[_Pending] = []
        self._number = 0
        self.transfers = Transfers(node)

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Return nothing: `poll` finds the timeouts."""
        return []

    def is_idle(self) -> bool:
        """Tell whether no membership change or leadership transfer is pending."""
        return not self.pending

    def add(self, request: Request) -> ErrorReply | None:
        """Queue a request. Return an error reply if it is malformed or impossible, else None."""
        goal = parse(request.commands[0])
        if isinstance(goal, ErrorReply):
            return goal
        if goal.as_standbys and not self._machine.features.standbys:
            return UNFINISHED
        self.pending.append(_Pending(request, goal, self._node.leader))
        return None

    def poll(self, now_ms: int, configuration: Configuration) -> Iterator[tuple[Request, Reply]]:
        """Send or resend due requests to the leader; yield the finished requests with their replies."""
        for pending in self.pending.copy():
            reply = self._poll(pending, now_ms, configuration)
            if reply is None and pending.request.deadline_ms <= now_ms:
                reply = _timeout_reply(pending)
            if reply is not None:
                self.pending.remove(pending)
                yield pending.request, reply

    def _poll(self, pending: _Pending, now_ms: int, configuration: Configuration) -> Reply | None:
        goal, node = pending.goal, self._node
        if goal.if_term is not None:
            return self.transfers.begin(goal.successor, goal.if_term)
        if goal.transfer:
            pending.leader = pending.leader or node.leader
            if node.leader and goal.led_by(node.leader, pending.leader):
                if goal.successor:
                    self.transfers.pin()
                return OK
        elif goal.done(configuration):
            return OK
        elif goal.begun(configuration):
            pending.begun = True
            return None
        elif pending.begun:
            return GIVEN_UP
        shards = self._machine.state.shards.map
        if goal.as_standbys and (len(shards.shards) > 1 or shards.newcomers):
            return None if pending.open else STANDBY_WITH_SHARDS
        settled = pending.reason and pending.request.deadline_ms - now_ms < RETRY_CUTOFF_MS
        if now_ms >= pending.next_ms and configuration.cluster_id and not settled:
            self._number += 1
            asked = node.request_change(
                self._number,
                fingerprint(configuration),
                goal.add,
                goal.remove,
                transfer=goal.transfer,
                successor=goal.successor,
                as_standbys=goal.as_standbys,
            )
            if asked:
                pending.open.add(self._number)
            pending.next_ms = now_ms + (self._resend_ms if asked else PAUSE_MS)
        return None

    def answered(self, response: ChangeResponse, now_ms: int) -> tuple[Request, Reply] | None:
        """Handle the leader's response. If it is a final refusal, return the request and its error reply."""
        number = response.number
        pending = next((one for one in self.pending if number in one.open), None)
        if pending is None or response.status == ChangeStatus.BEGUN:
            return None
        pending.open.discard(number)
        if response.status == ChangeStatus.REFUSED and not pending.open:
            self.pending.remove(pending)
            return pending.request, ErrorReply(b"ERR " + response.reason.encode())
        pending.reason = response.reason
        pending.next_ms = now_ms + PAUSE_MS
        return None

    def end(self, ending: Ending) -> Answers:
        """If the ending is final, remove all requests; each reply says how far its change has got."""
        if not ending.is_final:
            return []
        pending, self.pending = self.pending, []
        removed = ending.removed
        return [(one.request, OK if removed in one.goal.remove else _timeout_reply(one)) for one in pending]


def _timeout_reply(pending: _Pending) -> Reply:
    if pending.begun:
        return ACCEPTED
    if pending.open:
        return OPEN
    if pending.reason:
        return ErrorReply(f"TRYAGAIN {pending.reason}; nothing was done".encode(), by_node=True)
    return NO_LEADER
