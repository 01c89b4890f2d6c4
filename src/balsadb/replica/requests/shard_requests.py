"""The requests that wait for a split to be decided, or for other shards. `balsadb.shards` moves them on."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.crossing import changes_catalog
from balsadb.kv.state.ownership import Ownership
from balsadb.protocol.errors import FENCED
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.protocol.wrappers import RUN_AS, is_once, run_as_database
from balsadb.raft.types import NodeId
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.refusals import ABANDONED, HOME_REPLACED
from balsadb.replica.requests.relayed import RelayedRequests, is_for_relay
from balsadb.replica.requests.request import Command, Request, RequestKind

HOME_SILENT: Final = ErrorReply(
    b"UNKNOWN users and functions change in the shard home, which has not confirmed that all shards have the "
    b"change; the command may have been applied",
    by_node=True,
)


def _not_everywhere(names: list[str]) -> ErrorReply:
    text = b"UNKNOWN the shard %b has not confirmed the users and functions, and gets them once it can; "
    return ErrorReply(text % names[0].encode() + b"the command may have been applied", by_node=True)


def database_of(request: Request) -> int:
    """Return the database of a request's commands."""
    if request.asker is not None:
        return request.asker[2]
    is_signed = len(request.commands) > 0 and request.commands[0][0] == RUN_AS
    return run_as_database(request.commands[0]) if is_signed and request.kind is not RequestKind.WRITE else 0


def _changes_catalog(argv: Command) -> bool:
    return changes_catalog(argv) or (len(argv) > 1 and argv[0] == b"RAFT.SHARD" and argv[1] == b"AS")


def _is_merge(request: Request) -> bool:
    """Tell whether a request only brings a map, as from a home that is back at other addresses."""
    commands = request.commands
    return len(commands) == 1 and list(commands[0][:2]) == [b"RAFT.SHARD", b"MERGE"]


def _nothing() -> None:
    """Do nothing; the default for `ShardRequests.on_change`."""


