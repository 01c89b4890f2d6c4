"""Turns one connection's parsed commands into a `CommandGroup`, which becomes a request to the replica.

A `Dispatcher` belongs to one connection. It splits the commands into writes, reads and replies that are known
immediately, without touching a socket.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from os import urandom
from time import monotonic_ns
from typing import Final

from balsadb.kv.apply.runners import INSIDE, refuse_once
from balsadb.kv.commands import memory
from balsadb.kv.commands.raft import BARRIER
from balsadb.kv.commands.table import COMMANDS, Command, Kind, lookup, wrong_arity
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.protocol.errors import EXEC_WITHOUT_MULTI, SYNTAX_ERROR
from balsadb.kv.protocol.limits import SHOWN_BYTES_MAX
from balsadb.kv.protocol.reply import OK, ErrorReply, Reply, Status
from balsadb.kv.protocol.wrappers import OWN_SLOTS, SLOTS_READ, inner_name, unwrap_once
from balsadb.raft.types import NO_NODE
from balsadb.replica.requests.relayed import AWAIT_SUBSCRIPTIONS
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.parser import NO_MEMORY
from balsadb.server.auth.passwords import DEFAULT
from balsadb.server.clients.commands import acl, run
from balsadb.server.clients.commands.config import logged_form
from balsadb.server.clients.commands.connection import read_login
from balsadb.server.clients.commands.pubsub import SUBSCRIBING, awaits_relay, confirm_relayed
from balsadb.server.clients.commands.shards import logged_change
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState, Replies, TrackingState
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.context.replies import unknown_command, word
from balsadb.server.clients.dispatch.command_group import ClusterCommand, CommandGroup, UserChange
from balsadb.server.clients.dispatch.transaction import Transactions
from balsadb.server.telemetry.counters import UNKNOWN_COMMAND, CommandCounts

# Enum members are cached in globals, because looking one up for every command is measurably slow.
_READ: Final = Kind.READ
_WRITE: Final = Kind.WRITE
_TRANSACTION: Final = Kind.TRANSACTION
_ALL: Final = Replies.ALL
_ASK: Final = RequestKind.READ
_LOG: Final = RequestKind.WRITE
_DEFAULT: Final = DEFAULT

_BLOCKING: Final = frozenset(
    name for command in COMMANDS.values() if command.waits for name in (command.name, command.name.lower())
)
"""Names of the blocking commands, for recognizing them inside a ONCE."""

_ONLY_LISTENING: Final = (
    b"ERR Can't execute '%b': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed "
    b"in this context"
)

CHANGES: Final = frozenset({b"ADD", b"FINISH", b"REMOVE", b"REPLACE", b"TRANSFER"})
"""Subcommands of RAFT that change the membership, the feature level or the leader."""
_WITH_PASSWORDS: Final = frozenset({b"ACL", b"AUTH", b"HELLO"})
"""Commands that may carry a password."""
_ONCE: Final = COMMANDS[b"ONCE"]
_MEMORY: Final = COMMANDS[b"MEMORY"]
_OBJECT: Final = COMMANDS[b"OBJECT"]
_PUBLISH: Final = COMMANDS[b"PUBLISH"]
_ENDING: Final = frozenset({b"QUIT", b"RESET"})
"""Commands that run immediately even inside MULTI."""
_COPIES: Final = frozenset({b"WAIT", b"WAITAOF"})
"""Commands that block until more nodes have the connection's writes."""
_TRACKING_OPTIONS: Final = frozenset({b"TRACKING", b"CACHING"})
"""Subcommands of CLIENT that decide which keys of later commands are tracked."""
_OF_NODE: Final = memory.OF_NODE | {b"HELP"}
"""Subcommands of MEMORY that the node answers locally."""
_ABOUT_DEFAULT: Final = ([b"ACL.LIST"], [b"ACL.GETUSER", b"default"])
_RESET: Final = Status(b"RESET")
_PLAIN: Final = {
    name: command
    for command in COMMANDS.values()
    if command.kind in (_READ, _WRITE) and command is not _ONCE and command.group != b"scripting"
    if not (command.waits or command.subcommands or command.unlogged or command.is_for_all_slots)
    for name in (command.name, command.name.lower())
}
"""The reads and writes that go to the replica as they are."""
_PLAIN_BYTES_MAX: Final = 64 * 1024
"""A larger command takes the way of a group, where flow control sees it."""


