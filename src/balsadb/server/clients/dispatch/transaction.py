"""MULTI, EXEC and WATCH: the transactions of one connection."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from balsadb.kv.apply.callers import has_selected
from balsadb.kv.apply.runners import SCANS
from balsadb.kv.commands.keys import memory
from balsadb.kv.commands.subcommands import subcommand_of
from balsadb.kv.commands.table import Command, Kind
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.protocol.command_slots import NO_REVISION
from balsadb.protocol.errors import EXEC_WITHOUT_MULTI, CommandFailed, too_large
from balsadb.protocol.numbers import is_database
from balsadb.protocol.reply import OK, QUEUED, ErrorReply, NullArray, Reply
from balsadb.protocol.wrappers import is_once, unwrap_once, wrap_transaction
from balsadb.server.clients.commands import run
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word
from balsadb.server.clients.dispatch.command_group import CommandGroup, ReadTransaction
from balsadb.server.clients.dispatch.queued_config import QueuedConfig
from balsadb.server.telemetry.counters import CommandCounts

# Enum members are cached in globals, because looking one up for every command is measurably slow.
_READ: Final = Kind.READ
_WRITE: Final = Kind.WRITE

QUEUED_COMMANDS_MAX: Final = 1_048_576
"""Limit on the commands in one transaction. Exceeding it aborts the transaction."""
QUEUED_BYTES_MAX: Final = 256 * 1024 * 1024
"""Limit on the total size of the commands in one transaction. Exceeding it aborts the transaction."""
QUEUED_COMMAND_BYTES: Final = 100
"""Minimum memory overhead of a queued command, on top of its arguments."""
_ARGUMENT_BYTES: Final = 8
"""Minimum memory overhead of a queued argument."""
_LOCAL_IN_MULTI: Final = frozenset(
    b"BGREWRITEAOF BGSAVE CLUSTER COMMAND ECHO INFO LASTSAVE LATENCY PING PUBSUB ROLE SLOWLOG TIME WAIT "
    b"WAITAOF".split()
)
"""Locally answered commands that are allowed inside MULTI. They run after the replica has run the
transaction's other commands."""
_SUBCOMMANDS_IN_MULTI: Final = {
    b"ACL": frozenset(b"CAT GENPASS HELP LOG WHOAMI".split()),
    b"CLIENT": frozenset(b"GETNAME GETREDIR HELP ID INFO LIST TRACKINGINFO".split()),
    b"MEMORY": memory.OF_NODE,
    b"RAFT": frozenset(b"HELP MEMBERS STATUS".split()),
}
"""Like `_LOCAL_IN_MULTI`, for single subcommands. None of them changes the state of a connection, which the
proxy and `balsadb.redis` could not follow inside a transaction."""
_REPORTS: Final = frozenset(b"COMMAND INFO LATENCY SLOWLOG".split())
_REPORTING_SUBCOMMANDS: Final = frozenset(
    b"CAT CHANNELS GET LIST LOG NODES SHARDCHANNELS SHARDS SLOTS STATS STATUS".split()
)
"""The local commands whose cost does not follow from their arguments."""
REPORTS_MAX: Final = 256
"""Limit on those in one transaction, since they are answered without a pause."""
_VERSION_BYTES_MAX: Final = 64
WATCHED_KEYS_MAX: Final = 65_536
"""Limit on the keys that one connection watches at a time."""
WATCHED_BYTES_MAX: Final = 8 * 1024 * 1024
"""Limit on the total size of a connection's watched keys, which become part of the EXEC's log entry."""

_NESTED: Final = ErrorReply(b"ERR MULTI calls can not be nested")
_DISCARD_WITHOUT: Final = ErrorReply(b"ERR DISCARD without MULTI")
_ABORTED: Final = ErrorReply(b"EXECABORT Transaction discarded because of previous errors.")
_NOT_IN_MULTI: Final = ErrorReply(b"ERR Command not allowed inside a transaction")
_WATCH_INSIDE: Final = ErrorReply(b"ERR WATCH inside MULTI is not allowed")
_TOO_MANY_WATCHED: Final = ErrorReply(b"ERR too many keys are watched; EXEC will do nothing")
_TOO_MANY_REPORTS: Final = too_large(b"a transaction", REPORTS_MAX, b"reports such as INFO")
_MULTI_FULL: Final = ErrorReply(
    b"ERR transaction is too large: it may have at most %d commands and %d bytes"
    % (QUEUED_COMMANDS_MAX, QUEUED_BYTES_MAX)
)


