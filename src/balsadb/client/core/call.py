"""The options, actions and calls that the Clerk's core and its frontends share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Any, Final, Protocol

from balsadb.client.core.session import DEFAULT_TTL, RENEWALS, Session
from balsadb.client.core.waiting import Waiting
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.errors import ClientError

type Address = tuple[str, int]


class Random(Protocol):
    """The source of randomness of a `Router`: `random.SystemRandom()`, or a fake in tests."""

    def uniform(self, a: float, b: float) -> float:
        """Return a random number between `a` and `b`, for backoff jitter."""
        ...

    def getrandbits(self, k: int, /) -> int:
        """Return `k` random bits, for session nonces."""
        ...


class Resumption:
    """The last command of a subscriber's handshake."""

    def __init__(self, command: bytes, is_needed: bool) -> None:
        self.command = command
        self.is_needed = is_needed
        """False if a node that rejects the command may be used all the same."""


class Listener(Protocol):
    """Takes what a server sends unasked, such as Pub/Sub messages."""

    def take_push(self, reply: Any, tag: bytes) -> bool:
        """Take `reply` and return True if it answers no command. `tag` is that of its connection."""
        ...

    def take_position(self, position: bytes) -> None:
        """Take the position in the log that follows the Pub/Sub messages so far."""
        ...

    def connected(self, now: float) -> Resumption | None:
        """Note that a handshake begins, and return what it needs besides the connection's state."""
        ...

    def restored(self, reply: Any) -> None:
        """Take the reply to a command that has restored a part of the connection's state."""
        ...

    def disconnected(self) -> None:
        """Note that the connection has ended, so that pushes may be lost until the next one is open."""
        ...

    def closed_by_node(self, killed: bool) -> None:
        """Note that a node which still serves has closed the connection, by CLIENT KILL if `killed`."""
        ...

    def shut_out(self, is_not_kept: bool) -> None:
        """Note that the servers reject the handshake; with `is_not_kept`, because they lack its messages."""
        ...


@dataclass(frozen=True)
class ClerkOptions:
    """Tuning options of a Clerk. Times are in seconds.

    Those that docs/client-reference.md does not list are internal, and may change in any release.
    """

    connect_timeout: float = 1.0
    """How long to wait for a connection before trying the next server."""
    answer_timeout: float = 3.0
    """How long a connection without heartbeats, or with a call that can't be retried, may stay silent.

    Keep it above the server's request timeout of 2.5 s, after which the server replies with an error.
    """
    wait_interval: float = 10.0
    """A blocking command such as BLPOP has up to this much more time for retries than another.

    Without heartbeats, the command is sent again after this time. At most a third of `session_ttl` is used.
    """
    backoff_min: float = 0.025
    """Backoff after every server has failed once; doubles with each further round."""
    backoff_max: float = 1.0
    """Maximum backoff. Jitter shortens each backoff by up to a half, so that clients spread out."""
    leader_interval: float = 5.0
    """Minimum interval between refreshes of the member list and the leader."""
    prefer_leader: bool = True
    """Connect to the leader, which saves a network hop. Any server can serve any command."""
    discover: bool = True
    """Also use the members that the servers report, not only the configured servers."""
    sessions: bool = True
    """Run writes in a session, exactly once. If False, a write whose reply was lost is not retried."""
    session_ttl: float = DEFAULT_TTL
    """How long an idle session lives on the servers. The Clerk renews it after a third of this time."""
    close_timeout: float = 1.0
    """How long `close` waits for the reply to SESSION CLOSE, and a cancelled recipe for that to its cleanup.

    An unclosed session expires on its own, and so does a lease.
    """
    fail_fast: bool | None = None
    """Fail as soon as no server is reachable, instead of retrying until the deadline.

    With None, a call fails fast only if no server has ever replied, every connection error looks permanent
    (such as a wrong port), and the Clerk's `timeout` is not None.
    """
    calls_max: int = 2**62
    """Maximum number of pending calls, each command of a pipeline included; further ones raise `NotApplied`.

    By default there is no limit, since each call has a caller that waits for it, and a timeout.
    """
    bytes_max: int = 2**62
    """Likewise the maximum total size of the pending commands; a single call is always admitted."""
    heartbeat_timeout: float | None = 0.6
    """How long a server may miss its heartbeats before the Clerk moves on; None asks for no heartbeats.

    A server sends one every 0.2 s to a client that waits. The limit doubles, up to `answer_timeout`, each
    time that all servers in turn have been silent.
    """
    read_leases: bool = False
    """Let the leader answer reads under a lease, which saves a round trip and trusts the nodes' clocks."""
    lone_reads_min: int = 16
    """A client connects to followers once it has made this many reads on an idle connection."""
    only_with_password: bool = False
    """Use no node that serves without a login. A proxy must not open such a node to other machines."""

    def first_wait(self, command: Command) -> float:
        """Return what a command's deadline must allow for blocking; the core extends it as needed."""
        seconds = command.seconds
        return seconds and min(seconds, self.wait_interval, self.session_ttl / RENEWALS)


