"""One client of the proxy, without its socket: runs its commands in order, and keeps its connection's state.

Reads and writes are pipelined. A command that blocks or changes the connection's state runs alone, so that
the state to restore after a move is always known.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from copy import deepcopy
from functools import partial
from math import inf
from typing import Any, Final, Protocol

from balsadb.client import operations
from balsadb.client.call import Call
from balsadb.client.connection_state import SUBSCRIBING, ConnectionState
from balsadb.client.encoding import (
    CONNECTION_STATE,
    TRANSACTION_BYTES_MAX,
    TRANSACTION_COMMANDS_MAX,
    Command,
    Kind,
    unchecked,
)
from balsadb.client.rounds import Rounds
from balsadb.errors import AuthenticationError, CommandError, UsageError
from balsadb.proxy import routes
from balsadb.proxy.replies import Pending, Replies
from balsadb.proxy.routes import ASK, OTHER, READ, WRITE, name_of, route_of
from balsadb.proxy.transaction import Transaction
from balsadb.proxy.upstreams import ANONYMOUS, Identity, Upstream, Upstreams
from balsadb.resp.decode import encode_command
from balsadb.resp.frames import decode_frame
from balsadb.resp.parser import CommandParser

NEAR_COMMANDS: Final = 16
"""A read runs in the session if a write follows within this many commands. Otherwise that write would have to
wait for the read's reply, which costs a pipeline of alternating reads and writes a round trip for each
pair."""
KILL_SECONDS: Final = 0.25
"""A dedicated connection that closes this soon after a CLIENT KILL counts as killed, and so does its
client."""
_COMMAND_BYTES: Final = 128
"""Memory overhead of a parsed command."""
_SETINFO_BYTES_MAX: Final = 256
_READ: Final = Kind.READ
_ONCE: Final = Kind.ONCE
_OK: Final = b"+OK\r\n"
_NULLS: Final[tuple[bytes, ...]] = b"*-1\r\n", b"$-1\r\n", b"_\r\n"
_FLUSH: Final = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
"""Tells a client to empty its cache."""
_MESSAGES: Final[tuple[bytes, ...]] = (
    b"*3\r\n$7\r\nmessage\r\n",
    b"*4\r\n$8\r\npmessage\r\n",
    b"*3\r\n$8\r\nsmessage\r\n",
)
"""The beginnings of Pub/Sub messages in RESP2."""
_TOO_LARGE: Final = b"-ERR transaction is too large: it may have at most %d commands and %d bytes\r\n" % (
    TRANSACTION_COMMANDS_MAX,
    TRANSACTION_BYTES_MAX,
)
_ABORTED: Final = b"-EXECABORT Transaction discarded because of previous errors.\r\n"


class Output(Protocol):
    """A client's socket."""

    def write(self, data: bytes) -> None:
        """Send replies."""
        ...

    def close(self) -> None:
        """Close the socket once everything has been sent."""
        ...

    def progressed(self) -> None:
        """Note that queued input was consumed."""
        ...


class Clients:
    """What the clients of one proxy share."""

    def __init__(self, upstreams: Upstreams) -> None:
        self.upstreams = upstreams
        self.commands = 0
        self.failures = 0
        """Number of commands that the cluster did not answer in time."""
        self.by_id: dict[bytes, ProxyClient] = {}
        """The clients that have asked for their CLIENT ID, by its reply."""
        self.killed_at = -inf
        """When a CLIENT KILL was last sent, or reported that it has closed connections."""


