"""Client requests, and the order in which those of one connection take effect (rule P6).

A `Request` is a run of pipelined commands from one connection: either reads alone, or writes with the reads
between them. A `ConnectionOrder` lets a connection's requests of the same kind overlap, since writes keep
their order in the log and reads are answered in order. A request of another kind waits until the earlier ones
are answered. So `SET a 1` followed by `GET a` never returns the old value.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from enum import IntEnum
from typing import Any

from balsadb.protocol.reply import Reply

type Command = list[bytes]
"""An argument vector; the first element names the command."""


class RequestKind(IntEnum):
    """The kind of a request, which decides how it is served: by ReadIndex, through the log, and so on."""

    READ = 1
    """Linearizable reads, by read index."""
    WRITE = 2
    """Writes, through the log. May include reads, which run only on this node."""
    STALE_READ = 3
    """Reads of a READONLY connection, answered from whatever this node has applied."""
    CHANGE = 4
    """One RAFT ADD, FINISH, REMOVE, REPLACE or TRANSFER, or `relayed.AWAIT_SUBSCRIPTIONS`."""
    WAIT = 5
    """One WAIT or WAITAOF."""
    LONG_WRITE = 6
    """Used only as `ConnectionOrder.kind`, so that no write overtakes a slow script or a large request."""
    CLOCK = 7
    """No command. The one reply lists a read index, and how far log time is ahead of this node's monotonic
    clock at most. It is None if the ReadIndex request has failed."""


class Progress:
    """The progress of a request that runs over several log entries or turns (rules S5, P8, R6)."""

    __slots__ = ("commands", "first_index", "needs_newest", "parts", "reads", "replies", "reply_bytes")

    def __init__(self) -> None:
        self.replies: list[Reply] = []
        """The replies so far."""
        self.first_index = 0
        """The `Request.seen_index` of the first of them; 0 if that is still the request's."""
        self.reply_bytes = 0
        """For a READ, the size of `replies`."""
        self.commands = 0
        self.reads = 0
        """For a WRITE, how many of its `commands` and of its `reads` have run."""
        self.parts = 0
        """For a large WRITE, the number of its parts in the log."""
        self.needs_newest = False
        """True for a blocking read that has found nothing on a read view."""


class Request:
    """A run of pipelined commands from one connection, and their replies once known."""

    __slots__ = (
        "answers",
        "asker",
        "clock_ms",
        "commands",
        "confirmed_by",
        "context",
        "costly",
        "deadline_ms",
        "kind",
        "leaving",
        "literals",
        "number",
        "order",
        "progress",
        "reads",
        "replies",
        "scripts",
        "seen_index",
        "seen_keys",
        "sent",
        "size",
        "tracker",
        "transaction",
        "waits",
    )

    def __init__(
        self,
        order: ConnectionOrder,
        kind: RequestKind,
        commands: list[Command],
        reads: Sequence[tuple[int, Command]],
        answers: int,
        size: int,
        *,
        transaction: bool = False,
    ) -> None:
        self.order = order
        self.kind = kind
        self.commands = commands
        """For a WRITE, the commands to log (as a flat list, see `kv.protocol.batch`); otherwise all
        commands."""
        self.reads = reads
        """For a WRITE, the interleaved reads as (position in `commands`, command), ascending."""
        self.answers = answers
        """Number of replies that the replica must produce: one per command or transaction, not counting the
        precomputed `literals`."""
        self.size = size
        """Bytes of all arguments."""
        self.asker: tuple[bytes, int, int] | None = None
        """For a WRITE or a relayed request, the caller: user name, log index of its creation, database.

        None means user `default` in database 0 (rule S7).
        """
        self.transaction = transaction
        """For a read: True to run all commands as one transaction with one array reply."""
        self.confirmed_by: list[bytes] | None = None
        """For a read that its client confirms, the header of its CLERK READ (rule R10)."""
        self.costly = False
        """For a read: True if it scans many keys, so that the node yields to other clients after it."""
        self.scripts = False
        """True if the commands may include a script, which could take long."""
        self.waits = False
        """True if the request is a single blocking command."""
        self.leaving = False
        """True if the client has disconnected or half-closed, in which case the command does not block."""
        self.literals: list[tuple[int, bytes]] | None = None
        """Replies that the connection has already computed, as (number of `replies` that come before it,
        encoded reply), ascending."""
        self.context: Any = None
        """Opaque data that the driver attaches to the request."""
        self.tracker: Any = None
        """Opaque data of the driver, for a client with CLIENT TRACKING on."""
        self.seen_index = 0
        """The request's latest reads reflect all changes up to this log index."""
        self.seen_keys: Sequence[bytes] = ()
        """The keys that the request's scripts have read; recorded only while CLIENT TRACKING is in use."""
        self.clock_ms = 0
        """For a read, the leader's log time when it confirmed the read, from which TTLs are computed (rule
        S6); 0 if unknown."""
        self.deadline_ms = 0
        """Monotonic time at which an answer is due, set on submission."""
        self.number = 0
        """Position among the requests of its connection, set on submission."""
        self.sent = False
        """True once the request was proposed to Raft or relayed, after which it may have been applied."""
        self.progress: Progress | None = None
        """None if the request is answered in one step, as almost all are."""
        self.replies: list[Reply] | None = None
        """The replies; None until the request is answered, and never changed afterwards."""

    @property
    def oldest_index(self) -> int:
        """The log index up to which all of the request's reads reflect all changes."""
        return (0 if self.progress is None else self.progress.first_index) or self.seen_index

    def look_at(self, index: int) -> None:
        """Note that the request begins or goes on with the state at a log index."""
        progress = self.progress
        if progress is not None and progress.replies:
            progress.first_index = self.oldest_index
        self.seen_index = index

    def interrupt(self) -> Progress:
        """Mark the request as running over several log entries or turns, and return its `Progress`."""
        if self.progress is None:
            self.progress = Progress()
        return self.progress

    def extend(self, deadline_ms: int) -> None:
        """Extend the deadline of this request and of its connection's backlog to at least `deadline_ms`."""
        for request in [self, *self.order.backlog]:
            request.deadline_ms = max(request.deadline_ms, deadline_ms)


