"""What the server remembers about one client connection, as far as commands see or change it."""

from __future__ import annotations

from enum import Enum


class Replies(Enum):
    """Which replies a client wants, as it says by CLIENT REPLY."""

    ALL = 1
    NOT_NEXT = 2
    """Not that to the next command."""
    NONE = 3


class Mode(Enum):
    """Of which keys a client hears, as it says by CLIENT TRACKING."""

    ALL = 1
    """Those that it has read."""
    OPTIN = 2
    """Those that it has read by commands behind a CLIENT CACHING YES."""
    OPTOUT = 3
    """Those that it has read by other commands than those behind a CLIENT CACHING NO."""
    BCAST = 4
    """Those that begin with one of its prefixes."""


class TrackingState:
    """What a client wants to hear of keys, from a CLIENT TRACKING ON to the next OFF."""

    __slots__ = ("broken", "caching", "client", "ended", "mode", "no_loop", "prefixes", "redirect")

    def __init__(self, client: ClientState) -> None:
        self.client = client
        self.mode = Mode.ALL
        self.redirect = 0
        """Number of the client that is told instead; 0 for none."""
        self.no_loop = False
        """True when it needs not hear of its own changes."""
        self.prefixes: dict[bytes, None] = {}
        """In the order of their coming."""
        self.caching = False
        """True behind a CLIENT CACHING, until the next command was taken."""
        self.broken = False
        """True once the other client was gone when there was something to tell."""
        self.ended = False

    @property
    def remembers(self) -> bool:
        """Tell whether the keys count that the next command reads."""
        if self.mode is Mode.BCAST:
            return False
        return self.mode is Mode.ALL or self.caching is (self.mode is Mode.OPTIN)


class ClientState:
    """One client connection, without its socket.

    The registry makes one per connection, and the connection keeps its counters up to date. Commands
    change only `name`, `lib_name`, `lib_version`, `resp3`, `replies`, `database`, `readonly`, `no_evict`,
    `no_touch` and `user`.
    """

    __slots__ = (
        "address",
        "born",
        "created_ms",
        "database",
        "failed_logins",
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
        "queued",
        "readonly",
        "replies",
        "resp3",
        "subcommand",
        "subscribed",
        "subscribed_bytes",
        "tracking",
        "user",
    )

    def __init__(self, id: int, address: str = "", *, local_address: str = "", created_ms: int = 0) -> None:
        self.id = id
        """Unique on this node while the process lives; 1 or greater."""
        self.address = address
        """host:port of the client's end."""
        self.local_address = local_address
        """host:port of the server's end."""
        self.created_ms = created_ms
        """Wall time at which the connection was accepted."""
        self.last_command_ms = created_ms
        """Wall time of the last command, for `idle` in CLIENT LIST; set once per piece of input."""
        self.last_command = b""
        """Name of the last command as the client wrote it; empty before the first, and when it was none: that
        may be a password, or very long."""
        self.subcommand = b""
        """The last container that the node has answered, and its subcommand, such as `CLIENT|LIST`."""
        self.user = b"default"
        """The user that it has logged in as; empty when it has to and has not."""
        self.born = 0
        """Log index at which that user was made; 0 for `default`."""
        self.failed_logins = 0
        """How many wrong passwords have come over it."""
        self.queued = -1
        """Commands queued in an open MULTI; -1 outside of one."""
        self.name = b""
        """Set by CLIENT SETNAME; empty when there is none."""
        self.lib_name = b""
        """Name of the client library, by CLIENT SETINFO."""
        self.lib_version = b""
        """Version of the client library, by CLIENT SETINFO."""
        self.resp3 = False
        """True after HELLO 3: replies are encoded as RESP3 from the reply to that HELLO on."""
        self.database = 0
        """Which one its commands work on, by SELECT."""
        self.replies = Replies.ALL
        """Set by CLIENT REPLY."""
        self.subscribed: dict[int, dict[bytes, None]] = {}
        """Channels and patterns that it listens to, by their kind (`subscriptions`)."""
        self.subscribed_bytes = 0
        """What they take."""
        self.tracking: TrackingState | None = None
        """What it wants to hear of keys; None for nothing. `Tracking.end` takes it away."""
        self.monitoring = False
        """True while it is shown the commands of all clients (`monitors`)."""
        self.held_bytes = 0
        """Memory of its unfinished command, open MULTI and unread replies."""
        self.readonly = False
        """True after READONLY: reads may be served from this node's own, possibly stale, state (rule R4)."""
        self.no_evict = False
        """CLIENT NO-EVICT; remembered and shown, without effect: this server evicts no clients."""
        self.no_touch = False
        """CLIENT NO-TOUCH; remembered and shown, without effect: keys carry no access times."""

    def reset(self) -> None:
        """Forget what commands have set, as RESET does. Identity and counters stay, and the user as
        well: what becomes of that is the connection's matter."""
        self.name = b""
        self.resp3 = False
        self.database = 0
        self.replies = Replies.ALL
        self.readonly = False
        self.no_evict = False
        self.no_touch = False
        self.queued = -1