def _unchanged(reply: Reply) -> Reply:
    """Return the reply unchanged. Used as a `CommandGroup.then` only to make later commands wait."""
    return reply


def _random_key(is_for_one_shard: bool) -> list[bytes]:
    """Return the read for RANDOMKEY. It has a seed, as the state machine must be deterministic (rule S4)."""
    return [SLOTS_READ, OWN_SLOTS, b"RANDOMKEY"] if is_for_one_shard else [b"RAFT.RANDOMKEY", urandom(8)]


def _may_block(command: Command, argv: list[bytes]) -> bool:
    """Tell whether a blocking command may wait. XREAD and XREADGROUP without BLOCK can be pipelined."""
    return command.group != b"stream" or any(word(argument) == b"BLOCK" for argument in argv)


class Dispatcher:
    """Splits the commands of one connection into groups."""

    __slots__ = ("_counts", "_log_out", "_open", "_state", "_view", "transactions")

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
        self._open = is_open
        self._log_out = log_out
        self._view = view
        self._counts = counts
        self.transactions = Transactions(state, view, counts)

    def make_plain(self, argv: list[bytes], order: ConnectionOrder) -> Request | None:
        """Return the request for a lone command that needs nothing but the replica; None if it needs more.

        The result is that of `dispatch` for the user `default`, without the cost of a group.
        """
        state, command = self._state, _PLAIN.get(argv[0])
        if command is None or self.transactions.current is not None or not command.check_arity(len(argv)):
            return None
        if (
            state.database
            or state.readonly
            or state.subscribed
            or state.tracking is not None
            or state.replies is not _ALL
        ):
            return None
        size = 0
        for argument in argv:
            size += len(argument)
        if size > _PLAIN_BYTES_MAX:
            return None
        state.last_command = argv[0]
        self._counts.received[command.name] += 1
        request = Request(order, _LOG if command.kind is _WRITE else _ASK, [argv], (), 1, size)
        request.context = state.resp3
        return request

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
        running: Command | None = None
        counted = 0
        for argv in commands:
            command = lookup(argv[0])
            # The command counter is updated once for consecutive commands of the same name.
            if command is not running:
                if counted < group.taken:
                    if self._go_apart(running, command):
                        break
                    self._counts.add(running, group.taken - counted)
                running, counted = command, group.taken
            group.taken += 1
            self._state.last_command = argv[0]
            if command is None:
                self._refuse_unknown(group, argv)
            elif not command.check_arity(len(argv)):
                transactions.refuse(group, wrong_arity(command.name), argv)
            elif command.kind is _TRANSACTION or (
                transactions.current is not None and command.name not in _ENDING
            ):
                transactions.take(group, command, argv)
            elif command is _ONCE and (refusal := self._admit_once(argv)) is not None:
                transactions.refuse(group, refusal, argv)
            elif (command.waits and _may_block(command, argv)) or (
                command is _ONCE and inner_name(argv) in _BLOCKING
            ):
                self._wait(group, command, argv)
            elif command.subcommands and self._needs_node(command, argv):
                self._local(group, command, argv)
            elif command.kind is _WRITE or command.kind is _READ:
                group.take(command, argv, self._view)
            elif command.name == b"RAFT" and word(argv[1]) in CHANGES:
                self._change(group, argv)
            elif command.name in _COPIES:
                self._change(group, argv, waits=True)
            elif self._log_out is not None and command.name in _WITH_PASSWORDS:
                self._take_passwords(group, command, argv)
            else:
                self._local(group, command, argv)
            if group.ended:
                break
        # `CommandCounts.add`, inlined because this runs for every chunk of input.
        self._counts.received[UNKNOWN_COMMAND if running is None else running.name] += group.taken - counted
        if group.special is not None and group.answers > 1:
            group.wrap_transaction()
        if born or group.database:
            group.sign(user, born)
        return group

    def _go_apart(self, one: Command | None, other: Command | None) -> bool:
        """Tell whether two different commands need a request each, because one is relayed."""
        return (one is _PUBLISH or other is _PUBLISH) and self._view.shards.ownership.relayed != 0

    def _refuse_unknown(self, group: CommandGroup, argv: list[bytes]) -> None:
        self._state.last_command = b""
        self.transactions.refuse(group, unknown_command(argv), argv)
        if argv[0] == NO_MEMORY:
            group.local_replies().retry = group.ended = True

    def _admit_once(self, argv: list[bytes]) -> ErrorReply | None:
        """Count the command inside a ONCE, or return the error for a ONCE that can never run."""
        refusal = _refuse_once(argv)
        if refusal is None:
            self._counts.add_wrapped(lookup(inner_name(argv)))
        return refusal

    def _needs_node(self, command: Command, argv: list[bytes]) -> bool:
        """Return whether an OBJECT or MEMORY subcommand needs node-local data outside the state machine."""
        if command is _OBJECT:
            return len(argv) == 3 and word(argv[1]) == b"FREQ" and self._view.registry.key_frequency.counting
        return command is _MEMORY and word(argv[1]) in _OF_NODE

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
            self._local(group, command, argv)
        else:
            refusal = ErrorReply(_ONLY_LISTENING % argv[0][:SHOWN_BYTES_MAX].lower())
            self.transactions.refuse(group, refusal, argv)
        return group

    def _wait(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Add a blocking command, which gets a group of its own."""
        if not group.stands_alone():
            return
        group.take(command, argv, self._view)
        group.waits, group.then = True, _unchanged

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

    def _change(self, group: CommandGroup, argv: list[bytes], waits: bool = False) -> None:
        """Add a membership change or leadership transfer to `group`, or a WAIT or WAITAOF if `waits`."""
        if group.stands_alone():
            group.waits, group.then = waits, _unchanged if waits else None
            group.special = ClusterCommand(argv)
            group.answers = 1
            group.size = sum(map(len, argv))

    def _take_passwords(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Add an AUTH, HELLO or ACL command. Later commands wait while a password is checked or hashed."""
        special: Login | UserChange | None = None
        if command.name != b"ACL":
            login = read_login(argv)
            if isinstance(login, Login):
                special = login
        elif word(argv[1]) in acl.CHANGES and not acl.refuse_arity(argv):
            special = UserChange(argv)
        if special is None:
            self._local(group, command, argv)
        elif group.stands_alone():
            group.special = special

    def _local(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Handle a command that needs the node's or the connection's own state."""
        state = self._state
        if command.subcommands:
            state.subcommand = b"%b|%b" % (command.name, word(argv[1]) if len(argv) > 1 else b"")
        if command.name in SUBSCRIBING and awaits_relay(state, self._view, argv):
            self._subscribe_elsewhere(group, argv)
        else:
            self._answer(group, command, argv)
        if group.answers == 0:
            group.readonly, group.resp3, group.database = state.readonly, state.resp3, state.database
        elif (group.readonly, group.resp3, group.database) != (state.readonly, state.resp3, state.database):
            # End the group: all its commands must share one READONLY mode, RESP version and database.
            group.ended = True
        about_keys = command.name == b"CLIENT" and word(argv[1]) in _TRACKING_OPTIONS
        if command.name in SUBSCRIBING or command.name == b"MONITOR" or about_keys:
            group.ended = True
        if state.subscribed_since is None and any(state.subscribed.values()):
            group.local_replies().subscribes = True
        group.count_time()

    def _subscribe_elsewhere(self, group: CommandGroup, argv: list[bytes]) -> None:
        """Subscribe now, and confirm that once the messages of the shard of slot 0 arrive here."""
        if group.stands_alone():
            state = self._state
            self._change(group, [AWAIT_SUBSCRIPTIONS])
            group.sign(state.user, state.born)
            group.silent = False
            group.then = partial(confirm_relayed, state, self._view, run(state, self._view, argv))

    def _answer(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        if command.name == b"RAFT" and self._takes_raft(group, argv):
            pass
        elif command.name == b"ACL" and word(argv[1]) in acl.READS and not acl.refuse_arity(argv):
            asked = [b"ACL." + word(argv[1]), *argv[2:]]
            if self._open and asked in _ABOUT_DEFAULT:
                # The state machine can't know that `default` needs no password: that is node configuration.
                asked.append(b"nopass")
            group.add_read(asked)
        elif command.name == b"CONFIG" and (write := logged_form(self._view, argv)) is not None:
            reply = run(self._state, self._view, argv)
            if reply is not OK:
                group.say(self._state, self._counts, reply)
                return
            group.add_write(write)
            # Later commands wait until the CONFIG SET is applied, so that a CONFIG GET sees the new value.
            group.then, group.ended = _unchanged, True
        elif command is _OBJECT:
            # OBJECT FREQ needs the state machine to check that the key exists; the access count is local.
            group.take(command, argv, self._view)
            group.then = partial(self._view.registry.key_frequency.answer, self._state.database, argv[2])
            group.ended = True
        elif command.name == b"RANDOMKEY":
            group.add_read(_random_key(group.is_for_one_shard(self._view)))
        elif command.name == b"SENTINEL" and self._view.status().leader != NO_NODE:
            # SENTINEL must not report a leader that has just died, so first do a linearizable read, which
            # makes a quorum confirm the leader.
            group.add_read([BARRIER])
            group.then, group.ended = partial(self._run_after_read, argv), True
        elif command.name == b"QUIT":
            group.say(self._state, self._counts, OK)
            group.closing = group.ended = True
        elif command.name == b"CLIENT" and word(argv[1]) == b"PAUSE" and not group.stands_alone():
            return  # CLIENT PAUSE starts a new group, so that it does not hold back earlier commands
        elif command.name == b"HEARTBEAT" and not group.stands_alone():
            return  # heartbeats begin once its reply is sent, so that must not wait for later commands
        elif command.name == b"CLIENT" and word(argv[1]) == b"REPLY" and len(argv) == 3:
            if group.stands_alone():
                self._choose_replies(group, argv)
        elif command.name == b"RESET":
            if group.silent and not group.stands_alone():
                return
            group.silent = group.silent and self._state.replies is not Replies.NONE
            self.transactions.end()
            self._state.reset()
            self._view.registry.forget(self._state)
            group.say(self._state, self._counts, _RESET)
            if self._log_out is not None:
                # After RESET, later commands run as `default` or unauthenticated, so they need a new group.
                group.ended = True
                self._log_out()
        else:
            database, began = self._state.database, monotonic_ns()
            group.say(self._state, self._counts, run(self._state, self._view, argv))
            took, slow_log = monotonic_ns() - began, self._view.registry.slow_log
            slow_log.stopwatch.add(command.name, took)
            if took >= slow_log.limit_ns:
                slow_log.add(self._state, argv, took)
            if self._state.database != database:
                self.transactions.change_database()

    def _takes_raft(self, group: CommandGroup, argv: list[bytes]) -> bool:
        """Add a RAFT command if it goes to the state machine, as DIGEST does (rule S8)."""
        subcommand = word(argv[1])
        if subcommand == b"DIGEST" and len(argv) == 2:
            group.add_write([b"RAFT.DIGEST"])
        elif subcommand == b"DIGEST" and len(argv) == 3:
            group.add_read([b"RAFT.DIGESTAT", argv[2]])
        elif subcommand != b"SHARD" or len(argv) == 2:
            return False
        elif isinstance(change := logged_change(self._view, argv), ErrorReply):
            group.say(self._state, self._counts, change)
        else:
            group.add_write(change)
            group.size += sum(map(len, change))
        return True

    def _run_after_read(self, argv: list[bytes], reply: Reply) -> Reply:
        """Run a local command once the read before it has completed; that read's reply is dropped."""
        return run(self._state, self._view, argv)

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

    # ------------------------------------------------------------ CLIENT REPLY

    def _suppress_replies(self, group: CommandGroup, commands: list[list[bytes]]) -> list[list[bytes]]:
        """Suppress a group's replies; return the affected commands: all after REPLY OFF, one after SKIP."""
        group.silent = True
        if self._state.replies is Replies.NONE:
            return commands
        self._state.replies = _ALL
        return commands[:1]

    def _choose_replies(self, group: CommandGroup, argv: list[bytes]) -> None:
        """Handle CLIENT REPLY ON, OFF or SKIP. SKIP applies to the next command only."""
        state = self._state
        match word(argv[2]):
            case b"ON":
                state.replies, group.silent = _ALL, False
                group.say(self._state, self._counts, OK)
            case b"OFF":
                state.replies = Replies.NONE
            case b"SKIP":
                state.replies = Replies.NONE if state.replies is Replies.NONE else Replies.NOT_NEXT
            case _:
                group.say(self._state, self._counts, SYNTAX_ERROR)


def _refuse_once(argv: list[bytes]) -> ErrorReply | None:
    """Return the error for a ONCE that can never run, so that it is rejected before it reaches the log.

    An unknown inner command might be a password, which must not be logged.
    """
    name = inner_name(argv)
    if name in INSIDE:
        return None
    if len(name) == len(EXEC) and name.upper() == EXEC:
        return EXEC_WITHOUT_MULTI
    inner = unwrap_once(argv)
    return unknown_command(inner) if lookup(name) is None else refuse_once(inner)
