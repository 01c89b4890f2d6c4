"""The Clerk's I/O-free core: which server to try, when, and what each outcome means.

A frontend feeds it events and performs its actions:

    submit, abandon              a caller starts a call, or gives it up
    connected, connect_failed    the result of a `Connect`
    probed                       the result of a `Probe`
    received, lost               an open connection delivered bytes, or closed
    tick                         the time `wake_at()` has come
    actions() -> Connect | Send | Close | Probe, to be performed in the order returned
    finished() -> calls whose `reply` or `error` is now known

Time is an argument (seconds of any monotonic clock) and randomness is injected, so a test can play out every
race. New calls are pipelined on one connection at a time; an older connection stays open only until its
replies are in.

**What may be retried** (rule S3). A call that was never sent, or that a server definitely rejected, is
retried elsewhere until its deadline; after that it fails with `NotApplied`. A *read* has no effect, so it is
simply sent again. A *write* whose connection broke, whose reply timed out, or that was answered `-UNKNOWN`
has an unknown outcome. In a session it is resent with the same sequence number, and the session reveals the
outcome. If the deadline passes or the session expires first, it fails with `OutcomeUnknown`, whatever other
attempts returned.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from math import inf
from typing import Any, Final

from balsadb.client.call import (
    SPEAKS_TLS,
    Action,
    Address,
    Before,
    Call,
    ClerkOptions,
    Close,
    Connect,
    Link,
    Probe,
    Random,
    Send,
)
from balsadb.client.call_queue import CallQueue
from balsadb.client.credentials import Credentials
from balsadb.client.encoding import Command, Kind, encode
from balsadb.client.server_selector import ServerSelector, read_members
from balsadb.client.verdicts import Verdict, judge
from balsadb.errors import AuthenticationError, CommandError, ProtocolError
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.util.address import format_address

ASK_FOR_MEMBERS: Final = encode("CLUSTER", "SLOTS")
"""The query for the cluster's members. Any node answers it locally, and lists the leader first."""

TLS_ALERT: Final = b"\x15\x03"
"""The first bytes of a TLS alert, which a TLS server may send in reply to plaintext."""

_TRY_ELSEWHERE: Final = frozenset((Verdict.NOT_APPLIED, Verdict.OPEN))
_NOT_EXECUTED: Final = frozenset((Verdict.ANSWERED, Verdict.REFUSED, Verdict.NOT_LOGGED_IN))


