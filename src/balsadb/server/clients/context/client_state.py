"""The per-connection state that commands can read or change."""

from __future__ import annotations

from enum import Enum

from balsadb.replica.requests.request import Request


class Replies(Enum):
    """Which replies a client wants, as set by CLIENT REPLY."""

    ALL = 1
    NOT_NEXT = 2
    """All but the reply to the next command."""
    NONE = 3


class Mode(Enum):
    """Which keys a client gets invalidations for, as set by CLIENT TRACKING."""

    ALL = 1
    """Keys that the client has read."""
    OPTIN = 2
    """Keys read by a command that follows CLIENT CACHING YES."""
    OPTOUT = 3
    """Keys read by any command except one that follows CLIENT CACHING NO."""
    BCAST = 4
    """Keys that start with one of the client's prefixes."""


class TrackingState:
    """A client's tracking options, from CLIENT TRACKING ON to the next OFF."""

    __slots__ = ("broken", "caching", "client", "ended", "mode", "no_loop", "prefixes", "redirect")

    def __init__(self, client: ClientState) -> None:
        self.client = client
        self.mode = Mode.ALL
        self.redirect = 0
        """ID of the client that gets the invalidations instead; 0 for none."""
        self.no_loop = False
        """NOLOOP: the client gets no invalidations for its own writes."""
        self.prefixes: dict[bytes, None] = {}
        """The BCAST prefixes, in the order in which they were added."""
        self.caching = False
        """True from a CLIENT CACHING until the next command is dispatched."""
        self.broken = False
        """True once an invalidation could not be sent because the redirect target had gone."""
        self.ended = False

    @property
    def remembers(self) -> bool:
        """Whether the keys that the next command reads are tracked."""
        if self.mode is Mode.BCAST:
            return False
        return self.mode is Mode.ALL or self.caching is (self.mode is Mode.OPTIN)


class PositionState:
    """What a node knows of a subscriber's position in the log, after CLERK POSITIONS."""

    __slots__ = ("is_resuming", "told", "unconfirmed")

    def __init__(self) -> None:
        self.told = 0
        """The highest log index that was sent as a position."""
        self.is_resuming = False
        """True while CLERK RESUME waits for this node to catch up. Its reply has the messages until then."""
        self.unconfirmed: set[bytes] = set()
        """The subscriptions that CLERK RESUME has made for the SUBSCRIBE that follows it."""


class ClientState:
    """The state of one client connection, without its socket.

    `ClientRegistry` creates it. The connection updates its timestamps and counters, and commands such as
    SELECT, HELLO and CLIENT change its options.
    """

    __slots__ = (
        "address",
        "allows_leases",
        "born",
        "created_ms",
        "database",
        "failed_logins",
        "has_left",
        "heartbeat",
        "held_bytes",
        "id",
        "last_command",
        "last_command_ms",
        "lib_name",
        "lib_version",
        "local_address",
        "monitoring",
        "name",
        "no_evict",
        "no_touch",
        "opened_ms",
        "position",
        "queued",
        "readonly",
        "replies",
        "resp3",
        "subcommand",
        "subscribed",
        "subscribed_bytes",
        "subscribed_since",
        "tag",
        "tracking",
        "user",
    )

    def __init__(self, id: int, address: str = "", *, local_address: str = "", created_ms: int = 0) -> None:
        self.id = id
        """The CLIENT ID: 1 or greater, and never reused within this process."""
        self.address = address
        """host:port of the client's end."""
        self.local_address = local_address
        """host:port of the server's end."""
        self.created_ms = created_ms
        """Wall time at which the connection was accepted."""
        self.last_command_ms = created_ms
        """Wall time of the last command, for `idle` in CLIENT LIST. Set once per group of pipelined
        commands."""
        self.last_command = b""
        """Name of the last command as the client wrote it. Empty before the first command, and after an
        unknown command, whose name might be a password or very long."""
        self.subcommand = b""
        """The last subcommand that the node answered locally, with its command, such as `CLIENT|LIST`."""
        self.user = b"default"
        """The authenticated user; empty if the client still has to log in."""
        self.born = 0
        """Log index at which the user was created; 0 for `default`."""
        self.failed_logins = 0
        """Number of wrong passwords sent on this connection."""
        self.queued = -1
        """Number of commands queued since MULTI; -1 if no transaction is open."""
        self.name = b""
        """Set by CLIENT SETNAME; empty when there is none."""
        self.lib_name = b""
        """Name of the client library, by CLIENT SETINFO."""
        self.lib_version = b""
        """Version of the client library, by CLIENT SETINFO."""
        self.resp3 = False
        """True after HELLO 3: replies are encoded as RESP3 from the reply to that HELLO on."""
        self.database = 0
        """The database chosen by SELECT."""
        self.replies = Replies.ALL
        """Set by CLIENT REPLY."""
        self.subscribed: dict[int, dict[bytes, None]] = {}
        """Subscribed channels and patterns, by `subscriptions.Kind`."""
        self.subscribed_bytes = 0
        """Memory of the client's subscriptions."""
        self.opened_ms = 0
        """Monotonic time at which the connection was accepted."""
        self.subscribed_since: Request | None = None
        """The CLOCK request of the first subscription, whose reply converts `opened_ms` to log time."""
        self.position: PositionState | None = None
        """Set by CLERK POSITIONS."""
        self.tracking: TrackingState | None = None
        """The options of CLIENT TRACKING; None while tracking is off."""
        self.monitoring = False
        """True after MONITOR."""
        self.heartbeat = b""
        """The reply to HEARTBEAT, which is also the text of each heartbeat; empty while they are off."""
        self.tag = b""
        """A random word and a space, which precede the node's own errors; empty before CLERK HELLO."""
        self.allows_leases = False
        """True after CLERK LEASES: the leader may answer this client's reads under a lease (rule R7)."""
        self.has_left = False
        """True after CLERK LEAVE: the client behind a proxy has closed its sending side."""
        self.held_bytes = 0
        """Memory of the client's unfinished command, open MULTI and unread replies."""
        self.readonly = False
        """True after READONLY: reads may be served from this node's own, possibly stale, state (rule R4)."""
        self.no_evict = False
        """The flag of CLIENT NO-EVICT. CLIENT LIST shows it, but it has no effect."""
        self.no_touch = False
        """The flag of CLIENT NO-TOUCH. CLIENT LIST shows it, but it has no effect: keys have no access
        times."""

    @property
    def listens(self) -> bool:
        """Whether the client relies on messages from the node: Pub/Sub messages or invalidations."""
        return self.tracking is not None or (bool(self.subscribed) and any(self.subscribed.values()))

    @property
    def only_listens(self) -> bool:
        """Whether the client has subscribed in RESP2, where it can't tell other replies from messages."""
        return not self.resp3 and any(self.subscribed.values())

    def reset(self) -> None:
        """Restore the default options, for RESET. The ID, counters and logged-in user are not changed."""
        self.name = b""
        self.resp3 = False
        self.database = 0
        self.replies = Replies.ALL
        self.readonly = False
        self.allows_leases = False
        self.no_evict = False
        self.no_touch = False
        self.queued = -1
        self.position = None
        self.tag = b""
