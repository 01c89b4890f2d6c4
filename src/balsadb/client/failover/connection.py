"""A Redis connection that survives a move to another node: commands in, encoded replies out, in order.

Reads and writes are pipelined. A command that blocks or changes the connection's state runs alone, so that
the state to restore after a move is always known. Apart from sessions and CLERK, which need no permission, a
node gets only commands that the client has sent.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any, Final, Protocol

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.core.waiting import NULLS
from balsadb.client.failover.outages import OVERDUE_SECONDS, Outage, RemoteClient
from balsadb.client.failover.pushes import FLUSH, as_push, is_confirmation
from balsadb.client.failover.replies import (
    Pending,
    Replies,
    has_failed,
    last_reply,
    leading_replies,
    may_have_written,
)
from balsadb.client.failover.routes import (
    ASK,
    ON_OTHERS,
    OTHER,
    QUICK_ASK,
    QUICK_READ,
    QUICK_WRITE,
    READ,
    WRITE,
    is_write_near,
    name_of,
    route_of,
)
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState, Identity
from balsadb.client.failover.transaction import OK, TOO_LARGE, Transaction, is_discard
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import CONNECTION_STATE, Command, Kind, unchecked
from balsadb.client.protocol.history import REPLACED, Pin
from balsadb.client.protocol.stream_ends import ask_for_ends, from_ends
from balsadb.errors import AuthenticationError, UsageError
from balsadb.kv.protocol.command_slots import NO_REVISION, NO_SLOT
from balsadb.resp.decode import encode_command
from balsadb.resp.frames import decode_frame

SHARED_BYTES_MAX: Final = 16 * 1024
"""A larger command never goes to a shared connection."""
WRONG_PASSWORDS_MAX: Final = 3
LARGE_REPLY_BYTES: Final = 256 * 1024
"""A client that has got a reply of this size shares no connection from then on."""

_READ: Final = Kind.READ
_ONCE: Final = Kind.ONCE
_OF_NODES: Final = b"CLERK", b"HEARTBEAT"
"""The commands between this class and a node, which a client may not send through it."""


class Sharing(Protocol):
    """Connections that serve many clients, one quick command of each at a time."""

    @property
    def outage(self) -> Outage:
        """What those clients have met."""
        ...

    def share(self, identity: Identity, command: Command, owner: Any, own: Router) -> Call | None:
        """Submit a command, or return None. `own` is the client's own connection."""
        ...


