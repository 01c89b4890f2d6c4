"""What a connection makes of the bytes that it receives.

The event for a successful reply is the `Call` that it answers, so the usual case allocates nothing.
"""

from __future__ import annotations

from enum import Enum
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.hello import Hello, ShardRow
from balsadb.client.protocol.error_classes import ErrorClass
from balsadb.errors import CommandError


class Cause(Enum):
    """Why a node has refused a call, or has closed the connection."""

    OTHER = "other"
    CUT_OFF = "the node has lost contact with the majority"
    REMOVED = "the node is no longer a member"
    DATABASE_MOVED = "another shard has the database"
    SLOT_MOVED = "another shard has the slot"
    CROSS_SLOT = "the keys have several slots"
    WRONG_PASSWORD = "wrong password"


class Event:
    """Anything but a successful reply."""


class Refusal(Event):
    """An attempt of a call has got an error."""

    def __init__(self, call: Call, text: bytes, reason: str, error_class: ErrorClass, cause: Cause) -> None:
        self.call = call
        self.text = text
        """The error as the node has sent it, without the tag."""
        self.reason = reason
        """The error to report. For an aborted transaction it is that of the queued command."""
        self.error_class = error_class
        self.cause = cause
        self.redirect: ShardRow | None = None
        """The shard that has the database, if the node has named it."""


class LoggedOut(Event):
    """The user is deleted or off, so the node runs none of the calls that were in flight."""

    def __init__(self, refusals: list[Refusal]) -> None:
        self.refusals = refusals


class Heartbeat(Event):
    """The node is alive, and works on the oldest call."""


class Position(Event):
    """A subscriber has got all its messages up to a position in the log."""

    def __init__(self, text: bytes) -> None:
        self.text = text


class Members(Event):
    """The reply to the core's own query for the members."""

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


class Goodbye(Event):
    """The node closes the connection."""

    def __init__(self, reason: str, cause: Cause, redirect: ShardRow | None) -> None:
        self.reason = reason
        self.cause = cause
        self.redirect = redirect


class Unexpected(Event):
    """A reply that answers nothing, or that a command inside `transaction` never gets."""

    def __init__(self, reply: Any, transaction: Call | None) -> None:
        self.reply = reply
        self.transaction = transaction


class HandshakeReply(Event):
    """The reply to a command of the handshake."""


class Identified(HandshakeReply):
    """The node has said which cluster and shard it belongs to."""

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


class LoginDemanded(HandshakeReply):
    """The node says nothing about itself before a login, and the handshake has none."""


class Restored(HandshakeReply):
    """A command has restored a part of the connection's state."""

    def __init__(self, reply: Any) -> None:
        self.reply = reply


class Rejected(HandshakeReply):
    """The handshake has failed."""

    def __init__(self, reason: str, error: CommandError | None) -> None:
        self.reason = reason
        self.error = error
        """What the calls fail with if the other servers agree; None if the cause is temporary."""
        self.is_of_resumption = False
        """True if the node has accepted all but a subscriber's position."""