class ClerkCore:
    """The Clerk's connection and retry state machine. Not thread-safe; the frontends serialize access."""

    def __init__(
        self,
        servers: Sequence[Address],
        options: ClerkOptions,
        random: Random,
        credentials: Credentials | None = None,
        secure: bool = False,
        database: int = 0,
    ) -> None:
        """Create a core. `secure` is True if the connections use TLS."""
        self.options = options
        greetings = [] if credentials is None else [credentials.encoded()]
        self._greetings = greetings + ([encode("SELECT", database)] if database else [])
        """The AUTH and SELECT commands of a new connection. Nothing else is sent until they succeed."""
        # Errors from AUTH or SELECT, by server; cleared when a handshake succeeds.
        self._shut_out: dict[Address, CommandError] = {}
        self.server_selector = ServerSelector(servers, options, random)
        self.call_queue = CallQueue(options, random, self.server_selector)
        self.retries = 0
        """Total number of times that a call was sent again."""
        self.moves = 0
        """Number of times that the core has switched to another connection for new calls."""
        self._links: dict[int, Link] = {}
        self._current: Link | None = None
        self._actions: list[Action] = []
        self._numbers = 0
        self._has_heard = False  # whether any server has ever replied
        self._secure = secure
        self._speak_tls: dict[Address, bool] = {}  # TLS probe results, by server
        self._asked_at = -inf
        self._now = -inf  # the time of the latest event

    # ------------------------------------------------------------------ what callers want

    @property
    def closed(self) -> bool:
        """True after `close()`."""
        return self.call_queue.closed

    def submit(self, command: Command, deadline: float, owner: Any = None, ordered: bool = False) -> Call:
        """Queue a call. Raises `NotApplied` if too many calls or bytes are pending.

        An `ordered` call is not sent before the calls submitted earlier.
        """
        return self.call_queue.submit(command, deadline, owner, ordered)

    def abandon(self, call: Call) -> None:
        """Drop a call whose caller has given up. If it was not sent yet, it won't be."""
        self.call_queue.abandon(call)

    def end_session(self, now: float, owner: Any = None) -> Call | None:
        """Close the session on the servers, if it is idle and a connection is open.

        Returns the SESSION CLOSE call, if any, to wait for before `close()`. An unclosed session expires
        after its TTL.
        """
        if self._current is None or not self._current.is_open:
            return None
        return self.call_queue.end_session(now, owner)

    def finished(self) -> list[Call]:
        """Return the calls that have finished since this method was last called."""
        return self.call_queue.finished()

    def close(self) -> None:
        """Fail all pending calls, and close all connections."""
        self.call_queue.closed = True
        for link in list(self._links.values()):
            self._discard(link, "the Clerk was closed")
        self.call_queue.give_up("the Clerk was closed")

    # ------------------------------------------------------------------ what connections report

    def connected(self, number: int, now: float) -> None:
        """Report that connection `number` is established."""
        self._now = now
        link = self._links.get(number)
        if link is None:
            return
        if self._greetings:
            link.connect_deadline, link.greetings = now + self.options.answer_timeout, len(self._greetings)
            self._actions.append(Send(number, b"".join(self._greetings)))
        else:
            self._opened(link)

    def _opened(self, link: Link) -> None:
        """Mark a connection as ready for calls, now that its handshake is complete."""
        link.is_open = True
        self.server_selector.reached(link.address)
        self._shut_out.clear()
        if link.to_leader and link is not self._current:
            self._use(link)

    def connect_failed(self, number: int, reason: str, now: float, lasting: bool = False) -> None:
        """Report that a connection could not be made; `reason` is a short phrase for error messages.

        `lasting` marks a failure that is unlikely to go away soon, such as a wrong port.
        """
        self._now = now
        link = self._links.pop(number, None)
        if link is None:
            return
        self.server_selector.not_reached(link.address, reason, lasting)
        if link is self._current:
            self._move_on(link.address)
        if not self.server_selector.is_out_of_reach():
            return
        fail_fast = self.options.fail_fast
        if self._shut_out:
            self.call_queue.shut_out(next(iter(self._shut_out.values())))
            self._shut_out.clear()
        elif self._links or fail_fast is False:
            return
        elif fail_fast:
            self.call_queue.give_up()
        elif self._has_heard or not self.server_selector.is_out_of_reach(lasting=True):
            return
        else:
            self.call_queue.give_up(endless=False)
        self.server_selector.reset_attempts()

    def turned_away(self, number: int, text: bytes, now: float) -> None:
        """Report a rejected login, for a frontend that sends AUTH on its own; `text` is the error reply."""
        self._now = now
        words = text.decode(errors="replace")
        link = self._links.get(number)
        if link is not None and judge(text) not in _TRY_ELSEWHERE:
            self._shut_out[link.address] = AuthenticationError(words)
        self.connect_failed(number, words, now)

    def _greeted(self, link: Link, replies: Iterable[object]) -> None:
        """Handle the replies to a new connection's AUTH and SELECT."""
        for reply in replies:
            if isinstance(reply, ErrorReply):
                self._not_let_in(link, reply)
                return
            link.greetings -= 1
        if not link.greetings:
            self._opened(link)

    def _not_let_in(self, link: Link, refusal: ErrorReply) -> None:
        words = refusal.text.decode(errors="replace")
        if judge(refusal.text) not in _TRY_ELSEWHERE:
            # Try the other servers before failing: during a password rotation, some may accept this password.
            chooses = self._greetings[-link.greetings].find(b"SELECT", 0, 16) > 0
            self._shut_out[link.address] = CommandError(words) if chooses else AuthenticationError(words)
        self._actions.append(Close(link.number))
        self.connect_failed(link.number, words, self._now)

    def received(self, number: int, data: bytes, now: float) -> None:
        """Report bytes received on connection `number`."""
        self._now = now
        link = self._links.get(number)
        if link is None:
            return
        if not link.heard and data.startswith(TLS_ALERT):
            self._is_not_understood(link)
            return
        self._heard(link)
        try:
            replies = link.parser.feed(data)
        except ProtocolError as error:
            self._break(link, f"nonsense from the server ({error})")
            return
        if link.is_open:
            self._take(link, replies)
        else:
            self._greeted(link, replies)

    def awaits(self, number: int) -> bool:
        """Tell whether a reply is outstanding on a connection."""
        link = self._links.get(number)
        return link is not None and bool(link.sent)

    def expects(self, number: int) -> Call | Before | None:
        """Return the call that the next reply belongs to; None if it answers the core's CLUSTER SLOTS."""
        return self._links[number].sent[0]

    def answered(self, number: int, reply: Any, now: float) -> None:
        """Report a connection's next reply, for a frontend that parses the replies itself."""
        self._now = now
        link = self._links[number]
        self._heard(link)
        self._take(link, [reply])

    def _heard(self, link: Link) -> None:
        link.heard_at = self._now
        if not link.heard:
            link.heard = self._has_heard = True
            self.server_selector.heard(link.address)

    def _take(self, link: Link, replies: Iterable[Any]) -> None:
        """Match replies to the calls sent on a connection, and complete or requeue those calls."""
        call_queue, sent = self.call_queue, link.sent
        again: list[Call] = []
        failed = answered = False
        for reply in replies:
            if not sent:
                self._break(link, "an answer to no question")
                break
            what = sent.popleft()
            if what is None:
                self._learn_members(link, reply)
            elif isinstance(what, Before):
                if not call_queue.take_before(what.call, reply):
                    self._break(link, "an answer that a transaction never gets")
                    break
            elif what.done:
                pass
            elif type(reply) is ErrorReply:
                verdict = call_queue.refused(what, reply.text)
                if verdict in _TRY_ELSEWHERE:
                    failed = True
                else:
                    answered = True
                again.append(what)
                if what.command.led and verdict in _NOT_EXECUTED and not reply.text.startswith(b"EXECABORT"):
                    # The transaction failed with an error other than EXECABORT, so the connection may still
                    # be inside MULTI. Drop the connection.
                    self._break(link, f"a transaction was answered {what.reason}")
                    break
            else:
                answered = True
                call_queue.succeed(what, reply)
        call_queue.requeue(again)
        if answered:
            self.server_selector.succeeded()
        if failed and link is self._current:
            self._move_on(link.address)
        if not sent and link is not self._current:
            self._forget(link)

    def lost(self, number: int, reason: str, now: float) -> None:
        """Report that an established connection has closed."""
        self._now = now
        link = self._links.get(number)
        if link is None:
            return
        if link.heard or self._secure or (link.is_open and not link.sent):
            self._ended(link, reason)
        elif (speaks_tls := self._speak_tls.get(link.address)) is None:
            link.lost, link.is_open, link.connect_deadline = reason, False, now + self.options.connect_timeout
            self._actions.append(Probe(number, link.address))
        else:
            link.lost = reason
            self.probed(number, speaks_tls, now)

    def left(self, number: int, reason: str, now: float) -> None:
        """Report that the frontend closed a connection itself, which does not count as a server failure."""
        self._now = now
        if (link := self._links.get(number)) is not None:
            self._discard(link, reason, closed=True)

    def probed(self, number: int, speaks_tls: bool, now: float) -> None:
        """Report the result of a `Probe`: whether the server of a lost connection requires TLS."""
        self._now = now
        link = self._links.get(number)
        if link is None:
            return
        self._speak_tls[link.address] = speaks_tls
        if speaks_tls:
            self._is_not_understood(link)
        else:
            self._ended(link, link.lost)

    def _ended(self, link: Link, reason: str) -> None:
        if link.is_open or link.sent:
            self._break(link, reason, closed=True)
        else:
            self.connect_failed(link.number, reason, self._now)  # the connection closed during the handshake

    def _is_not_understood(self, link: Link) -> None:
        """Requeue the calls sent in plaintext to a TLS server, which can't have run any of them."""
        sent = [call for call in link.sent if isinstance(call, Call)]
        link.sent.clear()
        self.call_queue.requeue(sent)
        if not link.lost:
            self._actions.append(Close(link.number))
        self.connect_failed(link.number, SPEAKS_TLS, self._now, lasting=True)

    # ------------------------------------------------------------------ time

    def wake_at(self) -> float | None:
        """Return the latest time at which `tick` must be called; None for never."""
        when = self.call_queue.wake_at()
        if self._current is None and not self.call_queue.is_empty:
            when = min(when, self.server_selector.paused_until)
        for link in self._links.values():
            if not link.is_open:
                when = min(when, link.connect_deadline)
            elif link.sent:
                when = min(when, link.heard_at + self._silence(link))
        return None if when == inf else when

    def _silence(self, link: Link) -> float:
        """Return how long a connection may stay silent, which is longer during a blocking command."""
        next = link.sent[0]
        return self.options.answer_timeout + (next.command.seconds if isinstance(next, Call) else 0)

    def tick(self, now: float) -> None:
        """Time out connections and calls, and keep the session alive."""
        self._now = now
        for link in list(self._links.values()):
            if not link.is_open:
                if now >= link.connect_deadline and link.lost:
                    self._ended(link, link.lost)
                elif now >= link.connect_deadline:
                    self._actions.append(Close(link.number))
                    self.connect_failed(
                        link.number, f"no answer within {self.options.connect_timeout:g} s", now
                    )
            elif link.sent and now >= link.heard_at + self._silence(link):
                self._break(link, f"no answer within {self._silence(link):g} s")
        self.call_queue.tick(now, self._in_flight)

    def _in_flight(self) -> list[tuple[Call, str]]:
        """Return the calls that were sent, each with its server."""
        # A timed-out call stays in `Link.sent`, so that its late reply is not matched to the next call.
        return [
            (call, format_address(*link.address))
            for link in self._links.values()
            for call in link.sent
            if isinstance(call, Call)
        ]

    # ------------------------------------------------------------------ what to do

    def actions(self, now: float) -> list[Action]:
        """Return the actions that the frontend must perform now, in order."""
        self._now = now
        if not self.call_queue.is_empty:
            self._send_waiting(now)
        if not self._actions:
            return []
        actions, self._actions = self._actions, []
        return actions

    def _send_waiting(self, now: float) -> None:
        link = self._current
        if link is None:
            if now < self.server_selector.paused_until:
                return
            link = self._current = self._link_to(self.server_selector.candidate)
        if not link.is_open:
            return
        parts: list[bytes] = []
        if not link.sent:
            link.heard_at = now
        calls = self.call_queue.take(now)
        options = self.options
        wants_members = options.prefer_leader or options.discover
        if calls and wants_members and now >= self._asked_at + options.leader_interval:
            self._asked_at = now
            parts.append(ASK_FOR_MEMBERS)
            link.sent.append(None)
        for call in calls:
            if call.kind is Kind.ONCE:
                assert call.session is not None
                parts.append(call.session.encode(call.command, call.sequence))
            else:
                parts.append(call.command.encoded())
            if call.first_sent:
                self.retries += 1
            else:
                call.first_sent = now
            call.early = b""
            if call.command.led:
                link.sent.extend([Before(call)] * call.command.led)
            link.sent.append(call)
        if parts:
            self._actions.append(Send(link.number, b"".join(parts)))

    def _link_to(self, address: Address, to_leader: bool = False) -> Link:
        """Return the one connection to a server, starting to connect if there is none."""
        for link in self._links.values():
            if link.address == address:
                return link
        self._numbers += 1
        link = Link(self._numbers, address, self._now + self.options.connect_timeout, to_leader)
        self._links[link.number] = link
        self._actions.append(Connect(link.number, address))
        return link

    # ------------------------------------------------------------------ which server

    def _break(self, link: Link, reason: str, closed: bool = False) -> None:
        """Drop an unusable connection. The calls in flight on it have an unknown outcome."""
        was_current = link is self._current
        self._discard(link, f"{format_address(*link.address)}: {reason}", closed)
        if was_current:
            # If a working connection was closed remotely, try the same server again: a proxy or firewall may
            # have cut it. A dead server will refuse the new connection.
            self._move_on(link.address, again=closed and link.heard)

    def _discard(self, link: Link, reason: str, closed: bool = False) -> None:
        sent = [call for call in link.sent if isinstance(call, Call)]
        link.sent.clear()
        self.call_queue.unanswered(sent, reason)
        self._forget(link, closed)

    def _move_on(self, address: Address, again: bool = False) -> None:
        """Fail over from the current connection to the next server, or to the same one if `again`."""
        self._retire_current()
        self.moves += 1
        self._asked_at = -inf
        self.server_selector.failed(address, self._now, again)
        for link in self._links.values():
            if link.to_leader:
                # A connection to the leader is already being opened, so use the leader next.
                self.server_selector.candidate = link.address

    def _use(self, link: Link) -> None:
        self._retire_current()
        self._current = link
        self.moves += 1
        self.server_selector.candidate = link.address

    def _retire_current(self) -> None:
        """Stop sending on the current connection, which stays open until its pending replies arrive."""
        link, self._current = self._current, None
        if link is not None and link.number in self._links and not link.sent:
            self._forget(link)

    def _forget(self, link: Link, closed: bool = False) -> None:
        if self._links.pop(link.number, None) is not None and not closed:
            self._actions.append(Close(link.number))
        if link is self._current:
            self._current = None

    def _learn_members(self, link: Link, reply: object) -> None:
        """Update the member list from a CLUSTER SLOTS reply, and switch to the leader if needed."""
        members = read_members(reply)
        if self.options.discover:
            self.server_selector.learn(members)
        if not self.options.prefer_leader or not members or link is not self._current:
            return
        leader = members[0]
        if leader == link.address or leader not in self.server_selector.servers:
            return
        preferred = self._link_to(leader, to_leader=True)
        if preferred.is_open:
            self._use(preferred)
