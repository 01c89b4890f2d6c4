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

**Silence.** The handshake asks the server for heartbeats, which it sends while this client waits for
anything. So a long command or a long wait is never mistaken for a vanished server.

**Order.** After a server with heartbeats has refused a command, it refuses all later ones of that connection.
The core sends nothing more until that connection has drained, and then resends in the order of submission.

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
    Listener,
    Probe,
    Random,
    Send,
)
from balsadb.client.call_queue import CallQueue
from balsadb.client.credentials import Credentials
from balsadb.client.encoding import Command, Kind, encode
from balsadb.client.link import Link
from balsadb.client.server_selector import ServerSelector
from balsadb.client.topology import Topology
from balsadb.client.verdicts import Verdict, judge
from balsadb.errors import AuthenticationError, CommandError, ProtocolError
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.resp.frames import decode_frame
from balsadb.util.address import format_address

ASK_FOR_MEMBERS: Final = encode("CLUSTER", "SLOTS")
"""The query for the cluster's members. Any node answers it locally, and lists the leader first."""

ASK_FOR_HEARTBEATS: Final = encode("HEARTBEAT")
"""Its reply is the text of the error replies that are heartbeats. An older server replies with an error."""

CUT_OFF: Final = b"cut off"
"""A part of the error replies of a node that has lost contact with the majority."""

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
        topology: Topology | None = None,
        single: bool = False,
        raw: bool = False,
    ) -> None:
        """Create a core. `secure` is True if the connections use TLS. Cores may share a `topology`.

        With `single` the core moves to the leader only between calls, without opening a second connection.
        With `raw` a call's reply is its bytes as received.
        """
        self.options = options
        self.topology = topology or Topology()
        self.listening = False
        """Set while the client awaits pushes. The core then stays connected, and expects heartbeats."""
        self.listener: Listener | None = None
        """Sees each reply first, and takes the pushes."""
        self.pinned = False
        """Set while moving to the leader would lose something, such as a WATCH."""
        self.extension = 0.0
        """If set, no call times out until this many seconds after a heartbeat: a node is working on it."""
        self.was_shut_out = False
        """True if the servers rejected the handshake, and none has accepted it since."""
        greetings = [] if credentials is None else [credentials.encoded()]
        self._greetings = greetings + ([encode("SELECT", database)] if database else [])
        """The commands that give a new connection its state. No call is sent until they succeed."""
        # Errors from the handshake, by server; cleared when a handshake succeeds.
        self._shut_out: dict[Address, CommandError] = {}
        self.server_selector = ServerSelector(servers, options, random, self.topology)
        self.call_queue = CallQueue(options, random, self.server_selector)
        self.retries = 0
        """Total number of times that a call was sent again."""
        self.moves = 0
        """Number of times that the core has switched to another connection for new calls."""
        self._links: dict[int, Link] = {}
        self._current: Link | None = None
        self._draining: Link | None = None
        """A connection whose calls in flight must end before any other call is sent."""
        self._answering: Link | None = None  # the connection that last delivered replies
        self._members: list[Address] = []  # the value of `topology.members` that was last acted on
        self._leader: Address | None = None  # the leader that a `single` core last moved to
        self._single = single
        self._raw = raw
        self._actions: list[Action] = []
        self._numbers = 0
        self._has_heard = False  # whether any server has ever replied
        self._secure = secure
        self._speak_tls: dict[Address, bool] = {}  # TLS probe results, by server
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

    def set_handshake(self, commands: list[bytes]) -> None:
        """Replace the commands that give a new connection its state, AUTH first if there is one.

        Call this when a command that changed the state has finished, and no other call is in flight.
        """
        logs_in = _logins(commands) != _logins(self._greetings)
        self._greetings = commands
        for link in list(self._links.values()):
            # A connection that had not logged in was refused heartbeats.
            if link is not self._answering or (logs_in and not link.heartbeat and not self.pinned):
                self._discard(link, "the connection's state has changed")

    @property
    def server(self) -> Address | None:
        """The server of the open connection that takes new calls; None if there is none."""
        link = self._current
        return link.address if link is not None and link.is_open else None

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
        logins = _logins(self._greetings)
        greetings = logins + ([] if self.options.heartbeat_timeout is None else [ASK_FOR_HEARTBEATS])
        if self.listening and self.options.discover:
            greetings.append(ASK_FOR_MEMBERS)  # a subscribed connection may not ask later
        greetings += self._greetings[len(logins) :]
        if greetings:
            link.greetings.extend(greetings)
            link.heard_at = now
            self._actions.append(Send(number, b"".join(greetings)))
        else:
            self._opened(link)

    def _opened(self, link: Link) -> None:
        """Mark a connection as ready for calls, now that its handshake is complete."""
        link.is_open, self.was_shut_out = True, False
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
            self.was_shut_out = True
            if self.listener is not None:
                self.listener.shut_out()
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

    def _greeted(self, link: Link, reply: Any) -> bool:
        """Handle the reply to a handshake command. Return False if the server did not let the client in."""
        greeting = link.greetings.popleft()
        is_optional = greeting in (ASK_FOR_HEARTBEATS, ASK_FOR_MEMBERS)
        if isinstance(reply, ErrorReply):
            if not is_optional or judge(reply.text) in _TRY_ELSEWHERE:
                self._not_let_in(link, greeting, reply)
                return False
        elif greeting == ASK_FOR_MEMBERS:
            self.topology.learn(self._decoded(reply))
        elif is_optional and isinstance(text := self._decoded(reply), bytes):
            link.heartbeat = text
        if not link.greetings:
            self._opened(link)
        return True

    def _not_let_in(self, link: Link, greeting: bytes, refusal: ErrorReply) -> None:
        words = refusal.text.decode(errors="replace")
        if judge(refusal.text) not in _TRY_ELSEWHERE:
            # Try the other servers before failing: during a password rotation, some may accept this password.
            self._shut_out[link.address] = (AuthenticationError if _logins([greeting]) else CommandError)(
                words
            )
        self._actions.append(Close(link.number))
        self.connect_failed(link.number, words, self._now)

    def _decoded(self, reply: Any) -> Any:
        """Decode a reply that the core itself reads."""
        try:
            return decode_frame(reply) if self._raw else reply
        except ProtocolError:
            return None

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
            replies = link.parse(data)
        except ProtocolError as error:
            self._ended(link, f"nonsense from the server ({error})", closed=False)
            return
        self._take(link, replies)

    def awaits(self, number: int) -> bool:
        """Tell whether a reply is outstanding on a connection."""
        link = self._links.get(number)
        return link is not None and bool(link.sent or link.greetings)

    def expects(self, number: int) -> Call | Before | None:
        """Return the call that the next reply belongs to; None if it answers a command of the core's own."""
        sent = self._links[number].sent
        return sent[0] if sent else None

    def is_heartbeat(self, number: int, text: bytes) -> bool:
        """Tell whether an error reply on a connection is a heartbeat."""
        link = self._links.get(number)
        return link is not None and bool(link.heartbeat) and text == link.heartbeat

    def heard(self, number: int, now: float) -> None:
        """Report that a connection delivered data which the frontend handles itself."""
        self._now = now
        if (link := self._links.get(number)) is not None:
            self._heard(link)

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
        call_queue, sent, listener = self.call_queue, link.sent, self.listener
        again: list[Call] = []
        failed = answered = False
        for reply in replies:
            is_error = type(reply) is ErrorReply
            if is_error and link.heartbeat and reply.text == link.heartbeat:
                answered |= link.is_open and not sent
                if self._beat(link):
                    continue
                break
            if listener is not None and not is_error and listener.take_push(reply):
                continue
            if link.greetings:
                if self._greeted(link, reply):
                    continue
                return
            if not sent:
                self._break(link, "an answer to no question")
                break
            self._answering = link
            what = sent.popleft()
            if isinstance(what, Before) and is_error and not what.call.command.lead:
                while isinstance(what, Before):  # a refused SUBSCRIBE gets one error, and no confirmations
                    what = sent.popleft()
            if what is None:
                self.topology.learn(self._decoded(reply))
                if link is self._current:
                    self._follow_topology()
            elif isinstance(what, Before):
                if not call_queue.take_before(what.call, reply):
                    self._break(link, "an answer that a transaction never gets")
                    break
            elif what.done:
                pass
            elif (again or link.has_refused) and link.heartbeat and what.ordered and what.kind is Kind.READ:
                again.append(what)  # this read must see the earlier call that is still to be retried
            elif is_error:
                verdict = call_queue.refused(what, reply.text)
                if verdict in _TRY_ELSEWHERE:
                    failed = True
                    if link.heartbeat and CUT_OFF in reply.text:
                        # The server may not receive anything, so its idle connections would only be silent.
                        self.topology.fell_silent(link.address, self._now)
                else:
                    answered = True
                if not what.done:
                    again.append(what)
                if (
                    what.command.is_transaction
                    and verdict in _NOT_EXECUTED
                    and not reply.text.startswith(b"EXECABORT")
                ):
                    # The transaction failed with an error other than EXECABORT, so the connection may still
                    # be inside MULTI. Drop the connection.
                    self._break(link, f"a transaction was answered {what.reason}")
                    break
            else:
                answered = True
                call_queue.succeed(what, reply if what.then is None else self._decoded(reply))
        if again:
            link.has_refused = True
            call_queue.requeue(again)
            if link.heartbeat and sent:
                self._draining = link
        if answered:
            self.server_selector.succeeded()
        if failed and link is self._current:
            self._move_on(link.address)
        if not sent and link.is_open:
            link.has_refused = False
            if link is self._draining:
                self._draining = None
            if link is not self._current:
                self._forget(link)

    def _beat(self, link: Link) -> bool:
        """Handle a heartbeat. Return False if the connection was dropped."""
        calls = link.calls()
        if calls and all(call.done for call in calls):
            # Every caller has given up, and new calls would queue behind whatever holds the server up.
            self._break(link, "no answer in time")
            return False
        if self.extension:
            self.call_queue.postpone(calls, self._now + self.extension)
        return True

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

    def _ended(self, link: Link, reason: str, closed: bool = True) -> None:
        if link.is_open or link.sent:
            self._break(link, reason, closed)
            return
        if not closed:
            self._actions.append(Close(link.number))
        self.connect_failed(link.number, reason, self._now)

    def _is_not_understood(self, link: Link) -> None:
        """Requeue the calls sent in plaintext to a TLS server, which can't have run any of them."""
        sent = link.calls()
        link.sent.clear()
        self.call_queue.requeue(sent)
        if not link.lost:
            self._actions.append(Close(link.number))
        self.connect_failed(link.number, SPEAKS_TLS, self._now, lasting=True)

    # ------------------------------------------------------------------ time

    def wake_at(self) -> float | None:
        """Return the latest time at which `tick` must be called; None for never."""
        when = self.call_queue.wake_at()
        if self._current is None and self._draining is None and self._needs_link:
            when = min(when, self.server_selector.paused_until)
        for link in self._links.values():
            when = min(when, self._check_at(link))
        return None if when == inf else when

    @property
    def _needs_link(self) -> bool:
        return not self.call_queue.is_empty or (self.listening and not self.closed)

    def _check_at(self, link: Link) -> float:
        """Return when a connection may time out."""
        if link.lost or not (link.is_open or link.greetings):
            return link.connect_deadline
        limit = self._silence(link)
        return link.check_at(limit) if link.heartbeat or link.greetings else link.heard_at + limit

    @property
    def handshake_timeout(self) -> float:
        """How long a new connection may stay silent. It is short if there is another server to try."""
        is_last = self.options.fail_fast or len(self.server_selector.servers) == 1
        return self.options.answer_timeout if is_last else self.server_selector.patience()

    def _silence(self, link: Link) -> float:
        """Return how long an established connection may stay silent."""
        options, selector = self.options, self.server_selector
        if link.greetings:
            return self.handshake_timeout
        if not link.sent:
            if not (self.listening and link.heartbeat):
                return inf
            # A listener reads old heartbeats late. If another connection has met silence, a short one
            # confirms it.
            is_suspect = self.topology.silent_at(link.address, self._now) > -inf
            return selector.patience() / (2 if is_suspect else 1)
        if link.heartbeat:
            return max(options.answer_timeout, selector.patience()) if link.has_plain else selector.patience()
        first = link.sent[0]
        call = first.call if isinstance(first, Before) else first
        return options.answer_timeout + (0 if call is None else call.command.seconds)

    def tick(self, now: float) -> None:
        """Time out connections and calls, and keep the session alive."""
        self._now = now
        for link in list(self._links.values()):
            if now < self._check_at(link):
                continue
            if link.lost:
                self._ended(link, link.lost)
                continue
            seconds = self._silence(link) if link.is_open or link.greetings else self.options.connect_timeout
            if not (link.heartbeat or link.greetings) or link.is_silent(seconds, now):
                self.server_selector.fell_silent(link.address, now)
                self._ended(link, f"no answer within {seconds:g} s", closed=False)
        self.call_queue.tick(now, self._in_flight)

    def _in_flight(self) -> list[tuple[Call, str]]:
        """Return the calls that were sent, each with its server."""
        # A timed-out call stays in `Link.sent`, so that its late reply is not matched to the next call.
        return [
            (call, format_address(*link.address)) for link in self._links.values() for call in link.calls()
        ]

    # ------------------------------------------------------------------ what to do

    def actions(self, now: float) -> list[Action]:
        """Return the actions that the frontend must perform now, in order."""
        self._now = now
        if self._draining is None and self._needs_link:
            self._send_waiting(now)
        if not self._actions:
            return []
        actions, self._actions = self._actions, []
        return actions

    def _send_waiting(self, now: float) -> None:
        if self.topology.members is not self._members:
            self._follow_topology()
        link = self._current
        if link is not None and link.is_open and not link.sent:
            self._reconsider(link)
            link = self._current
        if link is None:
            if now < self.server_selector.paused_until or self._draining is not None:
                return
            link = self._current = self._link_to(self.server_selector.choose(now))
        if not link.is_open or self.call_queue.is_empty:
            return
        parts: list[bytes] = []
        if not link.sent:
            link.has_plain = False
            if not (self.listening and link.heartbeat):
                link.heard_at = now
        calls = self.call_queue.take(now)
        options = self.options
        wants_members = (options.prefer_leader or options.discover) and not self.listening
        if calls and wants_members and now >= self.topology.asked_at + options.leader_interval:
            self.topology.asked_at = now
            parts.append(ASK_FOR_MEMBERS)
            link.sent.append(None)
        for call in calls:
            if call.kind is Kind.ONCE:
                assert call.session is not None
                parts.append(call.session.encode(call.command, call.sequence))
            else:
                parts.append(call.command.encoded())
                link.has_plain |= call.kind is Kind.PLAIN
            if call.first_sent:
                self.retries += 1
            else:
                call.first_sent = now
            call.early = call.refusal = b""
            if call.command.led:
                call.before = []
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
        link = Link(self._numbers, address, self._now + self.options.connect_timeout, to_leader, self._raw)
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
            # A server that is cut off from its peers closes its listeners, so those never return to it.
            self._move_on(link.address, again=closed and link is self._answering and not self.listening)

    def _discard(self, link: Link, reason: str, closed: bool = False) -> None:
        sent = link.calls()
        link.sent.clear()
        self.call_queue.unanswered(sent, reason)
        self._forget(link, closed)

    def _move_on(self, address: Address, again: bool = False) -> None:
        """Fail over from the current connection to the next server, or to the same one if `again`."""
        self._retire_current()
        self.moves += 1
        self.topology.asked_at = -inf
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
        if link is None or link.number not in self._links:
            return
        if not link.sent:
            self._forget(link)
        elif link.heartbeat:
            self._draining = link

    def _forget(self, link: Link, closed: bool = False) -> None:
        if self._links.pop(link.number, None) is not None:
            if not closed:
                self._actions.append(Close(link.number))
            if self.listener is not None and link.is_open:
                self.listener.disconnected()
        if link is self._current:
            self._current = None
        if link is self._draining:
            self._draining = None

    def _follow_topology(self) -> None:
        """Take over the latest member list, and start connecting to a new leader in the background."""
        members = self._members = self.topology.members
        if not members:
            return
        if self.options.discover:
            self.server_selector.learn(members)
        leader, link = self._preferred(), self._current
        if leader is None:
            return
        if link is None:
            if not self.moves and self._is_proven(leader):
                self.server_selector.candidate = self._leader = leader
        elif leader != link.address and not self._single:
            preferred = self._link_to(leader, to_leader=True)
            if preferred.is_open:
                self._use(preferred)

    def _preferred(self) -> Address | None:
        """Return the leader, if this core may move to it."""
        if not self._members or not self.options.prefer_leader or self.pinned or self.listening:
            return None
        leader = self._members[0]
        is_usable = (
            leader in self.server_selector.servers and self.topology.silent_at(leader, self._now) == -inf
        )
        return leader if is_usable else None

    def _is_proven(self, address: Address) -> bool:
        """Tell whether a server can be tried first. A reported address may be out of this client's reach."""
        return address in self.server_selector.given or address in self.topology.reachable

    def _reconsider(self, link: Link) -> None:
        """Leave an idle connection if another one has found its server silent, or to move to the leader."""
        if self.topology.silent and self.topology.silent_at(link.address, self._now) > link.heard_at:
            self._break(link, "it has not answered another connection")
        elif self._single and self._members and self._members[0] != self._leader:
            leader = self._preferred()
            if leader is not None and self._is_proven(leader):
                self._leader = leader
                if leader != link.address:
                    self._retire_current()
                    self.moves += 1
                    self.server_selector.candidate = leader


def _logins(commands: list[bytes]) -> list[bytes]:
    """Return the AUTH at the start of a handshake, as a list of one or none."""
    return [one for one in commands[:1] if one.startswith(b"\r\n$4\r\nAUTH\r\n", 2)]
