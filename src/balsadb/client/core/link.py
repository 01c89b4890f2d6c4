"""One connection as the Clerk's core sees it: what it awaits, and how long it has been silent."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final

from balsadb.client.core.call import Address, Before, Call, ClerkOptions
from balsadb.client.core.server_selector import ServerSelector
from balsadb.client.protocol.encoding import Kind
from balsadb.client.protocol.history import History
from balsadb.kv.protocol.reply import Reply
from balsadb.resp.decode import ReplyParser
from balsadb.resp.frames import ReplyFramer

LARGE_BYTES_A_SECOND: Final = 8 * 1024 * 1024
"""A server may be silent one second longer for this many bytes of a command, which it has to copy."""
GRACE_SECONDS: Final = 0.1
"""The least time between suspecting a connection of silence and dropping it. If this process was the one that
paused, it reads what has arrived during that time."""


class Link:
    """What a `ClerkCore` knows about one connection, which is being opened or is open."""

    __slots__ = (
        "_framer",
        "_parser",
        "_suspected_at",
        "address",
        "connect_deadline",
        "greetings",
        "has_failed",
        "has_more_greetings",
        "has_plain",
        "has_refused",
        "has_served",
        "heard",
        "heard_at",
        "heartbeat",
        "history",
        "is_anonymous",
        "is_gone",
        "is_open",
        "lost",
        "number",
        "sent",
        "tag",
        "to_leader",
        "user",
    )

    def __init__(
        self, number: int, address: Address, connect_deadline: float, to_leader: bool, raw: bool
    ) -> None:
        self.number = number
        """Connection id. Never reused, so that late events of an old connection are recognized."""
        self.address = address
        self.connect_deadline = connect_deadline
        """When the attempt to connect, or the TLS probe, times out."""
        self.to_leader = to_leader
        """True for a connection to the leader, which replaces the current one once it is open."""
        self.is_open = False
        """True once calls may be sent: the connection is established, and its handshake has succeeded."""
        self.greetings: deque[bytes] = deque()
        """The handshake commands that await their replies."""
        self.has_more_greetings = False
        """True if the rest of the handshake depends on the replies to `greetings`."""
        self.is_anonymous = False
        """True if the server wants a login that the handshake does not have."""
        self.tag = b""
        """What precedes the server's own errors on this connection; empty if it does not tag them."""
        self.user: object = None
        """The log index at which the connection's user was created, if the server has said it."""
        self.heartbeat = b""
        """The text of the server's heartbeats on this connection; empty if it sends none."""
        self.history: History | None = None
        """The history of the server, once the handshake has shown it."""
        self.heard = False
        """True once any bytes were received on this connection."""
        self.lost = ""
        """Why the connection closed; set while the server is being probed for TLS."""
        self.heard_at = 0.0
        """Start of the current silence: the last receipt of data, or the first send after being idle."""
        self.sent: deque[Call | Before | None] = deque()
        """The calls that await replies, in order. A None entry is the core's own query for the members."""
        self.has_plain = False
        """True if a call that can't be retried was sent since the connection was last idle."""
        self.has_refused = False
        """True if a call is to be retried that was sent before those in `sent`."""
        self.has_served = self.has_failed = False
        """Whether the replies being handled include a final one, and one that says to try another server."""
        self.is_gone = False
        """True once the core has dropped the connection."""
        self._suspected_at = -inf
        self._framer = ReplyFramer() if raw else None
        self._parser = ReplyParser()

    def parse(self, data: bytes) -> list[Reply]:
        """Return the replies that `data` completes. Raises ProtocolError."""
        framer = self._framer
        return self._parser.feed(data) if framer is None else framer.feed(data)

    def send(self, call: Call, now: float) -> bytes:
        """Note that an attempt of a call is sent, and return its bytes."""
        command, wait, is_last = call.command, call.wait, False
        if wait is not None:
            wait.sent(now, call.deadline, not call.first_sent)
            is_last = wait.is_last
            if is_last and command.brief is not None:
                command = command.brief
            elif not (self.heartbeat or call.first_sent or wait.has_last):
                call.deadline += command.seconds  # nothing will extend it
        if command.older is not None and not self.tag:
            command = command.older
        call.first_sent = call.first_sent or now
        call.early = call.refusal = b""
        call.before = [] if command.led else None
        if command.led:
            self.sent.extend([Before(call)] * command.led)
        self.sent.append(call)
        if call.session is not None:
            return call.session.encode(command, call.sequence, is_last)
        self.has_plain |= call.kind is Kind.PLAIN
        return command.encoded()

    def calls(self) -> list[Call]:
        """Return the calls that await replies."""
        return [call for call in self.sent if isinstance(call, Call)]

    def first_call(self) -> Call | None:
        """Return the oldest call that awaits a reply, which is the one that the server works on."""
        for what in self.sent:
            if what is not None:
                return what.call if isinstance(what, Before) else what
        return None

    @property
    def arriving_bytes(self) -> int:
        """A lower bound on the size of the raw reply that has arrived in part."""
        return 0 if self._framer is None else self._framer.arriving_bytes

    def silence(self, options: ClerkOptions, selector: ServerSelector, listens: bool, now: float) -> float:
        """Return how long the connection may stay silent. With `listens`, its client awaits pushes."""
        if self.greetings:
            return selector.handshake_timeout()
        if not self.is_open:
            return options.connect_timeout
        if not self.sent:
            if not (listens and self.heartbeat):
                return inf
            # A listener reads old heartbeats late. If another connection has met silence, a short one
            # confirms it.
            return selector.patience() / (2 if selector.is_suspect(self.address, now) else 1)
        call = self.first_call()
        if not self.heartbeat:
            return options.answer_timeout + (0 if call is None else call.command.seconds)
        seconds = max(options.answer_timeout, selector.patience()) if self.has_plain else selector.patience()
        return seconds + (0 if call is None else call.command.size // LARGE_BYTES_A_SECOND)

    def check_at(self, limit: float) -> float:
        """Return when `is_silent` must next be called, for a silence of at most `limit` seconds."""
        suspected = self._suspected_at > self.heard_at
        return (
            max(self._suspected_at + GRACE_SECONDS, self.heard_at + limit)
            if suspected
            else (self.heard_at + limit - GRACE_SECONDS)
        )

    def is_silent(self, limit: float, now: float) -> bool:
        """Tell whether the connection has been silent for `limit` seconds, and for the grace period."""
        if now < self.check_at(limit):
            return False
        if self._suspected_at > self.heard_at:
            return True
        self._suspected_at = now
        return limit <= GRACE_SECONDS
