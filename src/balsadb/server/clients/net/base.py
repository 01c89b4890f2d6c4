"""A connected client, as the parts of a node see it that look after all clients."""

from __future__ import annotations

import asyncio

from balsadb.kv.protocol.reply import ErrorReply
from balsadb.server.clients.context.client_state import ClientState


class Client:
    """The base of `connection.ClientConnection`.

    A base class and no protocol, so that compiled code does not look its methods up by name.
    """

    __slots__ = (
        "buffered_bytes",
        "marked",
        "noticed_ms",
        "quiet_since_ms",
        "state",
        "stuck_since_ms",
        "transport",
    )

    def __init__(self) -> None:
        self.buffered_bytes = 0
        """Memory of an unfinished command, an open MULTI and unread replies, as the registry knows it."""
        self.marked = False
        """True while the registry will flush this connection at the end of the turn."""
        self.stuck_since_ms = 0
        """Since when a command is incomplete or the client takes no reply; 0 when neither is the case."""
        self.noticed_ms = -1
        """`last_command_ms` of the state when the sweeper looked last; -1 before that."""
        self.quiet_since_ms = 0
        """When the sweeper has seen it change."""
        self.transport: asyncio.Transport | None = None
        self.state = ClientState(0)

    @property
    def written(self) -> int:
        """Log index of the newest write of the client that was answered; 0 for none."""
        raise NotImplementedError

    @property
    def awaits_answers(self) -> bool:
        """Tell whether the node owes this client something."""
        raise NotImplementedError

    def flush(self) -> None:
        """Write what is ready, in order, with one write. Called by the registry at the end of a turn."""
        raise NotImplementedError

    def go_on(self) -> None:
        """Take more of what has come, or read again. Called by the scheduler in this client's turn."""
        raise NotImplementedError

    def pass_on_gathered(self) -> None:
        """Pass on what was parsed of the input that had to wait."""
        raise NotImplementedError

    def push(self, data: bytes) -> None:
        """Send the client something that it has subscribed to, behind what it was sent before."""
        raise NotImplementedError

    def answered(self) -> None:
        """Note that a request of this connection has its replies."""
        raise NotImplementedError

    def user_changed(self) -> None:
        """Have the commands that follow taken as the connection's user may give them."""
        raise NotImplementedError

    def unblock(self, refusal: ErrorReply | None = None) -> bool:
        """End the wait of the command under way, if it is one that waits; tell whether it was."""
        raise NotImplementedError

    def weigh(self) -> None:
        """Tell the registry how much memory this client takes, when that has changed."""
        raise NotImplementedError

    def why_stuck(self, now_ms: int) -> str | None:
        """Return why a stuck client must be closed, or None."""
        raise NotImplementedError

    def throttle(self) -> None:
        """Stop reading from this client, because the node as a whole holds too much."""
        raise NotImplementedError

    def close_after_replies(self) -> None:
        """Take no more commands, and close when those before have their replies."""
        raise NotImplementedError

    def take_no_more(self) -> None:
        """Forget what was read and has not begun, and close."""
        raise NotImplementedError

    def drop(self) -> None:
        """Close at once, and give up everything that is kept for this client."""
        raise NotImplementedError

    def fail(self, error: Exception) -> None:
        """Close a client at which the node failed, so that all the others are served."""
        raise NotImplementedError
