"""Opens, renews and closes the session of a shard's client, with calls of its own."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.cluster_map import Shard
from balsadb.client.core.context import Context
from balsadb.client.core.session import RENEWALS, Session
from balsadb.client.core.shard.call_queue import CallQueue
from balsadb.client.protocol.encoding import Kind, command
from balsadb.errors import CommandError


class SessionKeeper:
    """Has the session for new writes. A write that was sent stays in the session that it was sent in."""

    def __init__(self, context: Context, queue: CallQueue) -> None:
        self.session: Session | None = None
        """If None, the next write opens one."""
        self.trouble = ""
        """Why no session could be opened."""
        self._context = context
        self._queue = queue
        self._elsewhere: dict[Shard, Session | None] = {}
        """The idle sessions in other shards, for a client that selects a database there again."""

    def open(self) -> Session:
        """Return the session for the held writes. If it has no id yet, SESSION OPEN is pending."""
        context = self._context
        session = self.session
        deadline = self._queue.held[0].deadline
        if session is not None and session.must_be_replaced(context.now, deadline):
            self._retire(session)
            session = None
        if session is None:
            nonce = b"%b%032x" % (context.nonce_prefix, context.random.getrandbits(128))
            session = Session(nonce, context.options.session_ttl)
            self.session = session
        if not (session.id or session.renewing):
            session.renewing = True
            ttl_ms = max(1, round(session.ttl * 1000))
            opening = command(Kind.READ, b"SESSION", b"OPEN", session.nonce, ttl_ms)
            self._queue.add(Call(opening, Kind.READ, deadline, then=partial(self._opened, session)))
        return session

    def _retire(self, session: Session) -> None:
        """Give up a session in which a retry might find that its write's outcome is unknown."""
        self.expired(session)
        if not session.may_be_over(self._context.now):
            closing = command(Kind.READ, b"SESSION", b"CLOSE", session.id)
            self._queue.add(Call(closing, Kind.READ, self._queue.held[0].deadline, then=lambda call: None))

    def _opened(self, session: Session, call: Call) -> None:
        session.renewing = False
        if isinstance(call.reply, bytes) and call.error is None:
            session.opened(call.reply, session.asked_at or call.first_sent)
            self.trouble = ""
            return
        # The retry reuses the nonce, from which the session id is derived, so a delayed copy of the failed
        # attempt can't open a second session.
        session.asked_at = session.asked_at or call.first_sent
        error = call.error or CommandError(f"ERR the server answered {call.reply!r} to SESSION OPEN")
        self.trouble = f"no session could be opened: {call.reason or error}"
        if isinstance(error, CommandError):
            self.session = None
            self._queue.refuse_writes(error)

    def renew_at(self) -> float:
        """Return when `renew` must be called."""
        session = self.session
        if session is None or not session.id or session.renewing or self._context.is_closed:
            return inf
        # A renewal would wait behind a blocked command, whose node renews the session itself.
        return inf if self._queue.blocked else session.renew_at()

    def renew(self) -> None:
        """Renew the session, or drop it if it is idle and may have expired."""
        session = self.session
        assert session is not None
        now = self._context.now
        if session.is_idle and session.may_be_over(now):
            self.expired(session)
            return
        session.renewing = True
        deadline = max(now + self._context.options.answer_timeout, session.renewed_at + session.ttl)
        self._queue.add(Call(session.renewal(), Kind.READ, deadline, then=partial(self._renewed, session)))

    def _renewed(self, session: Session, call: Call) -> None:
        session.renewing = False
        if call.error is None:
            session.renewed_at = max(session.renewed_at, call.first_sent)
        elif isinstance(call.error, CommandError) and call.error.code == "SESSIONEXPIRED":
            self.expired(session)
        else:  # there is probably no leader, so retry a little later
            session.retry_at = self._context.now + session.guaranteed / (4 * RENEWALS)

    def expired(self, session: Session) -> None:
        """Record that a session has expired. Nothing sent in it can run from now on."""
        session.is_over = True
        if self.session is session:
            self.session = None

    def close(self, owner: Any) -> Call | None:
        """Close the session on the servers if it is open and idle, and return the call that does so."""
        context = self._context
        session = self.session
        if context.is_closed or session is None or not session.id or not session.is_idle:
            return None
        self.expired(session)
        # Kind.PLAIN keeps SESSION CLOSE from being retried after a lost reply; the session expires anyway.
        closing = command(Kind.PLAIN, b"SESSION", b"CLOSE", session.id)
        call = Call(closing, Kind.PLAIN, context.now + context.options.close_timeout, owner)
        self._queue.add(call)
        return call

    def drop(self) -> None:
        """Leave the session to expire on the servers."""
        self.session = None

    def inherit(self, fork: Session) -> None:
        """Continue a session of the parent shard, unless there is one already."""
        self.session = self.session or fork

    def change_shard(self, old: Shard, new: Shard) -> None:
        """Take up the session in another shard (rule D4)."""
        session = self.session
        # A session with unanswered writes goes along: their shard was split, and the child has inherited it.
        if session is None or (session.id and session.is_idle):
            self._elsewhere[old] = session
            other = self._elsewhere.pop(new, None)
            self.session = None if other is None or other.is_over else other