class ProxyClient:
    """Takes one client's bytes, and writes its replies to `output`."""

    def __init__(self, clients: Clients, output: Output) -> None:
        self.state = ConnectionState()
        self.is_closed = False
        self.is_congested = False
        """Set while the client does not read its replies. No further commands run meanwhile."""
        self.queued_bytes = 0
        """Approximate memory of the commands that wait in `_queued`."""
        self._clients = clients
        self._output = output
        self._parser = CommandParser(discards=True)
        self._queued: deque[list[bytes]] = deque()
        self._replies = Replies()
        self._identity: Identity = ANONYMOUS
        self._own: Upstream | None = None
        """The dedicated connection, which a client keeps once it has needed one."""
        self._upstream: Upstream | None = None
        """The connection that has this client's commands in flight."""
        self._transaction: Transaction | None = None
        self._waits = False
        """True while a command runs that later ones wait for."""
        self._blocks = False
        self._has_ended = False
        """True once no more input will come."""
        self._shows = True
        """False if CLIENT REPLY suppresses the reply to the next command."""
        self._shows_later = True
        """False if it suppresses the replies after that."""
        self._caching = b""
        """An encoded CLIENT CACHING. It applies to the next command, so it is repeated in every attempt."""
        self._expects_messages = False
        self._expects_commands = False
        self._id = b""
        """The reply to CLIENT ID, which holds until the next move; empty if the client has not asked."""
        self._redirects = False
        """True at both ends of a CLIENT TRACKING REDIRECT, whose client id does not survive a move."""

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the client's commands, from the unfinished one to those in flight."""
        held = 0 if self._transaction is None else self._transaction.memory_bytes
        return self._parser.memory_bytes + self.queued_bytes + held + self._replies.bytes

    # ------------------------------------------------------------------ events

    def feed(self, data: bytes) -> None:
        """Take input from the client."""
        if self._has_ended:
            return
        commands = self._parser.feed(data)
        self._clients.commands += len(commands)
        for argv in commands:
            self.queued_bytes += _memory(argv)
        self._queued.extend(commands)
        if self._parser.error is not None or self._parser.hostile:
            self._has_ended = True
        self.advance()

    def end(self) -> None:
        """Note the end of the input. As in Redis, the commands received still run, up to one that blocks."""
        self._has_ended = True
        self.advance()

    def close(self) -> None:
        """Drop the client now."""
        if self.is_closed:
            return
        self.is_closed = self._has_ended = True
        self._queued.clear()
        self._release()
        self._output.close()

    def _release(self) -> None:
        self._forget_id()
        own, self._own, self._upstream = self._own, None, None
        if own is not None:
            own.retire()

    def advance(self) -> None:
        """Pass on the replies that have arrived, and run further commands."""
        if self.is_closed:
            return
        replies = self._replies
        failed = replies.collect()
        if failed is not None and isinstance(failed.error, AuthenticationError) and self.state.login:
            # The login is no longer valid. The client may know a new password when it reconnects.
            self._stop_reading()
        if self._queued or self._transaction is not None:
            self._run_queued()
        is_finished = self._has_ended and (self._blocks or not (self._queued or replies.due))
        error = self._parser.error
        if is_finished and error is not None and not (self._blocks or self._parser.hostile):
            replies.say(b"-ERR %b\r\n" % error)
        if data := replies.output():
            self._output.write(data)
        if replies.failures:
            self._clients.failures += replies.failures
            replies.failures = 0
        if is_finished:
            self.close()

    def _stop_reading(self) -> None:
        self._has_ended, self.queued_bytes, self._transaction = True, 0, None
        self._queued.clear()

    def take_push(self, reply: Any) -> bool:
        """Take a reply of the dedicated connection if it is a message; see `client.call.Listener`."""
        frame: bytes = reply
        if frame.startswith(b">"):
            # The first element names the kind. Confirmations are the replies to SUBSCRIBE and its relatives.
            is_push = not frame[:64].split(b"\r\n", 3)[2].endswith(b"subscribe")
        elif frame.startswith(b"+"):
            is_push = self._expects_commands and frame[1:2].isdigit()
        else:
            is_push = self._expects_messages and frame.startswith(_MESSAGES)
        if is_push:
            self._replies.push(frame)
        return is_push

    def disconnected(self) -> None:
        """End a client that CLIENT KILL meant, or make its cache safe after invalidations may be lost."""
        self._forget_id()
        if self._redirects or self._clients.upstreams.clock() < self._clients.killed_at + KILL_SECONDS:
            self._stop_reading()
        elif self.state.tracking and self.state.resp3:
            self._replies.push(_FLUSH)

    def shut_out(self) -> None:
        """End a client whose state no node accepts any longer, for example after its user was deleted."""
        if self.state.listens:
            self._stop_reading()

    def _forget_id(self) -> None:
        if self._clients.by_id.get(self._id) is self:
            del self._clients.by_id[self._id]
        self._id = b""

    # ------------------------------------------------------------------ reads and writes

    def _run_queued(self) -> None:
        queued, replies = self._queued, self._replies
        while queued and replies.has_room and not (self._waits or self.is_congested):
            argv = queued.popleft()
            route = route_of(argv)
            if self._transaction is not None:
                started = self._continue_transaction(self._transaction, argv, route)
            elif route == OTHER:
                started = self._run_other(name_of(argv[0]), argv)
            else:
                started = self._run(argv, route)
            if not started:
                queued.appendleft(argv)
                break
            self.queued_bytes = max(0, self.queued_bytes - _memory(argv))
        transaction = self._transaction
        if transaction is not None and transaction.unanswered and not (queued or self._waits):
            self._dry_run(transaction)
        self._output.progressed()

    def _run(self, argv: list[bytes], route: int) -> bool:
        """Send a command that neither blocks nor changes the connection. Return False if it has to wait."""
        in_session = route == WRITE and not self._only_listens
        if in_session and self._replies.reads:
            return False
        if route == READ and self._queued and not (self._replies.reads or self.state.listens):
            in_session = self._is_write_near()
        pending = self._submit(self._choose(), unchecked(_ONCE if in_session else _READ, argv))
        pending.holds_writes = not in_session and route != ASK
        self._replies.expect(pending)
        return True

    def _is_write_near(self) -> bool:
        left = NEAR_COMMANDS
        for argv in self._queued:
            route = route_of(argv)
            left -= 1
            if route != READ or not left:
                return route == WRITE
        return False

    @property
    def _only_listens(self) -> bool:
        """Tell whether the node refuses all commands but those of Pub/Sub, even SESSION and ONCE."""
        return self._expects_messages and not self.state.resp3

    def _choose(self) -> Upstream:
        """Return the connection for the next command. All commands in flight use one, for their order."""
        upstream = self._upstream
        if upstream is None or (self._own is None and not self._replies.due):
            upstream = self._upstream = self._clients.upstreams.shared(self._identity)
        return upstream

    def _submit(self, upstream: Upstream, command: Command, leading: int = 0) -> Pending:
        if self._caching and upstream is self._own and (command.lead or not command.led):
            command.precede(self._caching, 1)
            self._caching = b""
        shows, self._shows = self._shows, self._shows_later
        return Pending(upstream.submit(command, self), shows, leading if shows else 0)

    def _say(self, reply: bytes) -> None:
        shows, self._shows = self._shows, self._shows_later
        if shows:
            self._replies.say(reply)

    def _run_alone(
        self, upstream: Upstream, command: Command, then: Callable[[Pending, Call], None], leading: int = 0
    ) -> Pending:
        """Send a command that later ones wait for, and call `then` when it has finished."""
        pending = self._submit(upstream, command, leading)
        pending.then, self._waits = partial(self._ended, then), True
        self._replies.expect(pending)
        return pending

    def _ended(self, then: Callable[[Pending, Call], None], pending: Pending) -> None:
        assert pending.call is not None
        self._waits = False
        then(pending, pending.call)

    def _dedicate(self) -> Upstream:
        """Return the dedicated connection. None of the client's commands may be in flight."""
        own = self._own
        if own is None:
            own = self._own = self._upstream = self._clients.upstreams.dedicated(self.state, self)
            own.core.listener = self
        return own

    # ------------------------------------------------------------------ other commands

    def _run_other(self, name: bytes, argv: list[bytes]) -> bool:
        """Run a command of the route `OTHER`. Return False if it has to wait."""
        if name == b"MULTI" and len(argv) == 1 and not self._only_listens:
            self._transaction = Transaction()
            return True
        if name == b"CLIENT" and self._own is None and _is_setinfo(argv):
            self.state.apply(argv)  # libraries send this on every connection, so it must not need its own
            self._say(_OK)
            return True
        if self._replies.due:
            return False
        if name == b"QUIT":
            self._say(_OK)
            self._stop_reading()
        elif name == b"RESET" and len(argv) == 1:
            self._reset()
        elif name == b"HEARTBEAT":
            self._say(b"-ERR unknown command 'HEARTBEAT': this is a proxy\r\n")
        elif name in routes.STATEFUL and (name != b"UNWATCH" or self._own is not None):
            self._change_own(name, argv)
        elif self._only_listens:
            self._run(argv, ASK)
        elif name in (b"AUTH", b"HELLO", b"SELECT"):
            self._change_identity(name, argv)
        elif name == b"CLIENT" and len(argv) > 1:
            self._run_client(name_of(argv[1]), argv)
        elif name in CONNECTION_STATE:
            self._run(argv, ASK)  # it fails, such as an EXEC without MULTI, or does nothing
        else:
            self._run_operation(name, argv)
        return True

    def _reset(self) -> None:
        self._release()
        self.state.apply([b"RESET"])
        self._identity, self._transaction, self._caching = ANONYMOUS, None, b""
        self._expects_messages = self._expects_commands = self._redirects = False
        self._shows, self._shows_later = self._shows or not self._shows_later, True
        self._say(b"+RESET\r\n")

    def _change_identity(self, name: bytes, argv: list[bytes]) -> None:
        """Run AUTH, HELLO or SELECT on a connection that already has the state which the command asks for."""
        if self._own is not None or (name == b"HELLO" and b"SETNAME" in [name_of(word) for word in argv]):
            self._change_own(name, argv)
            return
        wanted = deepcopy(self.state)
        try:
            wanted.apply(argv)
        except (IndexError, ValueError):
            wanted = self.state  # the node refuses the command too
        # The command is sent even if that connection is logged in, since the password may have changed.
        upstream = self._clients.upstreams.shared((wanted.login, wanted.resp3, wanted.database))
        self._run_alone(upstream, unchecked(_READ, argv), partial(self._changed, argv))

    def _change_own(self, name: bytes, argv: list[bytes]) -> None:
        """Run a command that changes the state of the dedicated connection."""
        own, command = self._dedicate(), unchecked(_READ, argv)
        self._expects_commands = self._expects_commands or name == b"MONITOR"
        if name not in SUBSCRIBING:
            self._run_alone(own, command, partial(self._changed, argv))
            return
        if not self.state.resp3:
            self._expects_messages = True
            own.core.end_session(self._clients.upstreams.clock())  # it could not be renewed
        command.led = self.state.confirmations(argv) - 1
        self._shows = True  # CLIENT REPLY does not suppress confirmations
        self._run_alone(own, command, partial(self._changed, argv), command.led)

    def _changed(self, argv: list[bytes], pending: Pending, call: Call) -> None:
        """Follow a command that may have changed the connection's state."""
        state, login = self.state, self.state.login
        if call.error is None:
            state.apply(argv)
        elif not isinstance(call.error, CommandError) and self._own is not None:
            self._stop_reading()  # the command timed out, so the state of the node's connection is unknown
        if state.login != login:
            self._clients.upstreams.logged_in(state.login)
        self._identity = state.login, state.resp3, state.database
        self._expects_messages = bool(state.subscriptions) and not state.resp3
        self._expects_commands = state.monitors
        if self._own is not None:
            self._own.follow(state, bool(self._id))

    def _run_client(self, subcommand: bytes, argv: list[bytes]) -> None:
        mode = name_of(argv[2]) if len(argv) == 3 else b""
        if subcommand == b"REPLY" and mode in (b"ON", b"OFF", b"SKIP"):
            self._shows_later = mode == b"ON" or (mode == b"SKIP" and self._shows_later)
            self._shows = mode == b"ON"
            if self._shows:
                self._say(_OK)
        elif subcommand in routes.OF_CONNECTION:
            then = partial(self._client_answered, subcommand, argv)
            self._run_alone(self._dedicate(), unchecked(_READ, argv), then)
        elif subcommand == b"KILL":
            self._clients.killed_at = self._clients.upstreams.clock()
            self._run_alone(self._dedicate(), unchecked(Kind.PLAIN, argv), self._killed)
        elif subcommand in routes.ON_OTHERS:
            self._replies.expect(self._submit(self._dedicate(), unchecked(Kind.PLAIN, argv)))
        else:
            self._run(argv, ASK)

    def _killed(self, pending: Pending, call: Call) -> None:
        if call.error is None and call.reply != b":0\r\n":
            self._clients.killed_at = self._clients.upstreams.clock()

    def _client_answered(self, subcommand: bytes, argv: list[bytes], pending: Pending, call: Call) -> None:
        if call.error is None and subcommand == b"ID":
            self._id = call.reply[1:-2]
            self._clients.by_id[self._id] = self
        elif call.error is None and subcommand == b"CACHING":
            self._caching = encode_command(argv)
        elif call.error is None and subcommand == b"TRACKING":
            self._note_redirect(argv)
        self._changed(argv, pending, call)

    def _note_redirect(self, argv: list[bytes]) -> None:
        words = [name_of(word) for word in argv]
        self._redirects = words[2] == b"ON" and b"REDIRECT" in words[:-1]
        if not self._redirects:
            return
        target = self._clients.by_id.get(argv[words.index(b"REDIRECT") + 1])
        if target is None or target._own is None or self._own is None:
            return
        target._redirects = True
        if target._own.core.server != self._own.core.server:
            target.close()  # its id is that of another node, so both must connect again
            self._stop_reading()

    # ------------------------------------------------------------------ blocking commands

    def _run_operation(self, name: bytes, argv: list[bytes]) -> None:
        """Run a command that may block, or an administrative one."""
        if name in (b"CHANGES", b"ONCE"):  # both may block, and are safe to retry
            command = unchecked(_READ, argv)
            command.seconds = inf
            self._block(command, None)
            return
        try:
            operation = operations.execute(*argv)
        except UsageError as error:
            self._say(b"-ERR too large: %b\r\n" % str(error).encode())
            return
        command, upstreams = operation.command, self._clients.upstreams
        if operation.wait is not None:
            rounds = Rounds(operation.wait, self._dedicate().core.options, upstreams.clock())
            assert rounds.command is not None
            self._block(rounds.command, rounds)
        elif command.seconds:
            self._block(command, None)
        elif command.kind is Kind.PLAIN:
            self._replies.expect(self._submit(self._dedicate(), command))
        else:
            self._run(argv, WRITE if command.kind is _ONCE else routes.SCAN)

    def _block(self, command: Command, rounds: Rounds | None) -> None:
        self._blocks = True
        self._run_alone(self._dedicate(), command, partial(self._unblocked, rounds))

    def _unblocked(self, rounds: Rounds | None, pending: Pending, call: Call) -> None:
        self._blocks, now = False, self._clients.upstreams.clock()
        if rounds is None:
            return
        if call.error is None:
            reply = None if call.reply in _NULLS else call.reply
            rounds.answered(decode_frame(reply) if rounds.is_resolving else reply, now)
        elif isinstance(call.error, CommandError):
            rounds.refused(now)
        else:
            return
        if rounds.command is not None:
            self._shows, pending.shows_last = pending.shows_last, False
            self._block(rounds.command, rounds)

    # ------------------------------------------------------------------ transactions

    def _continue_transaction(self, transaction: Transaction, argv: list[bytes], route: int) -> bool:
        """Take a command after MULTI. Return False if it has to wait."""
        name = name_of(argv[0]) if route == OTHER else b""
        if name == b"EXEC" or (name == b"ONCE" and len(argv) > 4 and name_of(argv[4]) == b"EXEC"):
            return self._execute(transaction, argv)
        ends = name == b"QUIT" or (name in (b"DISCARD", b"RESET") and len(argv) == 1)
        if transaction.unanswered and (ends or transaction.is_too_large or self._shows != self._shows_later):
            self._dry_run(transaction)
            return False
        if ends:
            if self._replies.due:
                return False
            self._transaction = None
            return self._run_other(*((b"UNWATCH", [b"UNWATCH"]) if name == b"DISCARD" else (name, argv)))
        if transaction.is_too_large:
            transaction.discard_commands()
            self._say(_TOO_LARGE)
        else:
            transaction.add(argv, route)
        return True

    def _dry_run(self, transaction: Transaction) -> None:
        # This never uses the dedicated connection, where DISCARD would end a WATCH.
        upstream, leading = self._clients.upstreams.shared(self._identity), transaction.unanswered
        self._run_alone(upstream, transaction.dry_run(), self._dry_run_ended, leading).shows_last = False

    def _dry_run_ended(self, pending: Pending, call: Call) -> None:
        if isinstance(call.error, AuthenticationError) and not self.state.login:
            self._transaction = None  # MULTI itself was refused
        elif call.error is not None:
            self._stop_reading()  # the client can't tell whether it is inside a transaction

    def _execute(self, transaction: Transaction, argv: list[bytes]) -> bool:
        changes = transaction.select is not None or self.state.watched is not None
        if self._replies.reads or (self._replies.due and (changes or transaction.is_too_large)):
            return False
        if transaction.is_too_large and not transaction.unanswered:
            self._transaction = None
            self._say(_ABORTED)
            self._run_unseen([b"UNWATCH"])
            return True
        self._transaction, command = None, transaction.whole(argv)
        if changes:
            then = partial(self._executed, transaction.select)
            self._run_alone(self._choose(), command, then, transaction.unanswered)
        else:
            pending = self._submit(self._choose(), command, transaction.unanswered)
            pending.holds_writes = command.kind is _READ
            self._replies.expect(pending)
        return True

    def _executed(self, select: list[bytes] | None, pending: Pending, call: Call) -> None:
        self.state.watched = None
        self._changed([b"EXEC"], pending, call)
        if select is not None and call.error is None and call.reply not in _NULLS:
            self._run_unseen(select)  # a transaction in a session leaves its connection's database as it was

    def _run_unseen(self, argv: list[bytes]) -> None:
        """Run a command next, without passing on its reply."""
        self._queued.appendleft(argv)
        self.queued_bytes += _memory(argv)
        self._shows = False


def _memory(argv: list[bytes]) -> int:
    size = _COMMAND_BYTES
    for word in argv:
        size += len(word)
    return size


def _is_setinfo(argv: list[bytes]) -> bool:
    """Tell whether a CLIENT command is a valid SETINFO."""
    if len(argv) != 4 or name_of(argv[1]) != b"SETINFO" or name_of(argv[2]) not in (b"LIB-NAME", b"LIB-VER"):
        return False
    return len(argv[3]) <= _SETINFO_BYTES_MAX and all(0x21 <= byte <= 0x7E for byte in argv[3])
