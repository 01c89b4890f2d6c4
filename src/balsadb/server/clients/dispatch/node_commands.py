"""Adds the commands that need the node's or the connection's own state to a `CommandGroup`.

Most are answered at once by their handler in `commands/`. `_TAKERS` lists those that need more: a request to
the replica, a password check, or a group of their own.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from os import urandom
from time import monotonic_ns
from typing import Final

from balsadb.kv.apply.splitting import SHARD
from balsadb.kv.commands.keys import memory
from balsadb.kv.commands.node.raft import BARRIER
from balsadb.kv.commands.table import COMMANDS, Command
from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.reply import OK, Reply, Status
from balsadb.protocol.wrappers import OWN_SLOTS, SLOTS_READ
from balsadb.replica.cluster.changes import STANDBY_WITH_SHARDS
from balsadb.replica.requests.relayed import AWAIT_SUBSCRIPTIONS
from balsadb.server.clients.commands import acl, run
from balsadb.server.clients.commands.clerk import begin_resume
from balsadb.server.clients.commands.config import logged_form
from balsadb.server.clients.commands.connection import read_login
from balsadb.server.clients.commands.pubsub import (
    ADDING,
    REMOVING,
    awaits_relay,
    confirm_relayed,
    delays_subscribing,
)
from balsadb.server.clients.commands.sentinel import awaits_leader
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState, Replies
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.context.replies import word
from balsadb.server.clients.dispatch.command_group import ClusterCommand, CommandGroup, UserChange, unchanged
from balsadb.server.clients.dispatch.transaction import Transactions
from balsadb.server.telemetry.counters import CommandCounts

_CHANGES: Final = frozenset({b"ADD", b"FINISH", b"REMOVE", b"REPLACE", b"TRANSFER"})
"""Subcommands of RAFT that change the membership, the feature level or the leader."""
_TRACKING_OPTIONS: Final = frozenset({b"TRACKING", b"CACHING"})
"""Subcommands of CLIENT that decide which keys of later commands are tracked."""
_OF_NODE: Final = memory.OF_NODE | {b"HELP"}
"""Subcommands of MEMORY that the node answers locally."""
_MEMORY: Final = COMMANDS[b"MEMORY"]
_OBJECT: Final = COMMANDS[b"OBJECT"]
_ABOUT_DEFAULT: Final = ([b"ACL.LIST"], [b"ACL.GETUSER", b"default"])
_RESET: Final = Status(b"RESET")


class NodeCommands:
    """Takes those commands of one connection that the state machine can't answer alone."""

    __slots__ = ("_counts", "_log_out", "_open", "_state", "_transactions", "_view")

    def __init__(
        self,
        state: ClientState,
        view: NodeView,
        counts: CommandCounts,
        transactions: Transactions,
        log_out: Callable[[], None] | None,
        is_open: bool,
    ) -> None:
        self._state = state
        self._view = view
        self._counts = counts
        self._transactions = transactions
        self._log_out = log_out
        self._open = is_open

    def is_needed(self, command: Command, argv: list[bytes]) -> bool:
        """Return whether an OBJECT or MEMORY subcommand needs node-local data outside the state machine."""
        if command is _OBJECT:
            return len(argv) == 3 and word(argv[1]) == b"FREQ" and self._view.registry.key_frequency.counting
        return command is _MEMORY and word(argv[1]) in _OF_NODE

    def take(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Add a command to a group, or leave it for the next group."""
        state = self._state
        if command.subcommands:
            state.subcommand = b"%b|%b" % (command.name, word(argv[1]) if len(argv) > 1 else b"")
        _TAKERS.get(command.name, NodeCommands._answer)(self, group, command, argv)
        if group.answers == 0:
            group.readonly = state.readonly
            group.resp3 = state.resp3
            group.database = state.database
        elif (group.readonly, group.resp3, group.database) != (state.readonly, state.resp3, state.database):
            # End the group: all its commands must share one READONLY mode, RESP version and database.
            group.ended = True
        if state.subscribed_since is None and any(state.subscribed.values()):
            group.local_replies().subscribes = True
        group.count_time()

    def _answer(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        began = monotonic_ns()
        group.say(self._state, self._counts, run(self._state, self._view, argv))
        took = monotonic_ns() - began
        slow_log = self._view.registry.slow_log
        slow_log.stopwatch.add(command.name, took)
        if took >= slow_log.limit_ns:
            slow_log.add(self._state, argv, took)

    def _answer_last(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        self._answer(group, command, argv)
        group.ended = True

    def _answer_alone(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        if group.stands_alone():
            self._answer(group, command, argv)

    # ------------------------------------------------------------ the connection

    def _select(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        database = self._state.database
        self._answer(group, command, argv)
        if self._state.database != database:
            self._transactions.change_database()

    def _log_in(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Add an AUTH or HELLO. Later commands wait while a password is checked."""
        login = None if self._log_out is None else read_login(argv)
        if not isinstance(login, Login):
            self._answer(group, command, argv)
        elif group.stands_alone():
            group.special = login

    def _quit(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        group.say(self._state, self._counts, OK)
        group.closing = group.ended = True

    def _reset(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        if group.silent and not group.stands_alone():
            return
        group.silent = group.silent and self._state.replies is not Replies.NONE
        self._transactions.end()
        self._state.reset()
        self._view.registry.forget(self._state)
        group.say(self._state, self._counts, _RESET)
        if self._log_out is not None:
            # After RESET, later commands run as `default` or unauthenticated, so they need a new group.
            group.ended = True
            self._log_out()

    def _client(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        subcommand = word(argv[1])
        if subcommand == b"PAUSE":
            self._answer_alone(group, command, argv)  # it must not hold back earlier commands
        elif subcommand in _TRACKING_OPTIONS:
            self._answer_last(group, command, argv)
        elif subcommand != b"REPLY" or len(argv) != 3:
            self._answer(group, command, argv)
        elif group.stands_alone():
            self._choose_replies(group, argv)

    def _choose_replies(self, group: CommandGroup, argv: list[bytes]) -> None:
        """Handle CLIENT REPLY ON, OFF or SKIP. SKIP applies to the next command only."""
        state = self._state
        match word(argv[2]):
            case b"ON":
                state.replies = Replies.ALL
                group.silent = False
                group.say(self._state, self._counts, OK)
            case b"OFF":
                state.replies = Replies.NONE
            case b"SKIP":
                state.replies = Replies.NONE if state.replies is Replies.NONE else Replies.NOT_NEXT
            case _:
                group.say(self._state, self._counts, SYNTAX_ERROR)

    def _subscribe(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        state = self._state
        if not awaits_relay(state, self._view, argv):
            if not delays_subscribing(group.writes, group.answers) or group.stands_alone():
                self._answer_last(group, command, argv)
        elif group.stands_alone():
            # Subscribe now, and confirm that once the messages of the shard of slot 0 arrive here.
            self._change(group, [AWAIT_SUBSCRIPTIONS])
            group.sign(state.user, state.born)
            group.silent = False
            group.then = partial(confirm_relayed, state, self._view, run(state, self._view, argv))

    # ---------------------------------------------------------- with the replica

    def _clerk(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Add a CLERK command. RESUME is answered once this node has applied all that is committed."""
        if len(argv) < 3 or word(argv[1]) != b"RESUME" or self._state.position is None:
            self._answer(group, command, argv)
        elif group.stands_alone():
            group.add_read([BARRIER])
            group.then = begin_resume(self._state, self._view, argv)

    def _acl(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        subcommand = word(argv[1])
        if self._log_out is not None and subcommand in acl.CHANGES and not acl.refuse_arity(argv):
            if group.stands_alone():
                group.special = UserChange(argv)
        elif subcommand in acl.READS and not acl.refuse_arity(argv):
            asked = [b"ACL." + subcommand, *argv[2:]]
            if self._open and asked in _ABOUT_DEFAULT:
                # The state machine can't know that `default` needs no password: that is node configuration.
                asked.append(b"nopass")
            group.add_read(asked)
        else:
            self._answer(group, command, argv)

    def _config(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        write = logged_form(self._view, argv)
        if write is None:
            self._answer(group, command, argv)
        elif (reply := run(self._state, self._view, argv)) is not OK:
            group.say(self._state, self._counts, reply)
        else:
            group.add_write(write)
            # Later commands wait until the CONFIG SET is applied, so that a CONFIG GET sees the new value.
            group.then = unchanged
            group.ended = True

    def _object_frequency(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Let the state machine check that the key exists. The access count is local."""
        group.take(command, argv, self._view)
        group.then = partial(self._view.registry.key_frequency.answer, self._state.database, argv[2])
        group.ended = True

    def _random_key(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Add a read with a seed, as the state machine must be deterministic (rule S4)."""
        if group.is_for_one_shard(self._view):
            group.add_read([SLOTS_READ, OWN_SLOTS, b"RANDOMKEY"])
        else:
            group.add_read([b"RAFT.RANDOMKEY", urandom(8)])

    def _sentinel(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Let a quorum confirm or elect the leader first, so that one that has just died is not named."""
        if not awaits_leader(self._view.status(), word(argv[1])):
            self._answer(group, command, argv)
        else:
            group.add_read([BARRIER])
            group.then = partial(self._run_after_read, argv)
            group.ended = True

    def _run_after_read(self, argv: list[bytes], reply: Reply) -> Reply:
        """Run a local command once the read before it has completed; that read's reply is dropped."""
        return run(self._state, self._view, argv)

    def _raft(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Add a RAFT command. DIGEST goes to the state machine (rule S8)."""
        subcommand = word(argv[1])
        if subcommand in _CHANGES:
            self._change(group, argv)
        elif subcommand == b"DIGEST" and len(argv) == 2:
            group.add_write([b"RAFT.DIGEST"])
        elif subcommand == b"DIGEST" and len(argv) == 3:
            group.add_read([b"RAFT.DIGESTAT", argv[2]])
        elif subcommand != b"SHARD" or len(argv) == 2:
            self._answer(group, command, argv)
        elif word(argv[2]) == b"JOIN" and self._view.status().configuration.standbys:
            group.say(self._state, self._counts, STANDBY_WITH_SHARDS)
        else:
            change = [SHARD, *argv[2:]]
            group.add_write(change)
            group.size += sum(map(len, change))

    def _wait(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        self._change(group, argv, waits=True)

    def _change(self, group: CommandGroup, argv: list[bytes], waits: bool = False) -> None:
        """Add a membership change or leadership transfer to `group`, or a WAIT or WAITAOF if `waits`."""
        if group.stands_alone():
            group.waits = waits
            group.then = unchanged if waits else None
            group.special = ClusterCommand(argv)
            group.answers = 1
            group.size = sum(map(len, argv))


_TAKERS: Final[dict[bytes, Callable[[NodeCommands, CommandGroup, Command, list[bytes]], None]]] = {
    b"ACL": NodeCommands._acl,
    b"AUTH": NodeCommands._log_in,
    b"CLERK": NodeCommands._clerk,
    b"CLIENT": NodeCommands._client,
    b"CONFIG": NodeCommands._config,
    b"HEARTBEAT": NodeCommands._answer_alone,  # heartbeats begin with its reply, so that must not wait
    b"HELLO": NodeCommands._log_in,
    b"MONITOR": NodeCommands._answer_last,
    b"OBJECT": NodeCommands._object_frequency,
    b"QUIT": NodeCommands._quit,
    b"RAFT": NodeCommands._raft,
    b"RANDOMKEY": NodeCommands._random_key,
    b"RESET": NodeCommands._reset,
    b"SELECT": NodeCommands._select,
    b"SENTINEL": NodeCommands._sentinel,
    b"WAIT": NodeCommands._wait,
    b"WAITAOF": NodeCommands._wait,
    **dict.fromkeys(ADDING, NodeCommands._subscribe),
    **dict.fromkeys(REMOVING, NodeCommands._answer_alone),  # so that `UnsubscribeBarrier` sees them
}