# --------------------------------------------------------------------- actions


@dataclass(frozen=True)
class Connect:
    """Tells the frontend to open a connection, and to report `connected` or `connect_failed` to the core."""

    number: int
    address: Address
    shard: int = 0
    """The index of the router's client that connects. The main one, which gets the pushes, has 0.

    Its further connections to followers have -1, -2 and so on.
    """


@dataclass  # a frozen one is slower to create
class Send:
    """Tells the frontend to write bytes to a connection. They count as sent even if the write fails."""

    number: int
    data: bytes = field(repr=False)
    """The bytes to write. Left out of `repr`, because they may contain a password or user data."""


@dataclass(frozen=True)
class Close:
    """Tells the frontend to close a connection or stop connecting. The core ignores later events about it."""

    number: int


@dataclass(frozen=True)
class Probe:
    """Tells the frontend to check whether a server requires TLS, and to report `probed` to the core.

    Issued when the server closed plaintext connection `number` without sending anything.
    """

    number: int
    address: Address


type Action = Connect | Send | Close | Probe

SPEAKS_TLS: Final = "it speaks TLS; name its CA with tls=, --tls-ca or BALSADB_TLS_CA"
"""The reason given in error messages when a plaintext client meets a TLS server."""


# --------------------------------------------------------------------- calls


class Call:
    """One operation from its submission to its result."""

    __slots__ = (
        "before",
        "command",
        "deadline",
        "done",
        "early",
        "error",
        "first_sent",
        "header",
        "holder",
        "is_answered",
        "is_open",
        "kind",
        "losses",
        "ordered",
        "owner",
        "reason",
        "refusal",
        "reply",
        "send_by",
        "sequence",
        "serial",
        "session",
        "then",
        "wait",
    )

    def __init__(
        self,
        command: Command,
        kind: Kind,
        deadline: float,
        owner: Any = None,
        then: Callable[[Call], None] | None = None,
    ) -> None:
        self.command = command
        self.kind = kind
        self.deadline = deadline
        """When the call times out."""
        self.send_by = inf
        """No attempt is sent after this time."""
        self.owner = owner
        """Opaque data of the frontend, such as a future; None for the core's internal calls."""
        self.then = then
        """Completion callback, for the core's internal calls."""
        self.holder: Any = None
        """In a spread database, the `ShardClient` that has the call, or its `Whole` if it was divided."""
        self.serial = 0
        """The call's position in the order of submission."""
        self.ordered = False
        """True if the call must not take effect before the calls submitted earlier."""
        self.before: list[Any] | None = None
        """The latest attempt's replies before the last one, if the command has several."""
        self.refusal = b""
        """The text of the error reply that ended the latest attempt; empty if there was none."""
        self.is_answered = False
        """True if that error is the command's own reply, and not a node's refusal."""
        self.early = b""
        """For a transaction, the first error reply to MULTI or a queued command; empty if there was none."""
        self.reason = ""
        """Why the last attempt failed; empty if none has."""
        self.session: Session | None = None
        """The session in which this write was sent; None for other calls, and before it is sent."""
        self.sequence = 0
        """The write's sequence number in `session`; 0 before it is sent."""
        self.first_sent = 0.0
        """When the call was first sent; 0 before that."""
        self.header = b""
        """The encoded header of CLERK READ, if the latest attempt is for followers to confirm (rule R10)."""
        self.is_open = False
        """True if an attempt ended with an unknown outcome (rule S3)."""
        self.losses = 0
        """Number of attempts whose connection was lost, or left because it rejected the call's login."""
        self.wait = Waiting(command, kind) if command.seconds else None
        """The progress of a command that may block."""
        self.done = False
        """True once `reply` or `error` is final, or the caller has given up."""
        self.reply: Any = None
        """The reply, if `error` is None."""
        self.error: ClientError | None = None
        """The error that the call failed with, if any."""


class Before:
    """A placeholder in `Connection.sent` for a reply that precedes the last one of a call, such as QUEUED."""

    __slots__ = ("call",)

    def __init__(self, call: Call) -> None:
        self.call = call