class ConnectionOrder:
    """Keeps the requests of one connection in order. `owner` is opaque data of the driver."""

    __slots__ = (
        "allows_leases",
        "answered",
        "backlog",
        "gapless",
        "held_bytes",
        "in_flight",
        "is_closed",
        "kind",
        "left_ms",
        "owner",
        "parked",
        "read_units",
        "refused_from",
        "submitted",
        "written",
    )

    def __init__(self, owner: Any = None) -> None:
        self.owner = owner
        self.kind = RequestKind.READ
        """Kind of the requests in flight; meaningless while `in_flight` is 0."""
        self.in_flight = 0
        """Number of this connection's requests that are dispatched and not yet answered."""
        self.backlog: deque[Request] = deque()
        """Requests that wait for earlier ones of another kind to finish. The connection limits this queue by
        pausing reads from its socket."""
        self.held_bytes = 0
        """Bytes of all requests of this connection that have no answer yet."""
        self.answered = 0
        """Sequence number of the batch for which `ClientBatching` awaits this connection's next write; reset
        to 0 when that write arrives."""
        self.parked: list[Request] | None = None
        """While a read of this connection waits for a background job, its later reads; otherwise None."""
        self.written = 0
        """Log index of this connection's newest acknowledged write."""
        self.gapless = False
        """True after HEARTBEAT: a retryable refusal also refuses all later requests (rule P9), and a node
        that is cut off refuses at once (rule M5)."""
        self.allows_leases = False
        """True if the leader may answer this connection's reads under a lease (rule R7)."""
        self.submitted = 0
        """The `Request.number` of the newest request."""
        self.refused_from = 0
        """If `gapless`, the number of the first request behind a retryable refusal; 0 if there was none."""
        self.read_units = 0
        """The work of its last read that has waited for the scheduler, or that was not light; else 0."""
        self.left_ms = 0
        """Monotonic time at which the client has closed its sending side; 0 if it has not. It may be gone, or
        still expect its replies (rule R6)."""
        self.is_closed = False
        """True once nobody can receive the replies."""

    def is_refused(self, request: Request) -> bool:
        """Tell whether a request must not run, because an earlier one was refused (rule P9)."""
        return 0 < self.refused_from <= request.number

    def refuse_after(self, number: int) -> None:
        """Note that no request after the one with this number may run."""
        if not 0 < self.refused_from <= number:
            self.refused_from = number + 1
