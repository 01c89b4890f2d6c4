"""Turns one connection's parsed commands into a request to the replica, without touching a socket.

Most input has only data commands of one kind, either reads or writes. It is a request as it stands, whatever
its session, database and user. Other input is split into `CommandGroup`s, which keep writes, reads and the
node's own replies in order.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.apply.runners import refuse_once
from balsadb.kv.commands.table import COMMANDS, Kind, lookup, wrong_arity
from balsadb.kv.protocol.batch import EXEC
from balsadb.protocol.errors import EXEC_WITHOUT_MULTI, NOT_ONCE
from balsadb.protocol.limits import SHOWN_BYTES_MAX
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import inner_name, unwrap_once
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.parser import NO_MEMORY
from balsadb.server.auth.passwords import DEFAULT
from balsadb.server.clients.commands.pubsub import SUBSCRIBING
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState, Replies, TrackingState
from balsadb.server.clients.context.replies import unknown_command, word
from balsadb.server.clients.dispatch.command_group import (
    CommandGroup,
    prefixed,
    read_prefix,
    unchanged,
)
from balsadb.server.clients.dispatch.handling import Handling, handling_of
from balsadb.server.clients.dispatch.node_commands import NodeCommands
from balsadb.server.clients.dispatch.transaction import Transactions
from balsadb.server.telemetry.counters import CommandCounts

# Enum members are cached in globals, because looking one up for every command is measurably slow.
_LOCAL: Final = Kind.LOCAL
_TRANSACTION: Final = Kind.TRANSACTION
_ALL: Final = Replies.ALL
_READ: Final = RequestKind.READ
_STALE_READ: Final = RequestKind.STALE_READ
_DEFAULT: Final = DEFAULT
_ONCE: Final = COMMANDS[b"ONCE"]
_BLMPOP: Final = COMMANDS[b"BLMPOP"]
_QUICK_ARGUMENTS_MAX: Final = 64

_ONLY_LISTENING: Final = (
    b"ERR Can't execute '%b': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed "
    b"in this context"
)


def _may_block(handling: Handling, argv: list[bytes]) -> bool:
    """Tell whether a command may wait. XREAD and XREADGROUP without BLOCK can be pipelined."""
    if handling.inner is not None:
        return handling.inner.waits
    command = handling.command
    return command.waits and (command.group != b"stream" or any(word(one) == b"BLOCK" for one in argv))


class Dispatcher:
    """Makes requests and groups of the commands of one connection."""

    __slots__ = (
        "_asker",
        "_born",
        "_counts",
        "_database",
        "_node",
        "_permits",
        "_prefix",
        "_state",
        "_user",
        "_view",
        "transactions",
    )

    def __init__(
        self,
        state: ClientState,
        view: NodeView,
        counts: CommandCounts,
        log_out: Callable[[], None] | None = None,
        is_open: bool = True,
    ) -> None:
        """`log_out` is called for RESET; if it is None, the connection has no password checks.

        `is_open` is True if `default` needs no password.
        """
        self._state = state
        self._view = view
        self._counts = counts
        self.transactions = Transactions(state, view, counts)
        self._node = NodeCommands(state, view, counts, self.transactions, log_out, is_open)
        self._user = _DEFAULT
        self._born = 0
        self._permits: Callable[[list[list[bytes]]], bool] | None = None
        self._database = 0
        self._asker: tuple[bytes, int, int] | None = None
        self._prefix: list[bytes] = []
        """`_asker` tags a write with the user and `_database`, and `_prefix` a read (rule S7)."""

    def set_user(self, user: bytes, born: int, permits: Callable[[list[list[bytes]]], bool] | None) -> None:
        """Set whose requests `make_request` makes, and the check that their commands must pass."""
        self._user = user
        self._born = born
        self._permits = permits
        self._update_tags()

    def _update_tags(self) -> None:
        database = self._database = self._state.database
        self._asker = (self._user, self._born, database) if self._born or database else None
        self._prefix = read_prefix(self._user, self._born, database)

    def make_request(self, commands: list[list[bytes]], order: ConnectionOrder) -> Request | None:
        """Return the request for permitted data commands of one kind. For others, only return None."""
        state = self._state
        if self.transactions.current is not None:
            return None
        if state.subscribed or state.tracking is not None or state.replies is not _ALL:
            return None
        first: Handling | None = None
        is_uniform = True
        size = 0
        for argv in commands:
            handling = handling_of(argv)
            if handling is None or not handling.is_data or not handling.least <= len(argv) <= handling.most:
                return None
            if first is None:
                first = handling
            elif handling is not first:
                if handling.kind is not first.kind or self._go_apart(first, handling):
                    return None
                is_uniform = False
            for argument in argv:  # in compiled code this loop is ten times as fast as `sum`
                size += len(argument)
        if first is None or (self._permits is not None and not self._permits(commands)):
            return None
        state.last_command = argv[0]
        count = len(commands)
        if is_uniform:  # `_count`, inlined because this runs for every chunk of input
            self._counts.received[first.command.name] += count
            if first.inner is not None:
                self._counts.add_wrapped(first.inner, count)
        else:
            for argv in commands:
                self._count(handling_of(argv), 1)
        if state.database != self._database:
            self._update_tags()
        request = Request(order, first.kind, commands, (), count, size)
        request.context = state.resp3
        if first.kind is not _READ:
            request.asker = self._asker
            return request
        if state.readonly:
            request.kind = _STALE_READ
        if self._asker is not None:
            request.commands = prefixed(self._prefix, commands)
        return request

    def as_quick_read(self, argv: list[bytes]) -> list[bytes] | None:
        """Return a permitted quick read as the state machine takes it. For others, only return None."""
        handling = handling_of(argv)
        if handling is None or not handling.is_quick or not handling.least <= len(argv) <= handling.most:
            return None
        if len(argv) > _QUICK_ARGUMENTS_MAX or not self.may_answer_at_once(argv):
            return None
        if self._state.database != self._database:
            self._update_tags()
        return argv if self._asker is None else self._prefix + argv

    def may_answer_at_once(self, argv: list[bytes]) -> bool:
        """Tell whether a command is permitted, and no state of the connection affects it."""
        state = self._state
        if self.transactions.current is not None or state.subscribed or state.replies is not _ALL:
            return False
        if state.tracking is not None and state.tracking.caching:
            return False
        return self._permits is None or self._permits([argv])

    def count_quick_read(self, argv: list[bytes]) -> None:
        """Count a command that was answered without a request."""
        self._state.last_command = argv[0]
        self._count(handling_of(argv), 1)

    def dispatch(self, commands: list[list[bytes]], user: bytes = _DEFAULT, born: int = 0) -> CommandGroup:
        """Make a group from the start of a non-empty command list; its `taken` says how many it consumed.

        `user` and `born` are the caller's name and the log index at which that user was created.
        """
        if self._state.subscribed and self._state.only_listens:
            return self._dispatch_subscribed(commands[0])
        group = CommandGroup(self._state)
        if self._state.replies is not _ALL:
            commands = self._suppress_replies(group, commands)
        if self._state.tracking is not None:
            commands = self._track(group, self._state.tracking, commands)
        transactions = self.transactions
        previous: Handling | None = None
        for argv in commands:
            handling = handling_of(argv)
            taken = group.taken
            if handling is not previous and taken and self._go_apart(previous, handling):
                break
            previous = handling
            group.taken = taken + 1
            self._state.last_command = argv[0]
            if handling is None:
                self._refuse_unknown(group, argv)
            elif not handling.least <= len(argv) <= handling.most:
                transactions.refuse(group, wrong_arity(handling.command.name), argv)
            elif handling.command.kind is _TRANSACTION or (
                transactions.current is not None and handling.is_queued
            ):
                transactions.take(group, handling.command, argv)
            elif handling.is_data:
                group.add(handling.command, argv, self._view)
            else:
                self._take_other(group, handling, argv)
            self._count(handling, group.taken - taken)  # 0 if the command is left for the next group
            if group.ended:
                break
        if group.special is not None and group.answers > 1:
            group.wrap_transaction()
        if born or group.database:
            group.sign(user, born)
        return group

    def _take_other(self, group: CommandGroup, handling: Handling, argv: list[bytes]) -> None:
        """Add a command that is neither a data command nor part of a transaction."""
        command = handling.command
        if command.kind is _LOCAL or (command.subcommands and self._node.is_needed(command, argv)):
            self._node.take(group, command, argv)
        elif command is _ONCE and handling.inner is None:
            self.transactions.refuse(group, _refuse_once(argv), argv)
        elif not _may_block(handling, argv):
            group.take(command, argv, self._view)
        elif group.stands_alone():
            if command is _BLMPOP and word(argv[-1]) == b"NOPOP":
                group.add_read([command.name, *argv[1:]])  # it only waits, so it needs no log entry
                group.size += sum(len(argument) for argument in argv)
            else:
                group.take(command, argv, self._view)
            group.waits = True
            group.then = unchanged

    def _count(self, handling: Handling | None, number: int) -> None:
        if handling is None:
            self._counts.add(None, number)
            return
        self._counts.received[handling.command.name] += number
        if handling.inner is not None and self.transactions.current is None:
            self._counts.add_wrapped(handling.inner, number)

    def _go_apart(self, one: Handling | None, other: Handling | None) -> bool:
        """Tell whether two different commands need a request each, because one is relayed."""
        if (one is not None and one.may_be_relayed) or (other is not None and other.may_be_relayed):
            return self._view.shards.ownership.relayed != 0
        return False

    def _refuse_unknown(self, group: CommandGroup, argv: list[bytes]) -> None:
        self._state.last_command = b""
        self.transactions.refuse(group, unknown_command(argv), argv)
        if argv[0] == NO_MEMORY:
            group.local_replies().retry = group.ended = True

    def _dispatch_subscribed(self, argv: list[bytes]) -> CommandGroup:
        """Dispatch a command of a RESP2 client that has Pub/Sub subscriptions.

        Most commands are rejected, because the client could not tell their replies from Pub/Sub messages.
        """
        group = CommandGroup(self._state)
        group.taken, group.ended = 1, True
        command = lookup(argv[0])
        self._state.last_command = argv[0]
        self._counts.add(command, 1)
        if command is None or not command.check_arity(len(argv)):
            refusal = unknown_command(argv) if command is None else wrong_arity(command.name)
            self.transactions.refuse(group, refusal, argv)
        elif command.name == b"PING":
            group.say(self._state, self._counts, [b"pong", argv[1] if len(argv) > 1 else b""])
        elif command.name in SUBSCRIBING or command.name in (b"QUIT", b"RESET"):
            self._node.take(group, command, argv)
        elif command.name == b"CLERK" and self._state.position is not None:
            self._node.take(group, command, argv)  # the end of a subscriber's handshake
        else:
            refusal = ErrorReply(_ONLY_LISTENING % argv[0][:SHOWN_BYTES_MAX].lower())
            self.transactions.refuse(group, refusal, argv)
        return group

    def refuse(self, argv: list[bytes], refusal: ErrorReply) -> CommandGroup:
        """Return a group that rejects one command, for which the user lacks the ACL permission."""
        group = CommandGroup(self._state)
        if self._state.replies is not _ALL:
            self._suppress_replies(group, [argv])
        group.taken, group.ended = 1, True
        self._state.last_command = argv[0]
        self._counts.add(lookup(argv[0]), 1)
        self.transactions.refuse(group, refusal, argv)
        return group

    def _track(
        self, group: CommandGroup, tracker: TrackingState, commands: list[list[bytes]]
    ) -> list[list[bytes]]:
        """Set whether CLIENT TRACKING covers a group's reads; return the commands the group may take.

        CLIENT CACHING applies to the next command, or to the whole of the next transaction.
        """
        group.tracker = tracker if tracker.remembers else None
        if not tracker.caching:
            return commands
        name = word(commands[0][0])
        if name == b"ONCE":
            name = word(inner_name(commands[0]))
        queued = self.transactions.current is not None and name not in (EXEC, b"DISCARD")
        tracker.caching = queued or name in (b"MULTI", b"CLIENT")
        return commands[:1]

    def _suppress_replies(self, group: CommandGroup, commands: list[list[bytes]]) -> list[list[bytes]]:
        """Suppress a group's replies; return the affected commands: all after REPLY OFF, one after SKIP."""
        group.silent = True
        if self._state.replies is Replies.NONE:
            return commands
        self._state.replies = _ALL
        return commands[:1]


def _refuse_once(argv: list[bytes]) -> ErrorReply:
    """Return the error for a ONCE that can never run, so that it is rejected before it reaches the log.

    An unknown inner command might be a password, which must not be logged.
    """
    name = inner_name(argv)
    if len(name) == len(EXEC) and name.upper() == EXEC:
        return EXEC_WITHOUT_MULTI
    inner = unwrap_once(argv)
    return unknown_command(inner) if lookup(name) is None else refuse_once(inner) or NOT_ONCE
