"""The client side of a session: the sequence numbers of its writes, and its lifetime (rules S1 to S3).

    opening --id--> open --SESSIONEXPIRED, or not renewed in time--> over

The Clerk sends a random nonce, from which the servers derive the session id. So opening is idempotent, and an
id is never reused. Every write carries its sequence number and the lowest number that still awaits a reply.
The servers discard the stored replies for all lower numbers, and reject writes that use them. So a delayed
duplicate can't run after its call has finished.
"""

from __future__ import annotations

from typing import Final

from balsadb.client.protocol.encoding import Command, Kind, bulk, command
from balsadb.protocol.limits import EVICTABLE_IDLE_MS, EVICTABLE_NONCE, SESSION_WINDOW

DEFAULT_TTL: Final = 60.0
LONG_TIMEOUT: Final = DEFAULT_TTL / 2
"""A call with a longer timeout may outlast a session that has the default TTL."""
_TTL_MAX: Final = 1800.0
RENEWALS: Final = 3
"""Number of renewals per session TTL; with three, a session survives one failed renewal."""
RELEASE_SECONDS: Final = 0.5
"""A large reply that no write has acknowledged within this time is acknowledged by a renewal."""
_LARGE_BYTES: Final = 64 * 1024
_LARGE_ITEMS: Final = 256
"""A reply is large if it has a string of `_LARGE_BYTES`, or a list of this many items."""


def outlasting_ttl(timeout: float) -> float:
    """Return the TTL for calls with a long timeout. A session also expires while its nodes are frozen."""
    return min(3.0 * timeout, _TTL_MAX)


class Session:
    """The Clerk's side of one session."""

    __slots__ = (
        "_acknowledged",
        "_head",
        "_large",
        "_lowest",
        "_next",
        "_open",
        "_release_at",
        "asked_at",
        "guaranteed",
        "id",
        "is_over",
        "nonce",
        "renewed_at",
        "renewing",
        "retry_at",
        "ttl",
    )

    def __init__(self, nonce: bytes, ttl: float) -> None:
        self.nonce = nonce
        self.ttl = ttl
        self.id = b""
        """The session id; empty while the session is being opened."""
        self.asked_at = 0.0
        """When the first unanswered SESSION OPEN was sent; 0 if there was none."""
        self.is_over = False
        """True once the session has expired or was abandoned. Nothing more is sent in it."""
        self.renewed_at = 0.0
        """When the last successful renewal was sent. The session expires `ttl` from then, or later."""
        self.renewing = False
        """True while a SESSION OPEN or KEEPALIVE is in flight."""
        self.retry_at = 0.0
        """No renewal is tried before this time."""
        self.guaranteed = min(ttl, EVICTABLE_IDLE_MS / 1000) if nonce.startswith(EVICTABLE_NONCE) else ttl
        """How long the session lasts without a renewal, even if the servers evict sessions."""
        self._head = b""
        self._next = 1
        self._lowest = 1
        self._open: set[int] = set()
        self._acknowledged = 1
        """The highest `lowest` that was sent."""
        self._large = 0
        """The highest sequence number that had a large reply."""
        self._release_at = 0.0

    def opened(self, id: bytes, asked_at: float) -> None:
        """Record the session id that SESSION OPEN returned."""
        self.id = id
        self.renewed_at = asked_at
        self._head = bulk(b"ONCE") + bulk(id)

    @property
    def has_room(self) -> bool:
        """Tell whether the next sequence number is within `SESSION_WINDOW` of the oldest unanswered one."""
        return self._next < self._lowest + SESSION_WINDOW

    @property
    def is_idle(self) -> bool:
        """Tell whether no write waits for its answer."""
        return not self._open

    @property
    def lowest(self) -> int:
        """The lowest unanswered sequence number, or the next unused one if all writes are answered."""
        return self._lowest

    def renew_at(self) -> float:
        """Return when the session should next be renewed."""
        due = self.renewed_at + self.guaranteed / RENEWALS
        if self._acknowledged <= self._large < self._lowest:
            due = min(due, self._release_at)
        return due if due > self.retry_at else self.retry_at

    def note_reply(self, sequence: int, reply: object, sent_at: float, now: float) -> None:
        """Record a write's success, which renews the session. The servers store its reply."""
        if sent_at > self.renewed_at:
            self.renewed_at = sent_at
        if _is_large(reply):
            self._large = max(self._large, sequence)
            self._release_at = now + RELEASE_SECONDS

    def renewal(self) -> Command:
        """Return SESSION KEEPALIVE, with an acknowledgement if the servers still keep a large reply.

        Below feature level 4 they reject that form, and the next renewal is a plain one.
        """
        if not self._acknowledged <= self._large < self._lowest:
            return command(Kind.READ, b"SESSION", b"KEEPALIVE", self.id)
        self._acknowledged = self._lowest
        return command(Kind.READ, b"SESSION", b"KEEPALIVE", self.id, self._lowest)

    def may_be_over(self, now: float) -> bool:
        """Tell whether the session may have expired on the servers."""
        return now >= self.renewed_at + self.ttl

    def is_stale(self, now: float) -> bool:
        """Tell whether the session may have expired or been evicted."""
        return now >= self.renewed_at + self.guaranteed

    def must_be_replaced(self, now: float, deadline: float) -> bool:
        """Tell whether the session is idle, and may end before the retries of a new write do.

        In the first half of its TTL it is kept for any deadline, or every write might open a session.
        """
        age = now - self.renewed_at
        is_too_old = age >= self.guaranteed or (age > self.ttl / 2 and self.may_be_over(deadline))
        return is_too_old and bool(self.id) and self.is_idle

    def next_number(self) -> int:
        """Allocate the sequence number of the next write."""
        number = self._next
        self._open.add(number)
        self._next += 1
        return number

    def encode(self, command: Command, number: int, is_last: bool = False) -> bytes:
        """Encode a write wrapped in ONCE, with sequence number `number`. The last attempt does not block."""
        self._acknowledged = self._lowest
        sequence = b"%d" % number
        lowest = b"%d" % self._lowest
        if is_last:
            lowest += b"!"
        return b"%b*%d\r\n%b$%d\r\n%b\r\n$%d\r\n%b\r\n%b" % (
            command.lead,
            command.count + 4,
            self._head,
            len(sequence),
            sequence,
            len(lowest),
            lowest,
            command.body,
        )

    def fork(self) -> Session:
        """Return the session of the same id in a new shard, which has inherited it, without any write."""
        fork = Session(self.nonce, self.ttl)
        fork.opened(self.id, self.renewed_at)
        fork._next = self._next
        fork._lowest = self._next
        return fork

    def take_over(self, sequence: int, parent: Session) -> None:
        """Await the reply to a write in place of the session that this one is a fork of."""
        parent.answered(sequence)
        self.expect(sequence)

    def expect(self, sequence: int) -> None:
        """Await the reply for a sequence number that has not been acknowledged."""
        self._open.add(sequence)
        self._lowest = min(self._lowest, sequence)

    def answered(self, sequence: int) -> None:
        """Record that the write with this sequence number no longer awaits a reply."""
        self._open.discard(sequence)
        while self._lowest < self._next and self._lowest not in self._open:
            self._lowest += 1


def _is_large(reply: object) -> bool:
    if isinstance(reply, bytes):
        return len(reply) >= _LARGE_BYTES
    return isinstance(reply, list) and (len(reply) >= _LARGE_ITEMS or any(_is_large(item) for item in reply))