class Transaction:
    """Commands between MULTI and EXEC."""

    __slots__ = ("arguments", "commands", "config", "failed", "local", "reports", "select", "size", "writes")

    def __init__(self) -> None:
        self.commands: list[list[bytes]] = []
        """Commands that the replica answers."""
        self.local: list[tuple[int, Callable[[], Reply]]] = []
        """The locally answered commands. Each is its position (the number of `commands` before it) and a
        function that returns its reply."""
        self.config: QueuedConfig | None = None
        """None until a CONFIG is queued."""
        self.size = self.arguments = self.reports = 0
        self.writes = False
        """True when at least one of the commands changes something."""
        self.failed = False
        """True after a rejected command: EXEC then discards everything, as in Redis."""
        self.select: list[bytes] | None = None
        """The transaction's last valid SELECT."""

    def __len__(self) -> int:
        """Return how many commands are queued."""
        return len(self.commands) + len(self.local)

    def close(self) -> None:
        """Add the command that changes the cluster's settings, if any are set."""
        config = self.config
        if config is not None and config.values:
            self.commands.append(config.write())
            self.writes = True

    def complete(self, reply: Reply) -> Reply:
        """Merge the local commands' replies into the replica's reply to EXEC, if the transaction ran."""
        if not isinstance(reply, list):
            return reply
        config = self.config
        if config is not None and config.values:
            reply, config.outcome = reply[:-1], reply[-1]
        replies: list[Reply] = []
        done = 0
        for place, answer in self.local:
            replies += reply[done:place]
            replies.append(answer())
            done = place
        return replies + reply[done:]


