"""The interface of a client connection that the registry, scheduler and sweeper use."""

from __future__ import annotations

import asyncio

from balsadb.kv.protocol.reply import ErrorReply
from balsadb.server.clients.context.client_state import ClientState


class Client:
    """The base class of `connection.ClientConnection`.

    It is a base class rather than a protocol so that compiled code calls its methods without a name lookup.
    """

    __slots__ = (
        "buffered_bytes",
        "flush_pending",
        "noticed_ms",
        "quiet_since_ms",
        "state",
        "stuck_since_ms",
        "transport",
    )

    def __init__(self) -> None:
        self.buffered_bytes = 0
        """Memory of an unfinished command, an open MULTI and unread replies, as last reported."""
        self.flush_pending = False
        """True while the registry will flush this connection at the end of the turn."""
        self.stuck_since_ms = 0
        """Since when a command has been incomplete or the client has read no reply; otherwise 0."""
        self.noticed_ms = -1
        """`state.last_command_ms` as of the last sweep; -1 before the first."""
        self.quiet_since_ms = 0
        """Monotonic time at which the sweeper last saw the client active."""
        self.transport: asyncio.Transport | None = None
        self.state = ClientState(0)

    @property
    def written(self) -> int:
        """Log index of the client's latest answered write; 0 for none."""
        raise NotImplementedError

    @property
    def awaits_answers(self) -> bool:
        """Whether the client has commands in flight."""
        raise NotImplementedError

    def flush(self) -> None:
        """Send the replies that are ready, in order and in one write. Called at the end of a turn."""
        raise NotImplementedError

    def run_slice(self) -> None:
        """Process deferred input or resume reading. The scheduler calls this for the client's time slice."""
        raise NotImplementedError

    def dispatch_gathered(self) -> None:
        """Dispatch the commands that were parsed from deferred input."""
        raise NotImplementedError

    def push(self, data: bytes) -> None:
        """Queue a push message after the client's earlier replies."""
        raise NotImplementedError

    def answered(self) -> None:
        """Schedule a flush because a request of this connection has its replies."""
        raise NotImplementedError

    def user_changed(self) -> None:
        """Apply the permissions of the connection's current user to the commands that follow."""
        raise NotImplementedError

    def unblock(self, refusal: ErrorReply | None = None) -> bool:
        """Unblock the command in flight if it is a blocking command; return whether it was blocked."""
        raise NotImplementedError

    def update_memory(self) -> None:
        """Report this client's memory use to the registry if it has changed."""
        raise NotImplementedError

    def why_stuck(self, now_ms: int) -> str | None:
        """Return why a stuck client must be closed, or None."""
        raise NotImplementedError

    def throttle(self) -> None:
        """Stop reading from this client because the node is overloaded."""
        raise NotImplementedError

    def close_after_replies(self) -> None:
        """Accept no more commands, and close once the earlier ones are answered."""
        raise NotImplementedError

    def discard_and_close(self) -> None:
        """Discard the commands that were parsed but not dispatched, and close after the pending replies."""
        raise NotImplementedError

    def drop(self) -> None:
        """Close immediately and free the client's buffers."""
        raise NotImplementedError

    def fail(self, error: Exception) -> None:
        """Log an unexpected exception and close this connection only."""
        raise NotImplementedError