class FailoverConnection:
    """Runs the commands in `queued` through a `Router` with raw replies.

    Call `advance` after adding commands and after every event of the core, and take the replies from `ready`.
    """

    def __init__(
        self,
        core: Router,
        state: ConnectionState,
        timeout: float,
        by_id: dict[bytes, FailoverConnection],
        sharing: Sharing | None = None,
        owner: Any = None,
    ) -> None:
        """`by_id` has the program's connections that know their CLIENT ID. `owner` is that of all calls."""
        self.core = core
        self.state = state
        self.queued: deque[list[bytes]] = deque()
        self.is_held = False
        """Set while the client does not read its replies. No further commands run meanwhile."""
        self.has_ended = False
        """True once no more commands are taken."""
        self.is_in_process = False
        """Set if the client is a library in this process. It outlives CLIENT KILL, gets the confirmations of
        restored subscriptions as after a reconnect of its own, and ends at a call that gets no reply."""
        self.failed: Call | None = None
        """That call, once it has ended."""
        self.has_written = False
        """Set when a write has finished, or was in flight at `close`, that may have run."""
        self.failures = 0
        """Number of calls that got no reply in time."""
        self.has_gap = False
        """Set when a connection was lost that had a subscription, or commands that may add one."""
        self.pushed_bytes = 0
        """Total size of the messages received."""
        self._timeout = timeout
        self._by_id = by_id
        self._sharing = sharing
        self._owner = owner
        self._identity = state.identity()
        self.replies = Replies(is_of_proxy=sharing is not None)
        self.remote = None if sharing is None else RemoteClient(sharing.outage, state, self.replies)
        self._watch_pin = Pin()
        self._now = 0.0
        self._transaction: Transaction | None = None
        self._wrong_passwords = 0
        self._may_begin = False
        """True once a node has accepted a MULTI of the current user."""
        self._alone: Pending | None = None
        """A command that later ones wait for."""
        self._is_sharing = False
        """True while the only command in flight is on a shared connection."""
        self._waits_end_at = -inf
        """After `end` or `stop`, until when a blocking command may still be sent."""
        self._shows = True
        """False if CLIENT REPLY suppresses the reply to the next command."""
        self._shows_later = True
        """False if it suppresses the replies after that."""
        self._caching = b""
        """An encoded CLIENT CACHING. It applies to the next command, so it is repeated in every attempt."""
        self._only_listens = False
        """True from a SUBSCRIBE in RESP2 on: the node then refuses all commands but those of Pub/Sub."""
        self._expects_commands = False
        self._id = b""
        """The reply to CLIENT ID, which holds until the next move; empty if the client has not asked."""
        self._redirects = False
        """True at both ends of a CLIENT TRACKING REDIRECT, whose client id does not survive a move."""
        core.listener = self
        self._follow_state()

    @property
    def is_idle(self) -> bool:
        """Tell whether every command has its reply in `ready`, or was taken from there."""
        return not (self.queued or self.replies.due)

    @property
    def is_blocked(self) -> bool:
        """Tell whether a command is in flight that may block."""
        return self._alone is not None and self._alone.call.wait is not None

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of an open transaction and of the commands in flight."""
        return self.replies.bytes + (0 if self._transaction is None else self._transaction.memory_bytes)

    def take_ready(self) -> list[bytes]:
        """Remove and return the replies and messages that are ready."""
        ready = self.replies.ready
        if ready:
            self.replies.ready = []
            return ready
        return []

    # ------------------------------------------------------------------ events

    def advance(self, now: float, has_more: bool = False) -> None:
        """Take the replies that have arrived, and run further commands. With `has_more` others follow."""
        self._now, replies = now, self.replies
        if self._is_sharing and replies.due and isinstance(replies.due[0].call.error, AuthenticationError):
            self.stop_sharing()  # the shared connection's login is stale, which this client's may not be
        while True:
            while (pending := replies.take_finished()) is not None:
                if self.remote is not None:
                    self._tell_remote(self.remote, pending, has_more)
                self._finish(pending)
            if self.queued:
                self._run_queued(has_more)
            if not (replies.due and replies.due[0].call.done):  # a resend has failed at once
                break
        transaction = self._transaction
        if transaction is not None and transaction.is_unanswered and self.is_idle and not has_more:
            self._dry_run(transaction)

    def end(self, now: float) -> None:
        """Note the end of the client's input. As at a node, its commands still run, but none blocks."""
        # The client may be gone, so a late pop would lose its element. A node tries for about as long.
        self._end_waits(now + self.core.options.answer_timeout)
        if self.remote is not None and self.remote.leave(now):
            self.drop_queued()

    def stop(self) -> None:
        """Like `end`, for a client that still reads. A command that would block ends it without a reply."""
        self._end_waits(inf)

    def _end_waits(self, deadline: float) -> None:
        self._waits_end_at = deadline
        if self._alone is not None:
            self.core.end_wait(self._alone.call, deadline)

    def drop_queued(self) -> None:
        """Run no further commands. Those in flight still get their replies."""
        self.has_ended, self._transaction = True, None
        self.queued.clear()

    def close(self) -> None:
        """Give up all commands. The core is left to the caller."""
        self.drop_queued()
        self._forget_id()
        for pending in [] if self._is_sharing else self.replies.due:
            self.has_written = self.has_written or may_have_written(pending.call)
            self.core.abandon(pending.call)
        self.replies.due.clear()
        self.replies.bytes, self._alone = 0, None
        self.core.listening, self.core.listener = False, None

    def stop_sharing(self) -> None:
        """Send a command on the own connection, after a shared one has given it up without any effect."""
        if self._is_sharing and self.replies.due:
            pending, self._is_sharing = self.replies.due[0], False
            pending.call = self._submit(pending.call.command)

    # ------------------------------------------------------------- `client.core.call.Listener`

    def take_push(self, reply: Any, tag: bytes) -> bool:
        """Take a reply if it is a message."""
        message = as_push(reply, tag, self._only_listens, self._expects_commands)
        if message:
            self.pushed_bytes += len(message)
            self.replies.push(message)
        return bool(message)

    def restored(self, reply: Any) -> None:
        """Pass on the confirmation of a subscription."""
        if self.is_in_process and is_confirmation(reply):
            self.replies.push(reply)

    def disconnected(self) -> None:
        """Make the client's cache safe, since invalidations may be lost."""
        self._forget_id()
        self.state.move()
        self.has_gap = self.has_gap or self.state.hears or not self.is_idle
        if self._redirects:
            self.drop_queued()
        elif self.state.caches:
            self.replies.push(FLUSH)

    def closed_by_node(self, killed: bool) -> None:
        """End a client that was killed, or that would miss messages without a sign."""
        if self.state.hears or (killed and not self.is_in_process):
            for pending in self.replies.due:
                if not pending.call.done:
                    pending.then = self._close_at
                    if not self._is_sharing:
                        self.core.abandon(pending.call)
            self.drop_queued()

    def _close_at(self, pending: Pending) -> list[bytes]:
        self.close()
        return []

    def shut_out(self) -> None:
        """End a client whose state no node accepts any longer, for example after its user was deleted."""
        self.drop_queued()

    def _forget_id(self) -> None:
        if self._by_id.get(self._id) is self:
            del self._by_id[self._id]
        self._id = b""

    # ------------------------------------------------------------------ reads and writes

    def _tell_remote(self, remote: RemoteClient, pending: Pending, has_more: bool) -> None:
        call = pending.call
        if remote.resends.writes and call.wait is None:
            remote.resends.note_wait(remote.sent_at, self._now)
        remote.answered_at = self._now
        if call.error is not None and has_failed(call):
            remote.note_failed(call, self._now)
            if remote.has_left:
                self.drop_queued()
        if remote.has_left and remote.departure is not None and remote.departure.is_resent:
            self.drop_queued()
        if self.replies.due or self.queued or has_more:
            remote.note_answered(call)
        elif remote.answered and not (call.wait and call.error):
            remote.answered.clear()

    def _finish(self, pending: Pending) -> None:
        call, ready = pending.call, self.replies.ready
        self._is_sharing = False
        if self.is_in_process and not self.has_written:
            self.has_written = may_have_written(call)
        if call.error is None and pending.then is None:
            if pending.shows:
                ready.append(call.reply)
            if len(call.reply) >= LARGE_REPLY_BYTES:
                self._sharing = None
        elif self.is_in_process and (has_failed(call) or (call.error and self.core.was_shut_out)):
            self.failed = call
            self.close()
        else:
            if pending is self._alone:
                self._alone, self.core.pinned = None, self._is_pinned
            self.failures += has_failed(call)
            ready += pending.reply() if pending.then is None else pending.then(pending)
            if isinstance(call.error, AuthenticationError):
                self._not_logged_in(call)
        if call.is_open and call.session is not None and self.state.caches:
            ready.append(FLUSH)  # the session's reply may be older than the flush at the move
        if pending.after is not None:
            ready += pending.after

    def _not_logged_in(self, call: Call) -> None:
        """End a client whose connection a node closes: its user is gone, or it guesses passwords."""
        logs_in = call.command.name in (b"AUTH", b"HELLO")
        self._wrong_passwords += logs_in and call.refusal.startswith(b"WRONGPASS")
        # At an older node a script can imitate the error. The core has left a node that really sent it.
        is_real = not (logs_in or (call.command.runs_script and self.core.server is not None))
        if self._wrong_passwords >= WRONG_PASSWORDS_MAX or (self.state.login and is_real):
            self.close()

    def _run_queued(self, has_more: bool) -> None:
        queued, replies = self.queued, self.replies
        while queued and self._alone is None and replies.has_room and not (self._is_sharing or self.is_held):
            argv = queued.popleft()
            route = route_of(argv)
            if self._transaction is not None:
                started = self._continue_transaction(self._transaction, argv, route)
            elif route == OTHER:
                started = self._run_other(name_of(argv[0]), argv)
            else:
                started = self._run(argv, route, not (has_more or queued or replies.due))
            if not started:
                queued.appendleft(argv)
                break

    def _run(self, argv: list[bytes], route: int, is_lone: bool = False) -> bool:
        """Send a command that neither blocks nor changes the connection. Return False if it has to wait."""
        writes = route <= WRITE and not self._only_listens
        if writes and self.replies.reads:
            return False
        command, once, call = unchecked(_ONCE if writes else _READ, argv), False, None
        if self._only_listens:
            command.slot = NO_SLOT  # only the connection that has subscribed refuses it
        if is_lone and route in (QUICK_WRITE, QUICK_READ, QUICK_ASK):
            call = self._share(command)
        elif route == QUICK_READ and self.queued and not (self.replies.reads or self.state.listens):
            once = is_write_near(self.queued)
        pending = self._pending(call or self._submit(self._cached(command), once))
        pending.holds_writes = route in (QUICK_READ, READ) and not once
        self.replies.expect(pending)
        return True

    def _share(self, command: Command) -> Call | None:
        """Send a command on a shared connection, if the client can't tell that from its own."""
        sharing, identity = self._sharing, self._identity
        if sharing is None or identity is None or command.size > SHARED_BYTES_MAX:
            return None
        if self.remote is not None and not self.remote.may_share(command):
            return None
        call = sharing.share(identity, command, self._owner, self.core)
        self._is_sharing = call is not None
        return call

    def _cached(self, command: Command) -> Command:
        if self._caching:
            command.precede(self._caching, 1)
            self._caching = b""
        return command

    def _submit(self, command: Command, once: bool = False, timeout: float = 0.0) -> Call:
        core = self.core
        remote = self.remote
        if (
            remote is not None
            and remote.resends.writes
            and (call := remote.refuse_resend(command, self._now))
        ):
            return call
        seconds = (timeout or self._timeout) + (command.seconds and core.options.first_wait(command))
        call = core.submit(command, self._now + seconds, self._owner, True, once)
        if remote is not None and remote.has_left:
            remote.linger(call, self._now, self._now)
        elif remote is not None and command.seconds:
            call.send_by = self._now + command.seconds + OVERDUE_SECONDS
        return call

    def _next_shows(self) -> bool:
        """Tell whether the client gets the reply to the command that is being started."""
        shows, self._shows = self._shows, self._shows_later
        return shows or self._only_listens

    def _pending(self, call: Call) -> Pending:
        return Pending(call, self._next_shows())

    def _say(self, reply: bytes) -> None:
        """Answer a command without a node. No command may be in flight."""
        if self._next_shows():
            self.replies.ready.append(reply)

    def _run_alone(self, pending: Pending, then: Callable[[Pending], list[bytes]]) -> None:
        """Make later commands wait for one that was submitted, and call `then` when it has finished."""
        pending.then, self._alone, self.core.pinned = then, pending, True
        self.replies.expect(pending)

    # ------------------------------------------------------------------ the connection's state

    def _run_other(self, name: bytes, argv: list[bytes]) -> bool:
        """Run a command of the route `OTHER`. Return False if it has to wait."""
        if name == b"MULTI" and len(argv) == 1 and not self._only_listens:
            self._transaction, self._caching = Transaction(self._next_shows(), self._caching), b""
            return True
        if self.replies.due:
            return False
        if name == b"QUIT":
            self._say(OK)
            self.drop_queued()
        elif name == b"RESET" and len(argv) == 1:
            self._reset()
        elif name in _OF_NODES:
            self._say(b"-ERR unknown command '%b': it is for connections straight to a node\r\n" % name)
        elif name in SUBSCRIBING:
            self._subscribe(argv)
        elif self._only_listens or name in (b"EXEC", b"DISCARD", b"MULTI"):
            self._run(argv, ASK)  # it fails
            if name == b"EXEC" and len(argv) > 1:
                self.state.watched = {}  # a rejected EXEC ends the watches
                self._follow_state()
        elif name == b"CLIENT" and len(argv) > 1 and name_of(argv[1]) in ON_OTHERS:
            self.replies.expect(self._pending(self._submit(unchecked(Kind.PLAIN, argv))))
        elif name in CONNECTION_STATE:
            self._change(name, argv)
        else:
            self._run_operation(name, argv)
        return True

    def _reset(self) -> None:
        self.state.apply([b"RESET"])
        self._caching, self._redirects, self._may_begin = b"", False, False
        self._shows, self._shows_later = self._shows or not self._shows_later, True
        self.core.call_queue.session = None  # it belongs to a user, and expires by itself
        self.core.disconnect("RESET")
        self._follow_state()
        self._say(b"+RESET\r\n")

    def _subscribe(self, argv: list[bytes]) -> None:
        command = unchecked(_READ, argv)
        command.led = self.state.confirmations(argv) - 1
        if not self.state.resp3:
            self.core.end_session(self._now)  # it could not be renewed
        self._caching = b""
        self.core.listen_at(self.state.slot_of_channels(argv))
        self._run_alone(self._pending(self._submit(command)), partial(self._subscribed, argv))
        self._only_listens = not self.state.resp3

    def _subscribed(self, argv: list[bytes], pending: Pending) -> list[bytes]:
        call = pending.call
        replies = [*leading_replies(call), last_reply(call)]
        if has_failed(call):
            self.drop_queued()
        if has_failed(call) or (len(replies) <= call.command.led or all(one[0] == 0x2D for one in replies)):
            replies = replies if pending.shows and not has_failed(call) else pending.reply()
        elif len(argv) == 1:
            self.state.apply(argv)
        else:  # a node may refuse single channels
            self.state.apply([argv[0], *[one for one, reply in zip(argv[1:], replies) if reply[0] != 0x2D]])  # noqa: B905
        self._follow_state()
        return replies

    def _change(self, name: bytes, argv: list[bytes]) -> None:
        """Run a command that may read or change the connection's state."""
        self._expects_commands = self._expects_commands or name == b"MONITOR"
        if name == b"AUTH" or (name == b"HELLO" and len(argv) > 4):
            self.core.end_session(self._now)  # it belongs to the present user
            self._may_begin = False
        self._caching = self._caching if name == b"CLIENT" else b""
        self.core.route.is_free = self.state.suits_any_shard(argv) and not self._is_pinned
        then, sent = partial(self._changed, argv), argv
        if name == b"WATCH":
            then = partial(self._watched, argv)
        elif name == b"CLIENT" and len(argv) == 3 and name_of(argv[1]) == b"REPLY":
            mode = name_of(argv[2])
            if mode in (b"ON", b"OFF", b"SKIP"):  # the node only checks the permission
                then, sent = partial(self._chose_replies, mode), [b"CLIENT", b"REPLY", b"ON"]
        command = unchecked(_READ, sent)
        if name == b"WATCH" and not self.state.watched:
            self._watch_pin = command.pin = Pin(is_fixed=False)
        timeout = 0.0 if self.remote is None else self.remote.timeout_of_set_up(self._timeout, self._now)
        self._run_alone(self._pending(self._submit(command, timeout=timeout)), then)

    def _changed(self, argv: list[bytes], pending: Pending) -> list[bytes]:
        call = pending.call
        if self.remote is not None and not self.remote.has_left:
            self.remote.note_set_up(has_failed(call), self._now)
        if has_failed(call):
            self.drop_queued()  # the next commands would run with a state that the client does not expect
        elif call.error is None:
            self.state.apply(argv)
            if name_of(argv[0]) == b"CLIENT":
                self._follow_client(name_of(argv[1]), argv, call.reply)
        self._follow_state()
        return pending.reply()

    def _watched(self, argv: list[bytes], pending: Pending) -> list[bytes]:
        call, keys = pending.call, list(dict.fromkeys(argv[1:]))
        revisions: Any = None if call.error else decode_frame(call.reply)
        if isinstance(revisions, list):
            self.state.watch(keys, revisions)
            call.reply = OK
        elif call.error is None:  # an older node keeps them to itself
            self.state.watch(keys, [NO_REVISION] * len(keys))
        elif has_failed(call) or call.refusal.startswith(b"ERR too many keys"):
            self.state.watch(keys[:1], [NO_REVISION])
            self.core.disconnect("a WATCH has failed")
        self._follow_state()
        return pending.reply()

    def _chose_replies(self, mode: bytes, pending: Pending) -> list[bytes]:
        if pending.call.error is not None:
            return pending.reply()
        self._shows_later = mode == b"ON" or (mode == b"SKIP" and self._shows_later)
        self._shows = mode == b"ON"
        return [OK] * self._shows

    def _follow_client(self, subcommand: bytes, argv: list[bytes], reply: bytes) -> None:
        if subcommand == b"ID":
            self._id = reply[1:-2]
            self._by_id[self._id] = self
        elif subcommand == b"CACHING":
            self._caching = encode_command(argv)
        elif subcommand == b"TRACKING":
            words = [name_of(word) for word in argv]
            self._caching, self._redirects = b"", words[2] == b"ON" and b"REDIRECT" in words[:-1]
            target = self._by_id.get(argv[words.index(b"REDIRECT") + 1]) if self._redirects else None
            if target is not None:
                target._redirects = True
                if target.core.server != self.core.server:  # its id is that of another node
                    target.drop_queued()
                    self.drop_queued()

    @property
    def _is_pinned(self) -> bool:
        return bool(self._id or self.state.watched)

    def _follow_state(self) -> None:
        """Make the core restore the present state whenever it moves."""
        state, core = self.state, self.core
        self._identity = None if self._id else state.identity()
        self._only_listens = bool(state.subscriptions) and not state.resp3
        self._expects_commands = state.monitors
        core.listening, core.pinned = state.listens and not self.has_ended, self._is_pinned
        core.set_handshake(state.handshake())

    # ------------------------------------------------------------------ blocking commands

    def _run_operation(self, name: bytes, argv: list[bytes]) -> None:
        """Run a command that may block, or an administrative one."""
        try:
            operation = operations.execute(*argv)
        except UsageError:
            self._run(argv, ASK)  # the node says which limit it exceeds
            return
        command, wait = operation.command, operation.wait
        if name == b"CHANGES":
            operation.pinned(Pin())
        if self.remote is not None and wait is not None:
            self.remote.is_worker = True
        if name == b"ONCE":  # the client's own, which may block
            command.kind, command.seconds = Kind.WRAPPED, inf
        if wait is not None and (asking := ask_for_ends(wait)) is not None:
            # A shared connection is open already, so no later write of another client overtakes this read.
            call = self._share(asking) or self._submit(asking)
            self._run_alone(self._pending(call), partial(self._found_ends, wait))
        elif wait is not None or command.seconds:
            self._block(command if wait is None else wait.command(), self._next_shows())
        elif command.kind is Kind.PLAIN or name == b"FUNCTION":  # an FCALL may go to another shard
            self._run_alone(self._pending(self._submit(command)), Pending.reply)
        elif command.led:
            self.replies.expect(self._pending(self._submit(command)))
        else:
            self._run(argv, WRITE if command.kind is _ONCE else READ)

    def _found_ends(self, wait: operations.Wait, pending: Pending) -> list[bytes]:
        call = pending.call
        if has_failed(call) or self.has_ended:
            return pending.reply() if has_failed(call) else []
        self._block(
            wait.command() if call.error else from_ends(wait, decode_frame(call.reply)), pending.shows
        )
        return []

    def _block(self, command: Command, shows: bool) -> None:
        call = self._submit(self._cached(command))
        self._run_alone(Pending(call, shows), self._unblocked)
        if self._waits_end_at > -inf:
            self.core.end_wait(call, max(self._waits_end_at, self._now + self.core.options.answer_timeout))

    def _unblocked(self, pending: Pending) -> list[bytes]:
        if self._waits_end_at == inf and pending.call.error is None and pending.call.reply in NULLS:
            self.drop_queued()  # the client must not take this for its timeout
            return []
        if self.remote is not None and has_failed(pending.call) and pending.call.kind is not Kind.WRAPPED:
            self.remote.expect_resend(self._now)
            self.drop_queued()  # workers reconnect when the connection closes, and exit at an error reply
            return []
        return pending.reply()

    # ------------------------------------------------------------------ transactions

    def _continue_transaction(self, transaction: Transaction, argv: list[bytes], route: int) -> bool:
        """Take a command after MULTI. Return False if it has to wait."""
        name = name_of(argv[0]) if route == OTHER else b""
        if name == b"EXEC" or (name == b"ONCE" and len(argv) > 4 and name_of(argv[4]) == b"EXEC"):
            return self._execute(transaction, argv)
        leaves = name == b"QUIT" or (name == b"RESET" and len(argv) == 1)
        if not (leaves or is_discard(argv)) and transaction.fits(argv):
            # No node knows a command without a name, so it refuses one in place of those that we keep back.
            transaction.add([b""] if name in _OF_NODES else argv, route, self._next_shows())
            return True
        if self.replies.due:
            return False
        if is_discard(argv):
            transaction.add(argv, route, self._next_shows())
            self._dry_run(transaction)
        elif transaction.is_unanswered:
            self._dry_run(transaction)
            return False
        elif leaves:
            self._transaction = None
            self._run_other(name, argv)
        else:
            transaction.fail()
            self._say(TOO_LARGE)
        return True

    def _dry_run(self, transaction: Transaction) -> None:
        call = self._submit(transaction.dry_run(self.state.watched))
        self._run_alone(Pending(call, False), partial(self._dry_run_ended, transaction))

    def _dry_run_ended(self, transaction: Transaction, pending: Pending) -> list[bytes]:
        call = pending.call
        if refusal := transaction.refusal(call):
            return self._run_singly(transaction, refusal, [])
        if has_failed(call) or (call.error is not None and call.before):
            self.drop_queued()  # the client can't tell whether it is inside a transaction
            return [last_reply(call)]
        replies = transaction.take_replies(call)
        if transaction.is_discarded:
            self._transaction, self.state.watched = None, {}
            self._follow_state()
        return replies

    def _run_singly(self, transaction: Transaction, refusal: bytes, last: list[list[bytes]]) -> list[bytes]:
        """Run the commands after a MULTI that was refused one by one, as a node does."""
        self._transaction = None
        if not self.has_ended:
            self.queued.extendleft(reversed([*transaction.commands, *last]))
        return transaction.take_refusal(refusal)

    def _execute(self, transaction: Transaction, argv: list[bytes]) -> bool:
        is_alone = transaction.select is not None or bool(self.state.watched) or not self._may_begin
        if self.replies.reads or (self.replies.due and is_alone):
            return False
        self._transaction, command = None, transaction.whole(argv, self.state.watched)
        if self.state.watched:
            self._watch_pin.is_fixed = True
            command.pin = self._watch_pin
        pending = self._pending(self._submit(command))
        if is_alone:
            self._run_alone(pending, partial(self._executed_alone, transaction, argv))
        else:
            pending.then, pending.holds_writes = partial(self._executed, transaction), command.kind is _READ
            self.replies.expect(pending)
        return True

    def _executed(self, transaction: Transaction, pending: Pending) -> list[bytes]:
        self._may_begin = self._may_begin and not transaction.refusal(pending.call)
        return transaction.take_replies(pending.call) + pending.reply()

    def _executed_alone(self, transaction: Transaction, argv: list[bytes], pending: Pending) -> list[bytes]:
        call = pending.call
        if refusal := transaction.refusal(call):
            return self._run_singly(transaction, refusal, [argv])
        self._may_begin = call.error is None
        if call.refusal == REPLACED.encode() and not has_failed(call):
            call.error = None  # the watched keys may have any value in another history
            call.reply = b"_\r\n" if self.state.resp3 else b"*-1\r\n"
        if self.state.watched:
            if has_failed(call) or call.before is None:
                self.core.disconnect("an EXEC has not ended its watches")
            self.state.watched = {}
            self._follow_state()
        if transaction.select is not None and has_failed(call):
            self.drop_queued()
        elif transaction.select is not None and call.error is None and call.reply not in NULLS:
            # A transaction in a session leaves the database of its connection as it was.
            selecting = Pending(self._submit(unchecked(_READ, transaction.select)), False)
            self._run_alone(selecting, partial(self._changed, transaction.select))
        return transaction.take_replies(call) + pending.reply()
