"""The options, actions, calls and connection state that the Clerk's core and its frontends share."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, TypeAlias

from balsadb.client.encoding import Command, Kind
from balsadb.client.session import Session
from balsadb.errors import ClientError
from balsadb.resp.decode import ReplyParser

Address: TypeAlias = tuple[str, int]


class Random(Protocol):
    """The source of randomness of a `ClerkCore`: `random.SystemRandom()`, or a fake in tests."""

    def uniform(self, a: float, b: float) -> float:
        """Return a random number between `a` and `b`, for backoff jitter."""
        ...

    def getrandbits(self, k: int, /) -> int:
        """Return `k` random bits, for session nonces."""
        ...


@dataclass(frozen=True)
class ClerkOptions:
    """Tuning options of a Clerk. Times are in seconds."""

    connect_timeout: float = 1.0
    """How long to wait for a connection before trying the next server."""
    answer_timeout: float = 3.0
    """How long a connection with pending calls may stay silent before it is dropped.

    Keep it above the server's request timeout of 2.5 s, after which the server replies with an error.
    """
    wait_interval: float = 10.0
    """How often a blocking command such as BLPOP is reissued; at most a third of `session_ttl`.

    Reissuing detects a server that has vanished, and keeps the session alive.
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
    session_ttl: float = 60.0
    """How long an idle session lives on the servers. The Clerk renews it after a third of this time."""
    close_timeout: float = 1.0
    """How long `close` waits for the reply to SESSION CLOSE. An unclosed session expires on its own."""
    fail_fast: bool | None = None
    """Fail as soon as no server is reachable, instead of retrying until the deadline.

    With None, a call fails fast only if no server has ever replied, every connection error looks permanent
    (such as a wrong port), and the Clerk's `timeout` is not None.
    """
    calls_max: int = 65_536
    """Maximum number of pending calls; further calls raise `NotApplied` at once."""
    bytes_max: int = 64 * 1024 * 1024
    """Maximum total size of the pending commands; a single call is always admitted."""


# --------------------------------------------------------------------- actions


@dataclass(frozen=True)
class Connect:
    """Tells the frontend to open a connection, and to report `connected` or `connect_failed` to the core."""

    number: int
    address: Address


@dataclass(frozen=True)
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


Action: TypeAlias = Connect | Send | Close | Probe

SPEAKS_TLS: Final = "it speaks TLS; name its CA with tls=, --tls-ca or BALSADB_TLS_CA"
"""The reason given in error messages when a plaintext client meets a TLS server."""


# --------------------------------------------------------------------- calls


class Call:
    """One operation from its submission to its result."""

    __slots__ = (
        "command",
        "deadline",
        "done",
        "early",
        "error",
        "first_sent",
        "is_open",
        "kind",
        "owner",
        "reason",
        "reply",
        "sequence",
        "session",
        "then",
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
        self.owner = owner
        """Opaque data of the frontend, such as a future."""
        self.then = then
        """Completion callback, for the core's internal calls."""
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
        self.is_open = False
        """True if an attempt ended with an unknown outcome (rule S3)."""
        self.done = False
        """True once `reply` or `error` is final, or the caller has given up."""
        self.reply: Any = None
        """The reply, if `error` is None."""
        self.error: ClientError | None = None
        """The error that the call failed with, if any."""


class Before:
    """A placeholder in `Link.sent` for a reply that precedes EXEC's: to MULTI or to a queued command."""

    __slots__ = ("call",)

    def __init__(self, call: Call) -> None:
        self.call = call


class Link:
    """What a `ClerkCore` knows about one connection, which is being opened or is open."""

    __slots__ = (
        "address",
        "connect_deadline",
        "greetings",
        "heard",
        "heard_at",
        "is_open",
        "lost",
        "number",
        "parser",
        "sent",
        "to_leader",
    )

    def __init__(self, number: int, address: Address, connect_deadline: float, to_leader: bool) -> None:
        self.number = number
        """Connection id. Never reused, so that late events of an old connection are recognized."""
        self.address = address
        self.connect_deadline = connect_deadline
        """When the attempt to connect times out."""
        self.to_leader = to_leader
        """True for a connection to the leader, which replaces the current one once it is open."""
        self.is_open = False
        """True once calls may be sent: the connection is established, and AUTH and SELECT have succeeded."""
        self.greetings = 0
        """Number of handshake replies (AUTH, SELECT) that are still outstanding."""
        self.heard = False
        """True once any bytes were received on this connection."""
        self.lost = ""
        """Why the connection closed; set while the server is being probed for TLS."""
        self.heard_at = 0.0
        """Start of the current silence: the last receipt of data, or the first send after being idle."""
        self.sent: deque[Call | Before | None] = deque()
        """The calls that await replies, in order. A None entry is the core's own CLUSTER SLOTS query."""
        self.parser = ReplyParser()
