"""The interface of a client connection that the registry, scheduler and sweeper use."""

from __future__ import annotations

import asyncio

from balsadb.protocol.reply import ErrorReply
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.fan_out import Unencoded


class Client:
    """The base class of `connection.ClientConnection`.

    It is a base class rather than a protocol so that compiled code calls its methods without a name lookup.
    """

    __slots__ = (
        "buffered_bytes",
        "command_bytes",
        "flush_pending",
        "is_resting",
        "largest_bytes",
        "noticed_ms",
        "quiet_since_ms",
        "state",
        "stuck_since_ms",
        "transport",
    )

    def __init__(self) -> None:
        self.buffered_bytes = 0
        """Memory of an unfinished command, an open MULTI and unread replies, as last reported."""
        self.command_bytes = 0
        """The part of `buffered_bytes` that is an unfinished command or an open MULTI."""
        self.largest_bytes = 0
        """The greater of `command_bytes` and the memory of the largest unread answer to one request."""
        self.flush_pending = False
        """True if this connection is queued to be flushed at the end of the turn."""
        self.is_resting = False
        """True while the client has asked for heartbeats, but is passed over until it sends something."""
        self.stuck_since_ms = 0
        """Monotonic time since which the client has left a command incomplete or read none of its replies; 0
        if the client is not stuck."""
        self.noticed_ms = -1
        """The value of `state.last_command_ms` at the last idle check; -1 before the first check."""
        self.quiet_since_ms = 0
        """Monotonic time of the last idle check that found the client active."""
        self.transport: asyncio.Transport | None = None
        self.state = ClientState(0)

    @property
    def written(self) -> int:
        """Log index of the client's latest acknowledged write, for WAIT; 0 if there was none."""
        raise NotImplementedError

    @property
    def awaits_answers(self) -> bool:
        """Whether the client has commands in flight."""
        raise NotImplementedError

    @property
    def is_blocked(self) -> bool:
        """Whether the client's blocking command has found nothing and waits."""
        raise NotImplementedError

    def keep_order(self, gapless: bool) -> None:
        """Set whether a retryable refusal also refuses all later commands (rule P9)."""
        raise NotImplementedError

    def shed_command(self) -> bool:
        """Discard a partly received command if it takes at least half the client's memory; True if so."""
        return False

    def flush(self) -> None:
        """Send the replies that are ready, in order and in one write. Called at the end of a turn."""
        raise NotImplementedError

    def run_slice(self) -> None:
        """Process this client's deferred input, or resume reading its socket, for one time slice."""
        raise NotImplementedError

    def dispatch_gathered(self) -> None:
        """Dispatch the commands that were parsed in this client's time slices."""
        raise NotImplementedError

    def push(self, data: bytes | Unencoded, changes: tuple[int, int] | None = None) -> None:
        """Queue a push message after the client's earlier replies."""
        raise NotImplementedError

    def beat(self) -> bool:
        """Send a heartbeat if the client waits for anything; return False if it is idle."""
        raise NotImplementedError

    def answered(self) -> None:
        """Schedule the sending of replies, because the replica has answered one of this client's requests."""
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
        """Return the reason to close the client if it has made no progress for too long, else None."""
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

    def say_goodbye(self, reason: bytes) -> bool:
        """Close now, telling one of our own clients why. Return False, doing nothing, if it can't be told."""
        return False

    def drop(self) -> None:
        """Close immediately and free the client's buffers."""
        raise NotImplementedError

    def fail(self, error: Exception) -> None:
        """Log an unexpected exception and close this connection only."""
        raise NotImplementedError
