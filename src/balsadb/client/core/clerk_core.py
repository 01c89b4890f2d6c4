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

**Who speaks** (rule S11). The handshake asks the server to tag its own errors. Only those can make the core
retry or give up anything; every other error is a command's reply.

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

from balsadb.client.config.credentials import Credentials
from balsadb.client.core.call import (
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
from balsadb.client.core.lane_queue import LaneQueue
from balsadb.client.core.link import Link
from balsadb.client.core.route import WRONG_CLUSTER, WRONG_SHARD, Route
from balsadb.client.core.server_selector import ServerSelector
from balsadb.client.core.topology import DOWN_SECONDS, Topology
from balsadb.client.core.waiting import INTERRUPT, NULLS
from balsadb.client.protocol.encoding import Command, Kind, encode
from balsadb.client.protocol.error_classes import ErrorClass, judge
from balsadb.client.protocol.handshake import (
    ASK_FOR_HEARTBEATS,
    ASK_FOR_MEMBERS,
    ASK_FOR_TAG,
    Handshake,
    is_login,
    read_hello,
)
from balsadb.errors import AuthenticationError, CommandError, ProtocolError
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.resp.frames import decode_frame
from balsadb.util.address import format_address

LANE_SHIFT: Final = 40
"""A connection's number, shifted right by this, is the index of its lane."""

CUT_OFF: Final = b"cut off"
"""A part of the error replies of a node that has lost contact with the majority."""

FORMING_ATTEMPTS: Final = 20
"""How often SESSION OPEN is repeated, each time behind a query for the cluster id."""

TLS_ALERT: Final = b"\x15\x03"
"""The first bytes of a TLS alert, which a TLS server may send in reply to plaintext."""

GOODBYE: Final = b"BYE "
"""Begins the tagged error with which a node closes a connection. It answers no command."""


_TRY_ELSEWHERE: Final = frozenset((ErrorClass.NOT_APPLIED, ErrorClass.OPEN))
_NOT_EXECUTED: Final = frozenset((ErrorClass.ANSWERED, ErrorClass.REFUSED, ErrorClass.NOT_LOGGED_IN))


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
        """If set, no call times out until this many seconds after a heartbeat for a call in flight.

        A refusal takes that time back, since the node has not worked on the call.
        """
        self.has_breaker = False
        """If set, calls fail at once while the shard is known to be down."""
        self.was_shut_out = False
        """True if the servers rejected the handshake, and none has accepted it since."""
        logins = [] if credentials is None else [credentials.encoded()]
        self._handshake = Handshake(logins, [encode("SELECT", database)] if database else [], None, database)
        """The commands that give a new connection its state. No call is sent until they succeed."""
        self._asks = [] if options.heartbeat_timeout is None else [ASK_FOR_TAG, ASK_FOR_HEARTBEATS]
        """The commands of the handshake that may fail."""
        self._closed_by: Address | None = None  # the server that has just closed a listener's connection
        self._is_stirred = False  # whether the caller has asked for anything since the last `actions`
        self._paused_at = inf  # since when the frontend reads no replies
        # Errors from the handshake, by server; cleared when a handshake succeeds.
        self._shut_out: dict[Address, CommandError] = {}
        self.server_selector = ServerSelector(servers, options, random, self.topology)
        self.call_queue = LaneQueue(options, random, self.server_selector)
        self.route = Route(servers, database, self.server_selector, self.call_queue)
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

    def submit(
        self, command: Command, deadline: float, owner: Any = None, ordered: bool = False, once: bool = False
    ) -> Call:
        """Queue a call; see `CallQueue.submit`."""
        self._is_stirred = True
        return self.call_queue.submit(command, deadline, owner, ordered, once)

    def end_wait(self, call: Call, deadline: float) -> None:
        """Make a blocking call finish as if its timeout had passed. It is not retried after `deadline`."""
        if (wait := call.wait) is not None:
            wait.end()
            self.call_queue.shorten(call, deadline)
            self._is_stirred = True

    def pause(self, now: float) -> None:
        """Report that the frontend has stopped reading replies. Nothing times out until `resume`."""
        self._paused_at, self.call_queue.busy_until = min(self._paused_at, now), inf

    def resume(self, now: float) -> None:
        """Report that the frontend reads replies again."""
        seconds, self._paused_at, self.call_queue.busy_until = now - self._paused_at, inf, -inf
        for call in self.pending():
            call.deadline += seconds
            if call.wait is not None:
                call.wait.sent_at += seconds
        for link in self._links.values():
            link.heard_at, link.connect_deadline = now, link.connect_deadline + seconds

    def abandon(self, call: Call) -> None:
        """Drop a call whose caller has given up. If it was not sent yet, it won't be."""
        self.call_queue.abandon(call)

    def set_handshake(self, handshake: Handshake) -> None:
        """Replace the commands that give a new connection its state.

        Call this when a command that changed the state has finished, and no other call is in flight.
        """
        has_logged_in, self._handshake = handshake.logins != self._handshake.logins, handshake
        self._is_stirred = bool(self._links) or self.listening or self._is_stirred
        self._members = [] if self.route.select(handshake, self.topology) else self._members
        for link in list(self._links.values()):
            if link is not self._answering or (has_logged_in and link.sent):
                self._discard(link, "the connection's state has changed")
            elif has_logged_in and (link.tag or link.is_anonymous):
                link.is_open, link.is_anonymous = bool(link.tag), False
                self._greet(link, self._asks)

    def disconnect(self, reason: str) -> None:
        """Close all connections. The next call opens another."""
        self._is_stirred = True
        for link in list(self._links.values()):
            self._discard(link, reason)

    @property
    def has_work(self) -> bool:
        """Tell whether `actions` or `wake_at` may give something new, after a call of another method."""
        return self._is_stirred

    @property
    def is_busy(self) -> bool:
        """Tell whether a call is pending, or a connection awaits the reply to one that was given up."""
        return bool(self.call_queue.count or self._in_flight())

    def pending(self) -> list[Call]:
        """Return the calls in flight, oldest first, and then those that wait to be sent."""
        return [call for call, _ in self._in_flight()] + self.call_queue.queued()

    @property
    def arriving_bytes(self) -> int:
        """A lower bound on the size of the raw reply that has arrived in part."""
        return 0 if self._current is None else self._current.arriving_bytes

    @property
    def server(self) -> Address | None:
        """The server of the open connection that takes new calls; None if there is none."""
        link = self._current
        return link.address if link is not None and link.is_open else None

    @property
    def user(self) -> object:
        """What tells that connection's user from a deleted one of the same name; None if it is not known."""
        link = self._current
        return link.user if link is not None and link.is_open and not link.greetings else None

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
        self.disconnect("the Clerk was closed")
        self.call_queue.give_up("the Clerk was closed")

    # ------------------------------------------------------------------ what connections report

    def connected(self, number: int, now: float) -> None:
        """Report that connection `number` is established."""
        self._now = now
        link = self._links.get(number)
        if link is None:
            return
        handshake = self._handshake
        link.has_more_greetings = bool(handshake.for_older)
        self._greet(link, handshake.logins + self._asks + ([] if handshake.for_older else handshake.state))

    def _greet(self, link: Link, greetings: list[bytes]) -> None:
        """Send commands of the handshake. Without any, go on to its next part, or open the connection."""
        if not greetings and link.has_more_greetings:
            link.has_more_greetings = False
            greetings = ([] if link.tag else self._handshake.for_older) + self._handshake.state
        if greetings:
            link.greetings.extend(greetings)
            link.heard_at = self._now
            self._actions.append(Send(link.number, b"".join(greetings)))
        else:
            self._opened(link)

    def _opened(self, link: Link) -> None:
        """Mark a connection as ready for calls, now that its handshake is complete."""
        link.is_open, self.was_shut_out = True, False
        self.server_selector.reached(link.address)
        self._shut_out.clear()
        if link.to_leader and link is not self._current:
            if self._current is not None and (self.pinned or self.listening):
                link.is_open = False
                self._forget(link)
            else:
                self._use(link)
        closed_by, self._closed_by = self._closed_by, None
        if link.address == closed_by and self.listener is not None:
            self.listener.closed_by_node(False)

    def connect_failed(self, number: int, reason: str, now: float, lasting: bool = False) -> None:
        """Report that a connection could not be made; `reason` is a short phrase for error messages.

        `lasting` marks a failure that is unlikely to go away soon, such as a wrong port.
        """
        self._now = now
        link = self._links.pop(number, None)
        if link is None:
            return
        link.is_gone = True
        if not link.heard:
            self._closed_by = None  # its server may be down
        self.server_selector.not_reached(link.address, reason, lasting, now)
        if link is self._current:
            self._move_on(link.address)
        if not self.server_selector.is_out_of_reach():
            return
        fail_fast = self.options.fail_fast
        # A few servers that reject the login may be of another cluster.
        if self._shut_out and (fail_fast or not self.topology.is_minority(frozenset(self._shut_out))):
            self.call_queue.shut_out(next(iter(self._shut_out.values())))
            self._shut_out.clear()
            self.was_shut_out = True
            if self.listener is not None:
                self.listener.shut_out()
        elif self._links or fail_fast is False:
            return
        elif fail_fast:
            self.call_queue.give_up()
        elif (
            self._has_heard or self.topology.members or not self.server_selector.is_out_of_reach(lasting=True)
        ):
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

    def _greeted(self, link: Link, reply: Any) -> None:
        """Handle the reply to a handshake command."""
        greeting = link.greetings.popleft()
        if isinstance(reply, ErrorReply):
            error_class = judge(reply.text)  # no command of a handshake runs a script
            if greeting not in self._asks or error_class in _TRY_ELSEWHERE:
                self._not_let_in(link, greeting, reply)
                return
            link.is_anonymous = error_class is ErrorClass.NOT_LOGGED_IN
            if link.is_anonymous and self.route.doubt_lock(link.address, self.topology):
                self._not_let_in(link, greeting, ErrorReply(b"ELSEWHERE it demands a password"))
        elif greeting == ASK_FOR_TAG:
            hello = read_hello(self._decoded(reply))
            tag = hello[0]
            link.user = hello[2]
            link.tag = tag + b" " if isinstance(tag, bytes) else b""
            # A subscribed connection can't ask for the members later.
            shard = self.route.take_greeting(link.address, hello, self.topology, self.listening, self._now)
            if shard is None or (not self._change_shard() and shard is not self.topology):
                self._not_let_in(link, greeting, WRONG_CLUSTER if shard is None else WRONG_SHARD)
            else:
                link.history = shard.history
                shard.locked = shard.locked if self._handshake.logins else frozenset()
        elif greeting == ASK_FOR_HEARTBEATS:
            text = self._decoded(reply)
            link.heartbeat = text if isinstance(text, bytes) else b""
        elif self.listener is not None:
            self.listener.restored(reply)
        if not (link.greetings or link.is_gone):
            self._greet(link, [])

    def _not_let_in(self, link: Link, greeting: bytes, refusal: ErrorReply) -> None:
        words = refusal.text.decode(errors="replace")
        if judge(refusal.text) not in _TRY_ELSEWHERE:
            # Try the other servers before failing: during a password rotation, some may accept this password.
            error_type = AuthenticationError if is_login(greeting) else CommandError
            self._shut_out[link.address] = error_type(words)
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

    def _heard(self, link: Link) -> None:
        link.heard_at = self._now
        if not link.heard:
            link.heard = self._has_heard = True
            self.server_selector.heard(link.address)

    def _take(self, link: Link, replies: Iterable[Any]) -> None:
        """Match replies to the calls sent on a connection, and complete or requeue those calls."""
        sent, listener = link.sent, self.listener
        again: list[Call] = []
        for reply in replies:
            if type(reply) is ErrorReply:
                reply = self._unwrap(link, reply)
                is_reply = reply is not None
            else:
                is_reply = listener is None or not listener.take_push(reply, link.tag)
            if not is_reply:
                pass
            elif link.greetings:
                self._greeted(link, reply)
            elif sent:
                self._answer(link, reply, again)
            else:
                self._break(link, "an answer to no question")
            if link.is_gone:
                break
        if again:
            link.has_refused = True
            self.call_queue.requeue(again)
            if link.heartbeat and sent:
                self._draining = link
        if link.has_served:
            self.server_selector.succeeded()
            if self.topology.directory.is_forming:
                self._ask_for_id(link)
        if link.has_failed:
            self._stop_work()
            if link is self._current:
                self._move_on(link.address)
        link.has_served = link.has_failed = False
        if not sent and link.is_open:
            link.has_refused = False
            if link is self._draining:
                self._draining = None
            if link is not self._current:
                self._forget(link)

    def _ask_for_id(self, link: Link) -> None:
        """Ask a cluster that was forming for its id, which it has once it serves."""
        is_idle = link is self._current and link.is_open and not link.sent
        if is_idle and link.tag and not (self.listening or self.pinned):
            link.sent.append(None)
            self._actions.append(Send(link.number, ASK_FOR_TAG))

    def _unwrap(self, link: Link, error: ErrorReply) -> ErrorReply | None:
        """Return an error reply without its tag. A heartbeat or goodbye is handled here, and gives None."""
        if link.heartbeat and error.text == link.heartbeat:
            self._beat(link)
            return None
        if not (link.tag and error.text.startswith(link.tag)):
            return error
        text = error.text[len(link.tag) :]
        if not text.startswith(GOODBYE):
            return ErrorReply(text, by_node=True)
        why = text[len(GOODBYE) :]
        if CUT_OFF in why:
            self.topology.fell_silent(link.address, self._now)
        self._break(link, f"the server closed the connection: {why.decode(errors='replace')}")
        if not (CUT_OFF in why or self.topology.directory.take_refusal(why)) and self.listener is not None:
            self.listener.closed_by_node(True)
        return None

    def _answer(self, link: Link, reply: Any, again: list[Call]) -> None:
        """Handle the reply to the oldest command in flight. A call to retry joins `again`."""
        is_error = type(reply) is ErrorReply
        if is_error and reply.by_node and reply.text.startswith(b"NOAUTH "):
            self._logged_out(link, reply)
            return
        self._answering, what = link, link.sent.popleft()
        if is_error and isinstance(what, Before) and not what.call.command.lead:
            while isinstance(what, Before) and (reply.by_node or not link.tag):
                what = link.sent.popleft()  # a refused SUBSCRIBE gets one error, and no confirmations
        if what is None:
            self.route.take_members(
                self._decoded(reply), bool(link.tag), self.topology, link is self._current
            )
            if link is self._current:
                self._follow_topology()
        elif isinstance(what, Before):
            if not self.call_queue.take_before(what.call, reply):
                self._break(link, "an answer that a transaction never gets")
        elif what.done:
            pass
        elif (again or link.has_refused) and link.heartbeat and what.ordered and what.kind is Kind.READ:
            again.append(what)  # this read must see the earlier call that is still to be retried
        elif is_error:
            self._refused(link, what, reply, again)
        elif what.is_open and (wait := what.wait) and what.session and not wait.is_last and reply in NULLS:
            # The session has not stored this reply, so an earlier attempt may have popped an element, or may
            # yet.
            wait.end()
            again.append(what)
        elif what.then is not None and self.topology.directory.is_forming and what.losses < FORMING_ATTEMPTS:
            what.losses += 1  # a new cluster serves a moment before it has an id, and writes wait for that
            again.append(what)
        else:
            link.has_served = True
            self.call_queue.succeed(what, reply if what.then is None else self._decoded(reply))

    def _refused(self, link: Link, call: Call, error: ErrorReply, again: list[Call]) -> None:
        error = self.route.doubt_login(call, error) if link.is_anonymous else error
        error_class = self.call_queue.refused(call, error, bool(link.tag), again)
        if error_class not in _TRY_ELSEWHERE:
            link.has_served = True
        else:
            link.has_failed = True
            self.route.take_refusal(link.address, error.text, self.topology)
            if link.heartbeat and CUT_OFF in error.text:
                # The server may not receive anything, so its idle connections would only be silent.
                self.topology.fell_silent(link.address, self._now)
        if link.tag or not call.command.is_transaction:
            return
        # An older node may still be inside MULTI. And a retry needs the handshake, if this attempt has used
        # up a WATCH.
        is_inside = error_class in _NOT_EXECUTED and not error.text.startswith(b"EXECABORT")
        if is_inside or (self._handshake.for_older and not call.done):
            self._break(link, f"a transaction was answered {call.reason}")

    def _logged_out(self, link: Link, error: ErrorReply) -> None:
        """Refuse all calls in flight, since the node runs nothing more for a user that is deleted or off."""
        calls = [call for call in link.calls() if not call.done]
        link.sent.clear()
        self._forget(link)
        for call in calls:
            self.call_queue.refused(call, error, True, [])

    def _beat(self, link: Link) -> None:
        """Handle a heartbeat."""
        calls = link.calls()
        if not calls:
            link.has_served |= link.is_open and not link.sent
        elif all(call.done for call in calls) or (calls[0].done and calls[0].command.seconds):
            # Nobody waits for what holds the server up, and other calls would queue behind it.
            self._break(link, "no answer in time")
        else:
            if self.extension:
                self.call_queue.busy_until = max(self.call_queue.busy_until, self._now + self.extension)
            self._waited(calls[0])

    def _stop_work(self) -> None:
        """Let the deadlines count again, because no server works on a call."""
        if self._paused_at == inf:
            self.call_queue.busy_until = -inf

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
            if self.call_queue.blocked:
                when = min(when, self._interrupt_at(link))
        return None if when == inf else when

    @property
    def _needs_link(self) -> bool:
        return not self.call_queue.is_empty or (self.listening and not self.closed)

    def _check_at(self, link: Link) -> float:
        """Return when a connection may time out."""
        if self._paused_at < inf:
            return inf
        if link.lost or not (link.is_open or link.greetings):
            return link.connect_deadline
        limit = link.silence(self.options, self.server_selector, self.listening, self._now)
        return link.check_at(limit) if link.heartbeat or link.greetings else link.heard_at + limit

    def _interrupt_at(self, link: Link) -> float:
        """Return when the attempt that is blocked on a connection must be ended."""
        call = link.first_call()
        if call is None or call.done or call.wait is None or self._paused_at < inf:
            return inf
        return call.wait.interrupt_at(
            bool(link.tag), bool(link.heartbeat), self.options.first_wait(call.command)
        )

    def _interrupt(self, link: Link) -> None:
        call = link.first_call()
        if call is None or (wait := call.wait) is None:
            return
        if link.tag:
            wait.interrupted(self._now)
            self._actions.append(Send(link.number, INTERRUPT))
            return
        self._waited(call)
        if not wait.has_last:
            call.kind = Kind.PLAIN  # a retry would block again
        self._discard(link, "a blocked command was interrupted")

    def _waited(self, call: Call) -> None:
        if call.wait is not None:
            options = self.options
            earned = call.wait.earned(self._now, options.answer_timeout, options.first_wait(call.command))
            call.deadline = max(call.deadline, earned)

    @property
    def handshake_timeout(self) -> float:
        """How long a new connection may stay silent."""
        return self.server_selector.handshake_timeout()

    def tick(self, now: float) -> None:
        """Time out connections and calls, and keep the session alive."""
        self._now = now
        for link in list(self._links.values()):
            if self.call_queue.blocked and now >= self._interrupt_at(link):
                self._interrupt(link)
            if link.is_gone or now < self._check_at(link):
                continue
            if link.lost:
                self._ended(link, link.lost)
                continue
            seconds = link.silence(self.options, self.server_selector, self.listening, now)
            if not (link.heartbeat or link.greetings) or link.is_silent(seconds, now):
                self.server_selector.fell_silent(link.address, now)
                self._ended(link, f"no answer within {seconds:g} s", closed=False)
        self.call_queue.tick(now, self._in_flight)
        if self.has_breaker and self.call_queue.timeouts:
            self.call_queue.timeouts = 0
            self.topology.down_until = now + DOWN_SECONDS

    def _in_flight(self) -> list[tuple[Call, str]]:
        """Return the calls that were sent, each with its server."""
        # A timed-out call stays in `Link.sent`, so that its late reply is not matched to the next call.
        return [
            (call, format_address(*link.address)) for link in self._links.values() for call in link.calls()
        ]

    # ------------------------------------------------------------------ what to do

    def actions(self, now: float) -> list[Action]:
        """Return the actions that the frontend must perform now, in order."""
        self._now, self._is_stirred = now, False
        if self._draining is None and self._needs_link:
            self._send_waiting(now)
        if not self._actions:
            return []
        actions, self._actions = self._actions, []
        return actions

    def _send_waiting(self, now: float) -> None:
        if (self._current is None and self._change_shard()) or self.topology.members is not self._members:
            self._follow_topology()
        if self.has_breaker and now < self.topology.down_until and not self.listening:
            self.call_queue.give_up("the cluster is down, and circuit_breaker fails calls until it is back")
            self.call_queue.has_news = True
            return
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
        may_ask = (options.prefer_leader or options.discover) and not (self.listening or link.is_anonymous)
        if calls and may_ask and now >= self.topology.asked_at + options.leader_interval:
            self.topology.asked_at = now
            parts.append(ASK_FOR_TAG if link.tag else ASK_FOR_MEMBERS)
            link.sent.append(None)
        for call in calls:
            if (call.command.pin or call.send_by < now) and not self.call_queue.may_send(call, link.history):
                continue
            self.retries += call.first_sent != 0
            parts.append(link.send(call, now))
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
        self._actions.append(Connect(link.number, address, link.number >> LANE_SHIFT))
        return link

    # ------------------------------------------------------------------ which server

    def _break(self, link: Link, reason: str, closed: bool = False) -> None:
        """Drop an unusable connection. The calls in flight on it have an unknown outcome."""
        was_current = link is self._current
        self._discard(link, f"{format_address(*link.address)}: {reason}", closed)
        if was_current:
            # If a working connection was closed remotely, try the same server again: a proxy or firewall may
            # have cut it. A dead server will refuse the new connection.
            # One that accepts it has dropped a listener, which may have missed messages. But an older node
            # also does that without a word when it is cut off.
            again = closed and (link is self._answering or (self.listening and link.is_open))
            self._closed_by = link.address if again and self.listening and link.tag else None
            self._move_on(link.address, again)

    def _discard(self, link: Link, reason: str, closed: bool = False) -> None:
        sent = link.calls()
        link.sent.clear()
        self.call_queue.unanswered(sent, reason)
        if sent:
            self._stop_work()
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
        link.is_gone = True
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
        for old in list(self._links.values()):
            if old.history is not None and old.history.is_over:
                self._discard(old, "the cluster was restored or replaced")
        self._change_shard()
        members = self._members = self.topology.members
        if not members:
            return
        if self.options.discover:
            self.server_selector.learn(members)
        leader, link = self._preferred(), self._current
        if leader is None:
            return
        if link is None:
            if not self.moves:
                self.server_selector.take_leader(leader)
        elif leader != link.address and not self._single:
            preferred = self._link_to(leader, to_leader=True)
            if preferred.is_open:
                self._use(preferred)

    def _preferred(self) -> Address | None:
        """Return the leader, if this core may move to it. Before it has a connection, nothing pins it."""
        if not self._members or not self.options.prefer_leader or self.listening:
            return None
        leader = self._members[0]
        may_move = leader not in self._shut_out and self.server_selector.may_move_to(leader, self._now)
        return leader if may_move and not (self.pinned and self._current) else None

    def _change_shard(self) -> bool:
        """Leave a shard that does not have the database, once the calls in flight there have ended."""
        before, self.topology = self.topology, self.route.follow(self.topology)
        if self.topology is not before:
            self._has_heard = True  # the nodes of a new shard restart, and refuse connections meanwhile
            self._retire_current()
            for link in list(self._links.values()):
                link.to_leader = False
                if not link.sent:
                    self._forget(link)
        return self.topology is not before

    def _reconsider(self, link: Link) -> None:
        """Leave an idle connection if another one has found its server silent, or to move to the leader."""
        if self.topology.silent and self.topology.silent_at(link.address, self._now) > link.heard_at:
            self._break(link, "it has not answered another connection")
        elif self._single and self._members and self._members[0] != self.server_selector.leader:
            leader = self._preferred()
            if leader is not None and self.server_selector.take_leader(leader) and leader != link.address:
                self._retire_current()
                self.moves += 1
