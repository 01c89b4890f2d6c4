"""What clients ask for, and the order within one connection (rule P6).

A `Request` is the work of one piece of a connection's input: either reads alone, or writes with the reads
that stand between them. A `ConnectionOrder` is one connection: it lets requests of one kind overlap (writes
follow each other through the log, reads are answered in order) and makes a change of kind wait until what
came before is answered. So `SET a 1` then `GET a` never answers the old value.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, TypeAlias

from balsadb.kv.protocol.reply import Reply

Command: TypeAlias = list[bytes]
"""An argument vector; the first element names the command."""


class RequestKind(IntEnum):
    """How a request gets its answer."""

    READ = 1
    """Linearizable reads, by read index."""
    WRITE = 2
    """Through the log; may carry reads as local slots."""
    STALE_READ = 3
    """Reads of a READONLY connection, answered from whatever this node has applied."""
    CHANGE = 4
    """One RAFT ADD, REMOVE, REPLACE or TRANSFER."""
    COPIES = 5
    """One WAIT or WAITAOF."""
    LONG_WRITE = 6
    """Of a `ConnectionOrder` alone, so that no write overtakes one that waits for its turn
    (`long_writes.py`)."""


class Request:
    """One piece of a connection's input on its way to an answer."""

    __slots__ = (
        "answers",
        "asker",
        "clock_ms",
        "commands",
        "context",
        "costly",
        "deadline_ms",
        "kind",
        "leaving",
        "literals",
        "order",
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
        """Of a WRITE: what goes into the log (flat, see `kv.protocol.batch`). Of a read: the reads in
        order."""
        self.reads = reads
        """Of a WRITE: local slots (position in `commands`, command), ascending."""
        self.answers = answers
        """How many replies it gets, besides its literals; a transaction gets one."""
        self.size = size
        """Bytes of all arguments."""
        self.asker: tuple[bytes, int, int] | None = None
        """Of a WRITE: whose commands these are, by name and birth, and in which database; None: those of
        `default` in database 0 (rule S7)."""
        self.transaction = transaction
        """Of a read: run all commands as one transaction with one list reply."""
        self.costly = False
        """Of a read: it looks at many keys, so that other clients get their turn after it."""
        self.scripts = False
        """True when there may be scripts among the commands, which may take long."""
        self.waits = False
        """True for one command that may wait until one of its keys has something for it."""
        self.leaving = False
        """True when its client has gone, or will say no more: then it does not wait."""
        self.literals: list[tuple[int, bytes]] | None = None
        """Replies known beforehand: (number of other replies before it, encoded reply), ascending."""
        self.context: Any = None
        """The driver's own; never looked at here."""
        self.tracker: Any = None
        """Of a client that wants to hear when what it has read changes: the driver's own, as `context` is."""
        self.seen_index = 0
        """The changes up to this log index are in what it has read."""
        self.seen_keys: Sequence[bytes] = ()
        """What its scripts have read; only kept while clients track keys."""
        self.clock_ms = 0
        """Of a read: the leader's clock when it was confirmed, which TTL subtracts (rule S6); 0: unknown."""
        self.deadline_ms = 0
        """Monotonic time at which an answer is due, set on submission."""
        self.sent = False
        """True once a payload with it was handed to Raft, so that its fate may be open."""
        self.replies: list[Reply] | None = None
        """The answer; None while there is none. Never changed again once set."""


class ConnectionOrder:
    """The order of one connection. `owner` is whatever the driver wants to find again."""

    __slots__ = ("answered", "backlog", "flying", "held_bytes", "kind", "owner", "written")

    def __init__(self, owner: Any = None) -> None:
        self.owner = owner
        self.kind = RequestKind.READ
        """Kind of the requests in flight, where `flying` is not 0."""
        self.flying = 0
        """Requests dispatched and not answered."""
        self.backlog: deque[Request] = deque()
        """Requests that wait for a change of kind; bounded by the connection, which stops reading."""
        self.held_bytes = 0
        """Bytes of all requests of this connection that have no answer yet."""
        self.answered = 0
        """In which payload its last write was answered; 0 when it has sent another one since."""
        self.written = 0
        """Log index of the newest entry with an answered write of it."""

    def admits(self, kind: RequestKind) -> bool:
        """Tell whether a request of `kind` may be dispatched now."""
        return not self.backlog and (self.flying == 0 or self.kind is kind)
