"""All places in which the requests of one replica wait."""

from __future__ import annotations

from functools import partial

from balsadb.kv.apply.machine import StateMachine
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.node import Node
from balsadb.replica.blocking.blocked import BlockedCommands
from balsadb.replica.blocking.wait_command import WaitCommands
from balsadb.replica.blocking.waiters import Waiters
from balsadb.replica.cluster.changes import Changes
from balsadb.replica.cluster.membership import Membership
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.read_index import Reads
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.refusals import (
    BEHIND_OPEN,
    BEHIND_REFUSAL,
    NOT_APPLIED,
    UNKNOWN,
)
from balsadb.replica.requests.request import Request
from balsadb.replica.requests.shard_requests import ShardRequests, database_of
from balsadb.replica.writes.large_writes import LargeWrites
from balsadb.replica.writes.levels import FeatureLevels
from balsadb.replica.writes.long_writes import LongWrites
from balsadb.replica.writes.proposals import Proposals


def _waits_in(database: int, request: Request) -> bool:
    return request.waits and database_of(request) == database


class Queues:
    """The queues by name, for their own purposes, and as one list, for all that concerns every request."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        boot: int,
        options: ReplicaOptions,
        membership: Membership,
    ) -> None:
        self._node = node
        self._machine = machine
        waiters = Waiters()
        machine.observed.awaited = waiters.by_name
        self.requests = requests = OpenRequests(waiters, options)
        self.changes = Changes(node, machine, options.resend_ms)
        self.proposals = Proposals(node, boot, options)
        self.reads = Reads(node, options)
        self.long = LongWrites(lambda request: machine.takes_long(request.commands))
        self.large = LargeWrites(requests, self.proposals, options)
        self.levels = FeatureLevels(node, machine, self.proposals, membership, options)
        self.blocked = BlockedCommands(machine, waiters, requests, self.proposals, options.request_timeout_ms)
        self.waits = WaitCommands(node)
        self.shards = ShardRequests(node.id, machine, requests)
        self.all: list[RequestQueue] = [
            self.changes,
            self.proposals,
            self.reads,
            self.long,
            self.large,
            self.levels,
            self.blocked,
            self.waits,
            self.shards,
        ]
        """`Replica` adds its `ReadRunner`."""

    def are_idle(self) -> bool:
        """Tell whether no request waits for an answer, except for blocked commands."""
        for queue in self.all:  # noqa: SIM110 - faster than a generator
            if not queue.is_idle():
                return False
        return True

    def have_in_flight(self, may_apply_later: bool) -> bool:
        """Tell whether any node's write waits for this node, or a read of this node for its confirmation."""
        last_index = self._node.log.last_index
        is_unapplied = last_index > self._machine.applied_index and not may_apply_later
        is_idle = self.proposals.is_idle() and self.reads.is_idle()
        return is_unapplied or last_index > self._node.durable_index or not is_idle

    def have_work(self) -> bool:
        """Tell whether `Intake.pass_on` has anything to propose, to confirm or to poll."""
        if self.large.waiting:  # even an answered one, whose parts must be discarded
            return True
        if not self.requests.count:
            return False
        if self.proposals.has_work() or self.reads.has_work() or self.changes.pending or self.waits.waiting:
            return True
        if self.levels.early:
            return self.levels.is_served
        return len(self.long.waiting) > 0 and self.long.ready

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> None:
        """Answer the requests that have timed out."""
        for queue in self.all:
            self._answer(queue.tick(now_ms, late_ms, has_leader))

    def end(self, ending: Ending) -> None:
        """Answer the requests that an ending affects."""
        for queue in self.all:
            self._answer(queue.end(ending))

    def _answer(self, answers: Answers) -> None:
        for request, reply in answers:
            if isinstance(reply, ErrorReply):
                self.requests.refuse(request, reply)
            else:
                self.requests.finish(request, [reply])

    def follow_shards(self) -> None:
        """Act on a new shard map. Blocked commands of a database that has moved end as in a failover."""
        before, shards = self.shards.ownership, self.shards.follow()
        for number, refusal in enumerate(shards.refusals):
            if refusal is not None and (shards.foreign & ~before.foreign & ~self.shards.held) >> number & 1:
                self.end(Ending(refusal, UNKNOWN, partial(_waits_in, number)))
            elif (shards.narrowed(before) & ~self.shards.held) >> number & 1:
                self.blocked.retry(partial(_waits_in, number))

    def close_gaps(self) -> None:
        """Refuse the requests behind a refused one, before any of them is proposed (again) (rule P9)."""
        self.end(Ending(BEHIND_REFUSAL, BEHIND_OPEN, lambda request: request.order.is_refused(request)))
        self.requests.has_gaps = False

    def stop(self) -> list[Request]:
        """Answer all pending requests because the node is stopping, and return the answered requests."""
        requests = self.requests
        self.end(Ending(NOT_APPLIED, UNKNOWN))
        while requests.ready_backlogs:
            order = requests.ready_backlogs.popleft()
            while order.backlog:
                order.in_flight += 1
                requests.refuse(order.backlog.popleft(), NOT_APPLIED)
        finished, requests.finished = requests.finished, []
        return finished

    def unblock(self, request: Request, refusal: ErrorReply | None = None) -> bool:
        """Unblock a command. Return False if it is not blocked, or is already being retried."""
        blocked = self.blocked.waiters.forget(request)
        reply = self.waits.forget(request) if blocked is None else blocked.otherwise
        if blocked is None and reply is None:
            return False
        self.requests.finish(request, [reply if refusal is None else refusal])
        return True

    def is_blocked(self, request: Request) -> bool:
        """Tell whether a blocking command has found nothing and waits."""
        return self.blocked.waiters.find(request) is not None or self.waits.has(request)

    @property
    def waited_keys(self) -> tuple[int, int]:
        """How many keys have blocked commands, and how many of these keys would unblock one if deleted."""
        return self.blocked.waiters.keys

    @property
    def waiting(self) -> int:
        """The number of blocked commands, including WAIT and WAITAOF."""
        return len(self.blocked.waiters) + len(self.waits)