class Transactions:
    """The open MULTI of a connection, if there is one, and the keys that it watches."""

    __slots__ = ("_changed", "_counts", "_state", "_view", "_watched", "_watched_bytes", "current")

    def __init__(self, state: ClientState, view: NodeView, counts: CommandCounts) -> None:
        self._state = state
        self._view = view
        self._counts = counts
        self.current: Transaction | None = None
        """The commands since MULTI; None outside of one."""
        self._watched: dict[bytes, bytes] = {}
        """The revision of each watched key at its first WATCH (rule S7)."""
        self._watched_bytes = 0
        self._changed = False
        """True if a key changed between two WATCHes, or a WATCH failed: EXEC must then do nothing."""

    @property
    def queued_bytes(self) -> int:
        """Memory that an open MULTI takes."""
        transaction = self.current
        if transaction is None:
            return 0
        return (
            transaction.size
            + QUEUED_COMMAND_BYTES * len(transaction)
            + _ARGUMENT_BYTES * transaction.arguments
        )

    @property
    def database(self) -> int:
        """The database of the next command: the connection's, unless a SELECT is queued."""
        select = None if self.current is None else self.current.select
        return self._state.database if select is None else int(select[1])

    def take(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Handle a command that is inside MULTI, or that starts or ends a transaction."""
        _AROUND_MULTI.get(command.name, Transactions._queue)(self, group, command, argv)

    def refuse(self, group: CommandGroup, refusal: ErrorReply, argv: list[bytes]) -> None:
        """Reply with an error, and mark any open transaction as failed. A rejected EXEC also ends it."""
        state = self._state
        if state.tag and self.current is None and _is_multi(argv) and not state.only_listens:
            # Our clients send a transaction whole. Its commands must not run one by one, outside the session.
            self.current = Transaction()
        if _is_exec(unwrap_once(argv)):
            # A rejected EXEC must end the transaction. Otherwise a client that ignores errors would keep
            # queueing commands that it expects to run.
            self.end()
            if not is_once(argv[0]) or refusal.text.startswith(b"NOPERM"):  # the same error text as in Redis
                why = refusal.text.removeprefix(b"ERR ")
                refusal = ErrorReply(b"EXECABORT Transaction discarded because of: %b" % why)
        elif self.current is not None:
            self.current.failed = True
        group.say(self._state, self._counts, refusal)
        group.count_time()

    def change_database(self) -> None:
        """Make the next EXEC fail if keys are watched, because SELECT has left their database."""
        self._changed |= bool(self._watched)

    def _multi(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        if self.current is not None:
            group.say(self._state, self._counts, _NESTED)
            return
        if self._state.tag:  # our clients send their watches along, and may have ended them at another shard
            self._watched, self._changed = {}, False
        self.current = Transaction()
        self._state.queued = 0
        group.say(self._state, self._counts, OK)

    def _queue(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        transaction = self.current
        assert transaction is not None
        answer: Callable[[], Reply] | None = None
        if command.name == b"SELECT" and not self._watched:
            # SELECT makes the transaction a write, because only log entries can switch databases midway.
            transaction.writes = True
            if is_database(argv[1]):
                transaction.select = argv
        elif command.name == b"CONFIG":
            config = transaction.config or QueuedConfig(self._state, self._view)
            transaction.config, answer = config, config.queue(argv)
            group.count_time()
        elif self._is_local(command, argv):
            answer = partial(run, self._state, self._view, argv)
        elif command.name == b"UNWATCH":
            answer = partial(_same, OK)  # UNWATCH has nothing to do, since EXEC unwatches all keys
        elif command.name in SCANS:
            # RANDOMKEY makes the transaction a write, because it needs the random generator of a log entry.
            transaction.writes |= command.handler is None
        elif command.kind not in (_READ, _WRITE) or command.unlogged or b"no_multi" in command.flags:
            # Reject commands with node-specific results: a transaction may go into the log (rule S4).
            self.refuse(group, _NOT_IN_MULTI, argv)
            return
        elif command.subcommands:
            try:
                subcommand_of(argv, command.subcommands)
            except CommandFailed as refused:
                self.refuse(group, refused.refusal, argv)
                return
        transaction.size += sum(map(len, argv))
        transaction.arguments += len(argv)
        if (
            len(transaction) >= QUEUED_COMMANDS_MAX
            or transaction.size + _ARGUMENT_BYTES * transaction.arguments > QUEUED_BYTES_MAX
        ):
            self.current = Transaction()
            self.refuse(group, _MULTI_FULL, argv)
            return
        if answer is not None and _is_report(command, argv):
            transaction.reports += 1
            if transaction.reports > REPORTS_MAX:
                self.refuse(group, _TOO_MANY_REPORTS, argv)
                return
        if answer is None:
            transaction.commands.append(argv)
            transaction.writes = transaction.writes or command.kind is _WRITE
        else:
            transaction.local.append((len(transaction.commands), answer))
        self._state.queued = len(transaction)
        group.say(self._state, self._counts, QUEUED)

    def _is_local(self, command: Command, argv: list[bytes]) -> bool:
        """Tell whether a command may be queued, and is answered by this node rather than by the replica."""
        subcommands = _SUBCOMMANDS_IN_MULTI.get(command.name)
        return command.name in _LOCAL_IN_MULTI if subcommands is None else word(argv[1]) in subcommands

    def _discard(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        if self.current is None:
            group.say(self._state, self._counts, _DISCARD_WITHOUT)
        else:
            self.end()
            group.say(self._state, self._counts, OK)

    def _clerk(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Handle CLERK inside MULTI: WATCH replaces the watched revisions, and DISCARD keeps them."""
        subcommand, words = word(argv[1]), argv[2:]
        if subcommand == b"DISCARD" and not words:
            self.current, self._state.queued = None, -1
        elif subcommand != b"WATCH" or not words or len(words) % 2:
            self.refuse(group, _NOT_IN_MULTI, argv)
            return
        elif (
            len(words) > 2 * WATCHED_KEYS_MAX
            or (size := sum(map(len, words[::2]))) > WATCHED_BYTES_MAX
            or max(map(len, words[1::2])) > _VERSION_BYTES_MAX
        ):
            self._changed = True
        else:
            self._watched, self._watched_bytes = dict(zip(words[::2], words[1::2], strict=True)), size
        group.say(self._state, self._counts, OK)

    def _once(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """End a MULTI with `ONCE id sequence ack EXEC`, the only ONCE allowed inside one (rule S2)."""
        if len(argv) != 5 or not _is_exec(unwrap_once(argv)):
            self.refuse(group, _NOT_IN_MULTI, argv)
            return
        if not group.admits(True, self._view):
            return
        transaction, changed = self.current, self._changed
        assert transaction is not None
        conditions = [b"", NO_REVISION] if changed else self._conditions()
        self.end()
        if transaction.failed:
            group.say(self._state, self._counts, _ABORTED)
            return
        transaction.close()
        # Even an empty transaction goes through the log, so that the session stores its reply. So does a
        # transaction whose WATCH has failed: it may be a retry, which must get the reply of the first
        # attempt.
        group.writes.append([ONCE_EXEC, *argv[1:4], b"%d" % len(transaction.commands), *conditions])
        group.writes += transaction.commands
        self._await(group, transaction)
        group.size += transaction.size + sum(map(len, argv))

    def _await(self, group: CommandGroup, transaction: Transaction) -> None:
        """Record in `group` that the replica will reply to this transaction's EXEC."""
        group.answers += 1
        # `group.scripts` makes the replica check the request for slow scripts. Set it for every transaction,
        # because searching the transaction for scripts here would cost as much as the replica's check.
        group.scripts = True
        if transaction.local:
            group.then = transaction.complete
            group.ended = True

    def _exec(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        transaction = self.current
        if transaction is None:
            group.say(self._state, self._counts, EXEC_WITHOUT_MULTI)
            return
        if not group.admits(transaction.writes, self._view):
            return
        conditions, changed = self._conditions(), self._changed
        self.end()
        transaction.close()
        if transaction.failed:
            group.say(self._state, self._counts, _ABORTED)
        elif changed:
            group.say(self._state, self._counts, NullArray())
        elif not transaction.commands and not conditions:
            group.say(self._state, self._counts, transaction.complete([]))
        else:
            if transaction.writes:
                group.writes.append([EXEC, b"%d" % len(transaction.commands), *conditions])
                group.writes += transaction.commands
            elif group.answers or conditions:
                group.reads.append((len(group.writes), wrap_transaction(conditions, transaction.commands)))
                group.readonly = group.readonly and not conditions  # a stale state would hide a change
            else:
                group.special = ReadTransaction(transaction.commands)
            self._await(group, transaction)
            group.size += transaction.size + sum(map(len, conditions))
            if transaction.select is not None:
                group.then, group.ended = partial(self._select, transaction), True

    def _select(self, transaction: Transaction, reply: Reply) -> Reply:
        """Follow the SELECTs that have succeeded, and return EXEC's reply."""
        for argv, one in zip(transaction.commands, reply if isinstance(reply, list) else (), strict=False):
            if has_selected(argv, one):
                run(self._state, self._view, argv)
        return transaction.complete(reply)

    def _conditions(self) -> list[bytes]:
        """Return the watched keys and their revisions as a flat list, for EXEC's log entry (rule S7)."""
        return [word for watched in self._watched.items() for word in watched]

    def end(self) -> None:
        """Leave the transaction and unwatch all keys."""
        self.current = None
        self._state.queued = -1
        self._watched, self._changed = {}, False

    # ------------------------------------------------------------------- WATCH

    def _watch(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        """Handle WATCH by reading the keys' revisions. Later commands wait until that read is answered."""
        keys = list(dict.fromkeys(argv[1:]))
        if self.current is not None:
            group.say(self._state, self._counts, _WATCH_INSIDE)
            return
        new = [key for key in keys if key not in self._watched]
        self._watched_bytes = sum(map(len, new)) + (self._watched_bytes if self._watched else 0)
        if len(self._watched) + len(new) > WATCHED_KEYS_MAX or self._watched_bytes > WATCHED_BYTES_MAX:
            # Over the WATCH limit. Fail the next EXEC too, or a client that ignores the error could lose an
            # update.
            self._changed = True
            group.say(self._state, self._counts, _TOO_MANY_WATCHED)
            return
        group.add_read([b"RAFT.VERSIONS", *keys])
        group.size += sum(map(len, keys))
        group.then = partial(self._take_versions, keys)
        group.ended = True

    def _take_versions(self, keys: list[bytes], versions: Reply) -> Reply:
        """Record the revisions that a WATCH has read, and return its reply: after CLERK HELLO, those."""
        if not isinstance(versions, list):
            self._changed = True
            return versions
        if self._state.tag and self._view.shards.ownership.spread >> self._state.database & 1:
            return versions
        for key, version in zip(keys, versions, strict=True):
            assert isinstance(version, bytes)
            if self._watched.setdefault(key, version) != version:
                self._changed = True
        return versions if self._state.tag else OK

    def _unwatch(self, group: CommandGroup, command: Command, argv: list[bytes]) -> None:
        if self.current is not None:
            self._queue(group, command, argv)
            return
        self._watched, self._changed = {}, False
        group.say(self._state, self._counts, OK)


def _same(reply: Reply) -> Reply:
    return reply


def _is_report(command: Command, argv: list[bytes]) -> bool:
    if command.name in _REPORTS:
        return True
    return len(command.subcommands) > 0 and word(argv[1]) in _REPORTING_SUBCOMMANDS


def _is_multi(argv: list[bytes]) -> bool:
    return len(argv) == 1 and word(argv[0]) == b"MULTI"


def _is_exec(argv: list[bytes]) -> bool:
    return bool(argv) and len(argv[0]) == len(EXEC) and argv[0].upper() == EXEC


_AROUND_MULTI: Final[dict[bytes, Callable[[Transactions, CommandGroup, Command, list[bytes]], None]]] = {
    b"MULTI": Transactions._multi,
    b"EXEC": Transactions._exec,
    b"DISCARD": Transactions._discard,
    b"CLERK": Transactions._clerk,
    b"ONCE": Transactions._once,
    b"WATCH": Transactions._watch,
    b"UNWATCH": Transactions._unwatch,
}
"""Handlers of the commands that control a transaction. Inside MULTI all other commands go to `_queue`."""