class ShardRequests(RequestQueue):
    """Holds requests while their database is fenced, and catalog changes until all shards have them."""

    def __init__(self, node: NodeId, machine: StateMachine, requests: OpenRequests) -> None:
        self._node = node
        self._machine = machine
        self._requests = requests
        self._fenced: list[Request] = []
        self._applied: list[tuple[Request, list[Reply], int]] = []
        """Changes of the catalog at home, each with its replies and the version that all shards must have."""
        self.for_home: list[Request] = []
        """Changes of the catalog at another shard, which forwards them."""
        self.relayed = RelayedRequests(requests)
        self.on_change: Callable[[], None] = _nothing
        """Called during a turn, when the map has changed or a request is to be forwarded."""
        self.ownership = machine.state.shards
        self.diverts = False
        """True if `takes` may take a request."""
        self.is_new = False
        """True if this node is a newcomer."""
        self.is_home_replaced = False
        """True while this node serves no data, because another cluster has taken the place of its home."""
        self.is_abandoned = False
        """True if this node serves no data any more, because its shard has begun a new log (rule D11)."""
        self._checked_until_ms = 0
        self._awaited = ""
        """The shard that this node is or was a newcomer of."""
        self.held = 0
        """A bit for each database that is fenced, or that this node will serve once it has restarted."""
        self.follow()

    def follow(self) -> Ownership:
        """Take the state's shard map, and let the requests go on that have waited for it."""
        shards = self.ownership = self._machine.state.shards
        awaited = [one.shard for one in shards.map.newcomers if one.id == self._node]
        self.is_new, self._awaited = bool(awaited), awaited[0] if awaited else self._awaited
        own = shards.map.named(self._awaited)
        self.held = shards.fenced | (0 if own is None else sum([1 << number for number in own.databases]))
        self.diverts = self.held != 0 or shards.is_child
        self._release()
        least = min([shard.catalog for shard in shards.map.shards], default=0)
        for request, replies, version in self._applied:
            if version <= least:
                self._requests.finish(request, replies)
        self._applied = [one for one in self._applied if one[2] > least]
        self.on_change()
        return shards

    def note_checked(self, until_ms: int) -> None:
        """Let requests pass until a time. Later ones wait for the next call, as after a freeze (rule D11)."""
        self._checked_until_ms = until_ms
        self._release()

    def _release(self) -> None:
        if not self.held:
            for request in self._fenced:
                self._put_back(request)
            self._fenced = []

    @property
    def refusal(self) -> ErrorReply | None:
        """The error for all requests, if other nodes have taken over this one's databases."""
        return ABANDONED if self.is_abandoned else HOME_REPLACED if self.is_home_replaced else None

    def stops(self, database: int, now_ms: int) -> bool:
        """Tell whether the requests for a database are refused or have to wait."""
        return self.refusal is not None or self._holds(database, now_ms)

    def _holds(self, database: int, now_ms: int) -> bool:
        return self.held >> database & 1 != 0 or 0 < self._checked_until_ms < now_ms

    def takes(self, request: Request, now_ms: int) -> bool:
        """Keep a new request that is `held` or for another shard, or answer it with `refusal`."""
        refusal = self.refusal
        if refusal is not None and not _is_merge(request):
            self._requests.refuse(request, refusal)
            return True
        database = database_of(request)
        if self._holds(database, now_ms):
            self._fenced.append(request)
        elif is_for_relay(request) and self.ownership.relayed >> database & 1:
            if self.relayed.add(request):
                return True
            self._put_back(request)
        elif self.relayed.waiting and request.order in self.relayed.waiting:
            self._put_back(request)
        elif request.kind is RequestKind.WRITE and self.ownership.is_child and self._is_for_home(request):
            self.for_home.append(request)
            self.on_change()
        else:
            return False
        request.order.kind = RequestKind.LONG_WRITE  # the connection's later requests wait
        return True

    def _is_for_home(self, request: Request) -> bool:
        argv = request.commands[0]
        if request.answers != 1 or not changes_catalog(argv):
            return False
        # A retry of what has run before the split gets its reply from the inherited session.
        return not (is_once(argv[0]) and self._machine.state.sessions.has_run(argv[1], integer(argv[2]) or 0))

    def _put_back(self, request: Request) -> None:
        order = request.order
        order.backlog.appendleft(request)
        order.in_flight -= 1
        if not order.in_flight:
            self._requests.ready_backlogs.append(order)

    def holds_replies(self, request: Request, replies: list[Reply]) -> bool:
        """Keep an applied request if it has changed the catalog, until all shards have that (rule D6)."""
        if not any(_changes_catalog(argv) for argv in request.commands):
            return False
        self._applied.append((request, replies, self.ownership.map.itself.catalog))
        return True

    def answer_forwarded(self, request: Request, reply: Reply) -> None:
        """Answer a request of `for_home`, unless it has timed out."""
        if request in self.for_home:
            self.for_home.remove(request)
            self._requests.finish(request, [reply])

    def is_idle(self) -> bool:
        """Tell whether no request waits."""
        return not (self._fenced or self._applied or self.for_home or self.relayed.waiting)

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Remove and return the requests that have timed out."""
        if self.is_idle():
            return []
        unknown = _not_everywhere(self.ownership.behind) if self.ownership.behind else HOME_SILENT
        expired = self.relayed.expire(late_ms)
        return expired + self.end(Ending(FENCED, unknown, lambda request: request.deadline_ms <= late_ms))

    def end(self, ending: Ending) -> Answers:
        """Remove and return the affected requests."""
        ended = ending.refuse(self._fenced) + self.relayed.end(ending)
        for request in [*self.for_home, *[one[0] for one in self._applied]]:
            if ending.affects(request):
                ended.append((request, ending.unknown))
        self._fenced = [request for request in self._fenced if not ending.affects(request)]
        self.for_home = [request for request in self.for_home if not ending.affects(request)]
        self._applied = [one for one in self._applied if not ending.affects(one[0])]
        return ended
