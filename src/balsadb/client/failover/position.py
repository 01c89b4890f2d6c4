"""Lets a subscriber move to another node, and get each message once and in order (rule M6).

A node follows each run of messages with the subscriber's position in the log. The messages are held back
until that arrives, so the position always says exactly what the client has got.
"""

from __future__ import annotations

from typing import Final

from balsadb.client.core.call import Call, Resumption
from balsadb.client.failover.replies import Replies
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState
from balsadb.resp.decode import encode_command

RESUMED: Final = b"+RESUMED\r\n"
"""The reply to CLERK RESUME, which the missed messages follow."""


class SubscriberPosition:
    """Passes one client's Pub/Sub messages on, and knows where they go on at another node."""

    def __init__(self, state: ConnectionState, replies: Replies) -> None:
        self._state = state
        self._replies = replies
        self._passed = b""
        """The position after the messages that were passed on; empty if no node has told one."""
        self._held: list[bytes] = []
        self._arrived = b""
        self._complete = 0
        """The latest position that has arrived, and how many of the held messages precede it."""
        self._adding: tuple[list[bytes], Call, float] | None = None
        """The SUBSCRIBE in flight, with its call and the time at which it began."""
        self._is_resuming = False
        """True from a new connection until the reply to CLERK RESUME. What arrives before it comes again."""
        self._awaits_confirmation = False
        """True if the messages may include some for the SUBSCRIBE in flight, whose reply must come first."""

    # ------------------------------------------------------------------ what arrives

    def take_message(self, message: bytes) -> None:
        """Take a Pub/Sub message."""
        if self._is_resuming:
            return
        if self._passed or self._awaits_confirmation:
            self._held.append(message)
        else:
            self._replies.push(message)

    def take_position(self, position: bytes) -> None:
        """Take the position that follows some messages."""
        if self._is_resuming:
            return
        self._arrived, self._complete = position, len(self._held)
        if not self._awaits_confirmation:
            for message in self._release():
                self._replies.push(message)

    def _release(self) -> list[bytes]:
        messages = self._held[: self._complete]
        del self._held[: self._complete]
        self._passed, self._complete = self._arrived, 0
        return messages

    def _discard(self) -> None:
        self._held, self._arrived, self._complete = [], self._passed, 0
        self._awaits_confirmation = False

    # ------------------------------------------------------------------ changes of the subscriptions

    def begin(self, argv: list[bytes], call: Call, now: float) -> None:
        """Note a command of `SUBSCRIBING`."""
        if len(argv) > 1 and SUBSCRIBING[argv[0].upper()][1]:
            self._adding = argv, call, now

    def end(self, is_refused: bool) -> list[bytes] | None:
        """Return the messages that follow that command's replies; None if the connection must be replaced."""
        is_spoiled = is_refused and self._awaits_confirmation  # CLERK RESUME may have subscribed
        if is_spoiled:
            self._discard()
        messages = self._release()
        self._adding, self._awaits_confirmation = None, False
        if not self._state.subscriptions:
            self.forget()
        return None if is_spoiled else messages

    def forget(self) -> None:
        """Note that the client has no subscriptions."""
        self._passed, self._is_resuming = b"", False
        self._discard()

    # ------------------------------------------------------------------ moving

    def disconnected(self) -> None:
        """Drop the messages whose position has not arrived."""
        if self._adding is not None and self._adding[1].done:
            del self._held[self._complete :]  # `end` passes the others on
        elif self._state.subscriptions:
            self._discard()
        else:
            self.forget()

    @property
    def is_lost(self) -> bool:
        """Tell whether the client has subscribed at a node that has told it no position."""
        return bool(self._state.subscriptions) and not self._passed

    def resumption(self, now: float) -> Resumption | None:
        """Return the command that ends the handshake of a new connection."""
        self._is_resuming = bool(self._state.subscriptions)
        if self.is_lost or not (self._is_resuming or self._adding):
            return None
        argv = [b"CLERK", b"RESUME", self._passed]
        if self._adding is not None:
            # Programs publish right after a SUBSCRIBE, on a connection that may have moved sooner.
            argv += [b"%d" % int((now - self._adding[2]) * 1000), *self._adding[0]]
        return Resumption(encode_command(argv), self._is_resuming)

    def resumed(self) -> None:
        """Note the reply to that command."""
        self._is_resuming = False
        self._awaits_confirmation = self._adding is not None
