"""A Redis connection that survives a move to another node: commands in, encoded replies out, in order.

Reads and writes are pipelined. A command that blocks or changes the connection's state runs alone, so that
the state to restore after a move is always known. Apart from sessions and CLERK, which need no permission, a
node gets only the commands that the client has sent, and those of the `Policy`.
"""

from __future__ import annotations

from functools import partial
from math import inf
from typing import Any, Final

from balsadb.client.core.call import Call, Resumption
from balsadb.client.core.shard.direct import DirectPath
from balsadb.client.failover.blocking import BlockingCommands
from balsadb.client.failover.held_call import HeldCall
from balsadb.client.failover.pipeline import Pipeline, direct_commands
from balsadb.client.failover.policy import Policy
from balsadb.client.failover.position import RESUMED, SubscriberPosition
from balsadb.client.failover.pushes import FLUSH, as_push, is_published
from balsadb.client.failover.replies import (
    LARGE_REPLY_BYTES,
    Pending,
    Replies,
    may_have_written,
)
from balsadb.client.failover.routes import (
    ASK,
    OF_NODES,
    ON_OTHERS,
    OTHER,
    name_of,
    route_of,
)
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState
from balsadb.client.failover.state_commands import StateCommands, logs_in
from balsadb.client.failover.transaction import EXEC, OK, Transaction
from balsadb.client.failover.transaction_commands import TransactionCommands
from balsadb.client.protocol.administration import pin_for
from balsadb.client.protocol.encoding import CONNECTION_STATE, Kind, unchecked
from balsadb.client.protocol.error_classes import is_wrong_password
from balsadb.errors import AuthenticationError

WRONG_PASSWORDS_MAX: Final = 3
DIRECT_COMMANDS_MAX: Final = 256
"""Longer pipelines are hardly ever small enough for the direct path, and would be encoded in vain."""
_FOR_NODES: Final = b"-ERR unknown command '%b': it is for connections straight to a node\r\n"


