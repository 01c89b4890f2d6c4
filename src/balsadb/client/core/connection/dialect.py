"""What a node's errors mean. No other module of the core reads their text.

The handshake asks the node to tag its own errors. Only those can make the core retry or give up anything;
every other error is a command's reply (rule S11).
"""

from __future__ import annotations

import re
from typing import Final

from balsadb.client.core.call import Address, Call
from balsadb.client.core.cluster.hello import ShardRow, read_addresses
from balsadb.client.core.connection.events import (
    Cause,
    Event,
    Goodbye,
    HandshakeReply,
    Heartbeat,
    Position,
    Refusal,
    Rejected,
)
from balsadb.client.protocol.error_classes import TEMPORARY, judge, judge_tagged
from balsadb.errors import AuthenticationError, CommandError
from balsadb.protocol.errors import CROSS_SLOT
from balsadb.protocol.reply import ErrorReply
from balsadb.util.address import format_address

_GOODBYE: Final = b"BYE "
_POSITION: Final = b"POSITION "
_REDIRECT: Final = re.compile(rb"ELSEWHERE database (\d{1,2}) is in shard (\S+) at (\S*);")


class Dialect:
    """What the handshake has shown about a node."""

    __slots__ = ("heartbeat", "needs_login", "tag")

    def __init__(self) -> None:
        self.tag = b""
        """What precedes the node's own errors; empty until it has answered CLERK HELLO."""
        self.heartbeat = b""
        """The text of its heartbeats; empty if the client has asked for none."""
        self.needs_login = False
        """True if it shows neither before a login. No command runs until then, so all errors are its own."""

    @property
    def keeps_order(self) -> bool:
        """Tell whether the node, after it has refused a command, refuses all later ones (rule P9)."""
        return bool(self.heartbeat)

    def unwrap(self, error: ErrorReply) -> ErrorReply | Event:
        """Return an error without its tag, or the event for one that answers no command."""
        if self.heartbeat and error.text == self.heartbeat:
            return Heartbeat()
        if not (self.tag and error.text.startswith(self.tag)):
            return error
        text = error.text[len(self.tag) :]
        if text.startswith(_POSITION):
            return Position(text[len(_POSITION) :])
        if not text.startswith(_GOODBYE):
            return ErrorReply(text, by_node=True)
        why = text[len(_GOODBYE) :]
        return Goodbye(why.decode(errors="replace"), _cause_of(why), _read_redirect(why))

    def read_refusal(self, call: Call, error: ErrorReply) -> Refusal:
        """Return what an unwrapped error says about an attempt of a call."""
        text = error.text
        first = call.early if call.early and (self.needs_login or text.startswith(b"EXECABORT")) else text
        is_by_node = error.by_node or self.needs_login
        error_class = judge_tagged(ErrorReply(first, is_by_node))
        cause = _cause_of(text) if is_by_node else Cause.OTHER
        refusal = Refusal(call, text, first.decode(errors="replace"), error_class, cause)
        if cause is Cause.DATABASE_MOVED:
            refusal.redirect = _read_redirect(text)
        return refusal


def read_rejection(text: bytes, of_login: bool) -> Rejected:
    """Return what an error says about a handshake, in which no script runs."""
    reason = text.decode(errors="replace")
    if judge(text) in TEMPORARY:
        return Rejected(reason, None)
    return Rejected(reason, AuthenticationError(reason) if of_login else CommandError(reason))


def reject_stranger(address: Address, reply: object) -> Rejected:
    """Return the end of a handshake with a server that does not know CLERK HELLO, such as a Redis."""
    said = f" ({reply.text[:200].decode(errors='replace').strip()})" if isinstance(reply, ErrorReply) else ""
    reason = (
        "ERR this client needs a BalsaDB node, or a BalsaDB proxy of 0.8.0 or later, but "
        f"{format_address(*address)} does not know CLERK HELLO{said}"
    )
    return Rejected(reason, CommandError(reason))


def read_anonymous_reply(reply: object) -> HandshakeReply:
    """Return what the reply to `ASK_WITHOUT_LOGIN` says about a handshake."""
    if isinstance(reply, ErrorReply):
        return HandshakeReply() if demands_login(reply) else read_rejection(reply.text, of_login=False)
    reason = "DENIED this proxy is open to other machines, and the cluster asks for no password"
    return Rejected(reason, CommandError(reason))


def demands_login(error: ErrorReply) -> bool:
    """Tell whether an error says that the connection is not logged in."""
    return error.text.startswith(b"NOAUTH ")


def _cause_of(text: bytes) -> Cause:
    if text == CROSS_SLOT.text:
        return Cause.CROSS_SLOT
    if text.startswith((b"MOVED ", b"ELSEWHERE slot ")):
        return Cause.SLOT_MOVED
    if text.startswith(b"ELSEWHERE "):
        return Cause.DATABASE_MOVED
    if text.startswith(b"WRONGPASS"):
        return Cause.WRONG_PASSWORD
    # These two have no error codes of their own.
    if b"cut off" in text:
        return Cause.CUT_OFF
    return Cause.REMOVED if b"was removed from this cluster" in text else Cause.OTHER


def _read_redirect(text: bytes) -> ShardRow | None:
    found = _REDIRECT.match(text)
    return None if found is None else ShardRow(found[2], [int(found[1])], read_addresses(found[3]))