class FailoverConnection:
    """Runs commands through a `Router` with raw replies.

    Call `advance` after `enqueue` and after every event of the core, and then `take_ready`.
    """

    def __init__(
        self, state: ConnectionState, policy: Policy, by_id: dict[bytes, FailoverConnection]
    ) -> None:
        """`by_id` has the program's connections that know their CLIENT ID."""
        self.core = policy.core
        self.state = state
        self.policy = policy
        self.was_not_resumed = False
        """Set when a subscriber has ended because no node has its messages."""
        self.pushed_bytes = 0
        """Total size of the messages received."""
        self.replies = Replies(state)
        self.pipeline = Pipeline(policy, state, self.replies)
        self.queued = self.pipeline.queued
        self._position = SubscriberPosition(state, self.replies)
        self._state_commands = StateCommands(self.pipeline, self._position, self._follow_client)
        self._blocking = BlockingCommands(self.pipeline)
        self.transactions = TransactionCommands(self.pipeline, self._state_commands)
        self._held_call = HeldCall(self.pipeline)
        self._direct_transaction: Transaction | None = None
        self._by_id = by_id
        self._wrong_passwords = 0
        self._redirects = False
        """True at both ends of a CLIENT TRACKING REDIRECT, whose client id does not survive a move."""
        state.set_client_id(b"")
        self.core.set_listener(self)
        self.pipeline.follow_state()

    @property
    def has_ended(self) -> bool:
        """Tell whether no more commands are taken."""
        return self.pipeline.has_ended

    @property
    def repeat_at(self) -> float:
        """When `advance` is due although the core has no event; infinity for never."""
        return self._held_call.repeat_at if self.replies.due else inf

    @property
    def is_idle(self) -> bool:
        """Tell whether every command has its reply in `ready`, or was taken from there."""
        return not (self.queued or self.replies.due)

    @property
    def is_blocked(self) -> bool:
        """Tell whether a command is in flight that may block."""
        return self.replies.alone is not None and self.replies.alone.call.wait is not None

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of an open transaction and of the commands in flight."""
        transaction = self.transactions.open
        return self.replies.bytes + (0 if transaction is None else transaction.memory_bytes)

    def enqueue(self, commands: list[list[bytes]]) -> None:
        """Take further commands, unless the connection has ended."""
        if not self.pipeline.has_ended:
            self.queued.extend(commands)

    def direct_path(self, now: float) -> DirectPath | None:
        """Return a shortcut for `send_directly`, if nothing here would affect the next commands."""
        if not (self.is_idle and self.pipeline.is_plain and self.transactions.open is None):
            return None
        return self.core.direct_path(now)

    def send_directly(self, path: DirectPath, commands: list[list[bytes]], now: float) -> bytes:
        """Return the bytes to write for data commands or one whole transaction; none for anything else."""
        if path.commands or len(commands) > DIRECT_COMMANDS_MAX:
            return b""
        transaction = self.transactions.of_data(commands) if len(commands) > 2 else None
        self._direct_transaction = transaction
        return path.send(
            direct_commands(commands) if transaction is None else [transaction.whole(EXEC, {})], now
        )

    def take_over(self, path: DirectPath, now: float) -> None:
        """End that shortcut, and await the replies to its commands. This precedes any other method."""
        transaction = self._direct_transaction
        self._direct_transaction = None
        then = None if transaction is None else partial(self.transactions.executed, transaction)
        for call in path.end(now, self.policy.timeout, self.policy.owner):
            self.policy.has_written = False
            self.replies.expect(call, call.session is None, then)

    def take_ready(self) -> list[bytes]:
        """Remove and return the replies and messages that are ready."""
        return self.replies.take_ready() if self.replies.ready else []

    def stop_repeating(self) -> None:
        """Repeat no failed call from now on, whatever the policy says."""
        self._held_call.give_up()

    # ------------------------------------------------------------------ events

    def advance(self, now: float, has_more: bool = False) -> None:
        """Take the replies that have arrived, and run further commands. With `has_more` others follow."""
        self.policy.now = now
        replies = self.replies
        due = replies.due
        while True:
            while due and (call := due[0].call).done:
                if calls := replies.pass_on_plain():
                    self._note_finished(calls, has_more or self.transactions.open is not None)
                elif replies.is_shared and isinstance(call.error, AuthenticationError):
                    self.stop_sharing()  # that connection's login is stale, which this client's may not be
                elif call.error is None or not self._held_call.holds(call, now):
                    self._finish(has_more)
                elif due[0].call is call:
                    return  # its next attempt is not due yet
            if not self.queued:
                break
            self._run_queued(has_more)
            if not (due and due[0].call.done):  # the policy may have failed a call at once
                break
        transaction = self.transactions.open
        if transaction is None or has_more or self.has_ended or self.policy.is_held:
            return
        if transaction.is_unanswered and self.is_idle:  # the pipeline ends inside it
            self.transactions.dry_run(transaction)

    def drop_queued(self) -> None:
        """Run no further commands. Those in flight still get their replies."""
        self.pipeline.end()

    def close(self) -> None:
        """Give up all commands. The core is left to the caller."""
        self.drop_queued()
        self._forget_id()
        for pending in [] if self.replies.is_shared else self.replies.due:
            self.policy.has_written = self.policy.has_written or may_have_written(pending.call)
            self.core.abandon(pending.call)
        self.replies.forget_due()
        self.core.listen(False)
        self.core.set_listener(None)

    def stop_sharing(self) -> None:
        """Send a command on the own connection, after a shared one has given it up without any effect."""
        if self.replies.is_shared:
            self.replies.replace_oldest(self.policy.submit(self.replies.due[0].call.command))

    # ------------------------------------------------------------- `client.core.call.Listener`

    def take_push(self, reply: Any, tag: bytes) -> bool:
        """Take a reply if it is a message."""
        message = as_push(reply, tag, self.state.only_listens, self.state.may_monitor)
        if message:
            self.pushed_bytes += len(message)
            if is_published(message):
                self._position.take_message(message)
            else:
                self.replies.push(message)
        return bool(message)

    def take_position(self, position: bytes) -> None:
        """Pass on the messages before a position."""
        self._position.take_position(position)

    def connected(self, now: float) -> Resumption | None:
        """Let a subscriber resume at its position. End one that has none, since it would miss messages."""
        if self._position.is_lost:
            self.was_not_resumed = True
            self._hang_up()
        return self._position.resumption(now)

    def restored(self, reply: Any) -> None:
        """Note that a subscriber has resumed."""
        if reply == RESUMED:
            self._position.resumed()

    def disconnected(self) -> None:
        """Make the client's cache safe, since invalidations may be lost."""
        self._forget_id()
        self.state.move()
        self._position.disconnected()
        if self._redirects:
            self.drop_queued()
        elif self.state.caches:
            self.replies.push(FLUSH)

    def closed_by_node(self, killed: bool) -> None:
        """End a client that was killed, or a monitor that its node has dropped."""
        if self.state.monitors or (killed and (self.state.hears or not self.policy.outlives_kill)):
            self._hang_up()

    def _hang_up(self) -> None:
        for pending in self.replies.due:
            if not pending.call.done:
                pending.divert(self._close_at)
                if not self.replies.is_shared:
                    self.core.abandon(pending.call)
        self.drop_queued()

    def _close_at(self, pending: Pending) -> list[bytes]:
        self.close()
        return []

    def shut_out(self, is_not_kept: bool) -> None:
        """End a client whose state no node accepts any longer, for example after its user was deleted."""
        self.was_not_resumed = is_not_kept
        for pending in self.replies.due if is_not_kept else ():
            pending.divert(self._close_at)  # as on Redis, a subscriber loses its connection without a word
        self.drop_queued()

    # ------------------------------------------------------------------ CLIENT ID

    def _follow_client(self, argv: list[bytes], reply: bytes) -> None:
        words = [name_of(word) for word in argv]
        if words[1] == b"ID":
            self.state.set_client_id(reply[1:-2])
            self._by_id[self.state.client_id] = self
        elif words[1] == b"TRACKING":
            self._redirects = words[2] == b"ON" and b"REDIRECT" in words[:-1]
            target = self._by_id.get(argv[words.index(b"REDIRECT") + 1]) if self._redirects else None
            if target is not None:
                target._take_redirect(self)

    def _take_redirect(self, source: FailoverConnection) -> None:
        self._redirects = True
        if source.core.status.server != self.core.status.server:  # the id is that of another node
            source.drop_queued()
            self.drop_queued()

    def _forget_id(self) -> None:
        if self._by_id.get(self.state.client_id) is self:
            del self._by_id[self.state.client_id]
        self.state.set_client_id(b"")

    # ------------------------------------------------------------------ finishing commands

    def _note_finished(self, calls: list[Call], has_more: bool) -> None:
        if not self.policy.note_finished(calls, has_more or len(self.queued) > 0):
            self.drop_queued()

    def _finish(self, has_more: bool) -> None:
        replies = self.replies
        was_alone = replies.alone is not None
        pending = replies.take_oldest()
        call = pending.call
        ready = replies.ready
        # The commands of an open transaction are not in the queue. Its own calls run alone.
        self._note_finished([call], has_more or not (was_alone or self.transactions.open is None))
        if call.error is not None and self.policy.ends_at(call):
            self.close()
        else:
            if was_alone:
                self.core.pin(self.state.is_pinned)
            if call.error is None and pending.then is None and len(call.reply) >= LARGE_REPLY_BYTES:
                self.policy.stop_sharing()
            output = pending.reply() if pending.then is None else pending.then(pending)
            ready += self.policy.answer(pending, output)
            if isinstance(call.error, AuthenticationError):
                self._not_logged_in(call)
        if call.is_open and call.session is not None and self.state.caches:
            ready.append(FLUSH)  # the session's reply may be older than the flush at the move
        if pending.after is not None:
            ready += pending.after

    def _not_logged_in(self, call: Call) -> None:
        """End a client whose connection a node closes: its user is gone, or it guesses passwords."""
        is_login = call.command.name in (b"AUTH", b"HELLO")
        self._wrong_passwords += is_login and is_wrong_password(call.refusal)
        if self._wrong_passwords >= WRONG_PASSWORDS_MAX or (self.state.login and not is_login):
            self.close()

    # ------------------------------------------------------------------ starting commands

    def _run_queued(self, has_more: bool) -> None:
        queued = self.queued
        replies = self.replies
        while queued and not self.policy.is_held and (not replies.due or replies.has_room):
            argv = queued.popleft()
            route = route_of(argv)
            transaction = self.transactions.open
            if transaction is not None:
                started = self.transactions.take(transaction, argv, route)
            elif route == OTHER:
                started = self._run_other(name_of(argv[0]), argv)
            else:
                is_lone = self.policy.shares and not (has_more or queued or replies.due)
                started = self.pipeline.run(argv, route, is_lone)
            if not started:
                queued.appendleft(argv)
                break
        if self._state_commands.is_unsubscribing:
            self._state_commands.announce_subscription()

    def _run_other(self, name: bytes, argv: list[bytes]) -> bool:
        """Run a command of the route `OTHER`. Return False if it has to wait."""
        if name == b"MULTI" and len(argv) == 1 and not self.state.only_listens:
            self.transactions.begin()
            return True
        if self.replies.due:
            return False
        if name == b"QUIT":
            self.replies.say(OK)
            self.drop_queued()
        elif name == b"RESET" and len(argv) == 1:
            self._redirects = False
            self.transactions.forget_user()
            self._state_commands.reset()
        elif name in OF_NODES:
            self.replies.say(self.policy.run_of_nodes(argv) or _FOR_NODES % name)
        elif name in SUBSCRIBING:
            self._state_commands.subscribe(argv)
        elif name == b"EXEC" and self.state.watched:
            self.transactions.execute_without_multi(argv)
        elif self.state.only_listens or name in (b"EXEC", b"DISCARD", b"MULTI"):
            self.pipeline.run(argv, ASK)  # it fails
        elif name == b"CLIENT" and len(argv) > 1 and name_of(argv[1]) in ON_OTHERS:
            command = unchecked(Kind.PLAIN, argv)
            command.pin = pin_for(argv)
            self.replies.expect(self.policy.submit(command))
        elif name in CONNECTION_STATE:
            if logs_in(name, argv):
                self.transactions.forget_user()
            self._state_commands.run(name, argv)
        else:
            self._blocking.run(name, argv)
        return True
