"""A group of one client's commands that are answered together, and the replica request made from it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from time import monotonic_ns
from typing import Final

from balsadb.kv.commands.crossing import changes_catalog
from balsadb.kv.commands.node.raft import BARRIER
from balsadb.kv.commands.table import COMMANDS, Command, Kind, lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.protocol.reply import ErrorReply, MultiReply, Reply
from balsadb.protocol.wrappers import (
    EXEC_READ,
    OWN_SLOTS,
    RUN_AS,
    SLOTS_READ,
    SLOTS_WRITE,
    inner_name,
    wrap_transaction,
)
from balsadb.replica.requests.relayed import AWAIT_SUBSCRIPTIONS
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState, TrackingState
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.context.replies import tagged
from balsadb.server.telemetry.counters import CommandCounts

# Enum members are cached in globals, because looking one up for every command is measurably slow.
_WRITE: Final = Kind.WRITE
_ONCE: Final = COMMANDS[b"ONCE"]
_FUNCTION: Final = COMMANDS[b"FUNCTION"]
_SLOTS_READ: Final = COMMANDS[SLOTS_READ]
_SLOTS_WRITE: Final = COMMANDS[SLOTS_WRITE]
_SCRIPTING: Final = b"scripting"
_ASK: Final = RequestKind.READ


SLOW_READS_MAX: Final = 32
"""Limit on the reads that may be long, in a group that writes. Once the writes are in the log, such a read
can't wait without holding a read view (rule R6)."""
_FAST_ARGUMENTS_MAX: Final = 256

LOCAL_NS_MAX: Final = 2_000_000
"""Time limit for the locally answered commands of one group; then the group ends and other clients are
served. Without it, 250 KB of input could cause many seconds of work (case 16 in
docs/architecture/bad-inputs.md)."""


class ReadTransaction:
    """A read-only MULTI/EXEC without WATCH, while it is its group's only command for the replica."""

    __slots__ = ("commands",)

    def __init__(self, commands: list[list[bytes]]) -> None:
        self.commands = commands


class ClusterCommand:
    """A command for the replica and not the state machine, such as a membership change or WAIT."""

    __slots__ = ("argv",)

    def __init__(self, argv: list[bytes]) -> None:
        self.argv = argv


class UserChange:
    """An ACL SETUSER or DELUSER, whose passwords must be hashed before it goes to the replica."""

    __slots__ = ("argv",)

    def __init__(self, argv: list[bytes]) -> None:
        self.argv = argv


class LocalReplies:
    """The replies to those commands of a group that the node answers without the replica."""

    __slots__ = ("_encoded_error", "_until_ns", "error", "literals", "retry", "subscribes")

    def __init__(self) -> None:
        self.literals: list[tuple[int, bytes]] = []
        """The encoded local replies, each preceded by its position: the number of replica replies before
        it."""
        self.error: ErrorReply | None = None
        """The latest error reply."""
        self.retry = False
        """True if the group's last command was refused for now, so that the client will send it again."""
        self.subscribes = False
        """True if the group has the connection's first subscription."""
        self._encoded_error = b""
        """The encoding of `error`, cached because a flood of bad commands repeats the same error."""
        self._until_ns = 0
        """Deadline for making local replies; 0 until `out_of_time` is first called."""

    def add(self, position: int, reply: Reply, resp3: bool) -> None:
        """Encode and store a local reply, to be sent after the first `position` replies of the replica."""
        if type(reply) is not ErrorReply:
            self.literals.append((position, encode_reply(reply, resp3)))
            return
        if reply is not self.error:
            self.error, self._encoded_error = reply, encode_reply(reply, resp3)
        self.literals.append((position, self._encoded_error))

    def out_of_time(self) -> bool:
        """Return whether `LOCAL_NS_MAX` has passed since the first call."""
        now = monotonic_ns()
        if not self._until_ns:
            self._until_ns = now + LOCAL_NS_MAX
            return False
        return now >= self._until_ns


class CommandGroup:
    """Consecutive commands of one client that become at most one request to the replica.

    State that reads and writes do not need is in `local` and `special`, which are usually None.
    """

    __slots__ = (
        "answers",
        "asker",
        "closing",
        "costly",
        "database",
        "ended",
        "is_tagged",
        "local",
        "readonly",
        "reads",
        "resp3",
        "scripts",
        "silent",
        "size",
        "slow_reads",
        "special",
        "taken",
        "then",
        "tracker",
        "waits",
        "writes",
    )

    def __init__(self, state: ClientState) -> None:
        # The group's commands for the replica, and the replies that the node gives without the replica.
        self.writes: list[list[bytes]] = []
        """Commands for the log, with transactions flattened as in `kv.protocol.batch`."""
        self.reads: list[tuple[int, list[bytes]]] = []
        """The reads, each preceded by its position: the number of `writes` before it."""
        self.special: ReadTransaction | ClusterCommand | UserChange | Login | None = None
        """A command that needs special handling and is in neither `writes` nor `reads`. Except for a
        `ReadTransaction`, it is the only command of its group."""
        self.local: LocalReplies | None = None
        """The replies that need no replica; None until the first local command."""

        # Properties of the commands, which are copied into the request.
        self.answers = 0
        """Number of replies that the replica has to give."""
        self.size = 0
        """Bytes of all arguments."""
        self.asker: tuple[bytes, int, int] | None = None
        """The user's name, the log index at which that user was created, and the selected database. None for
        `default` in database 0 (rule S7)."""
        self.costly = False
        """True when the last command scans many keys; the group ends with it."""
        self.slow_reads = 0
        """Number of reads that may be long."""
        self.scripts = False
        """True when there may be scripts among the commands."""
        self.waits = False
        """True for a blocking command, which is alone in its group."""

        # The connection's settings (READONLY, RESP version, database, ...) for this group's request.
        self.readonly = state.readonly
        self.resp3 = state.resp3
        self.database = state.database
        self.is_tagged = len(state.tag) > 0
        self.silent = False
        """True when CLIENT REPLY suppresses the group's replies."""
        self.tracker: TrackingState | None = None
        """The client's tracking state, if the keys that the group reads are to be tracked."""

        # Fields that say where the group ends in the client's input, and what happens after it is answered.
        self.taken = 0
        """Number of commands consumed from the input."""
        self.ended = False
        """True when the commands that follow belong to another group."""
        self.then: Callable[[Reply], Reply] | None = None
        """A function that turns the group's last reply into the reply that the client gets. If it is set, the
        client's later commands wait until this group is answered."""
        self.closing = False
        """True when the connection is to be closed; later commands are ignored."""

    @property
    def literals(self) -> list[tuple[int, bytes]]:
        """The encoded replies that need no replica, each with the number of replica replies before it."""
        return [] if self.local is None else self.local.literals

    def local_replies(self) -> LocalReplies:
        """Return the store for replies that the node gives without the replica; create it on first use."""
        local = self.local
        if local is None:
            local = LocalReplies()
            self.local = local
        return local

    def take(self, command: Command, argv: list[bytes], view: NodeView) -> None:
        """Add a command that the replica answers."""
        inner = lookup(inner_name(argv)) if command is _ONCE else command
        if inner is not None and inner.group == _SCRIPTING:
            if inner is _FUNCTION and not self._admits_function(argv, view):
                return
            self.scripts = True
            if command.kind is not _WRITE or inner.subcommands or not view.may_batch(argv):
                # The script may be slow, so end the group and let other clients be served first.
                self.ended = True
        if command.is_for_all_slots and self.is_for_one_shard(view):
            command = _SLOTS_WRITE if command.kind is _WRITE else _SLOTS_READ
            argv = [command.name, OWN_SLOTS, *argv]
        self.add(command, argv, view)

    def add(self, command: Command, argv: list[bytes], view: NodeView) -> None:
        """Add a read or write as it is."""
        if command.kind is _WRITE:
            if self.slow_reads and not self.admits(True, view):
                return
            self.writes.append(argv)
        else:
            if (not command.is_fast or len(argv) > _FAST_ARGUMENTS_MAX) and not self.admits(False, view):
                return
            self.reads.append((len(self.writes), argv))
            if command.unlogged:
                self.costly = self.ended = True
        self.answers += 1
        size = self.size
        for argument in argv:  # in compiled code this loop is ten times as fast as `sum`
            size += len(argument)
        self.size = size

    def _admits_function(self, argv: list[bytes], view: NodeView) -> bool:
        """Tell whether FUNCTION can join. It is alone if it may go to home (rule D6), or to every master."""
        shards = view.shards.ownership
        is_broadcast = shards.spread & 1 != 0 and changes_catalog(argv)
        if (shards.is_child or is_broadcast) and not self.stands_alone():
            return False
        if is_broadcast:
            self.then = partial(view.shards.broadcasts.settle, argv)
        return True

    def admits(self, is_write: bool, view: NodeView) -> bool:
        """Tell whether a write, or a read that may be long, can join. If not, it starts the next group."""
        is_mixed = self.slow_reads > 0 if is_write else len(self.writes) > 0
        if is_mixed and (self.slow_reads >= SLOW_READS_MAX or view.is_crowded):
            return self.stands_alone()
        self.slow_reads += not is_write
        return True

    def is_for_one_shard(self, view: NodeView) -> bool:
        """Tell whether a command for all slots means this shard's, as it does in Redis Cluster."""
        return not (self.database or self.is_tagged) and view.shards.ownership.spread & 1 != 0

    def add_read(self, argv: list[bytes]) -> None:
        """Add a read to run in place of the client's latest command, such as RAFT.VERSIONS for WATCH."""
        self.reads.append((len(self.writes), argv))
        self.answers += 1

    def add_write(self, argv: list[bytes]) -> None:
        """Add a write to log in place of the client's latest command, such as RAFT.DIGEST for RAFT DIGEST."""
        self.writes.append(argv)
        self.answers += 1

    def say(self, state: ClientState, counts: CommandCounts, reply: Reply) -> None:
        """Add the reply to the latest command, which the node has answered without the replica."""
        if type(reply) is ErrorReply:
            counts.refused(lookup(state.last_command), reply)
        if self.silent and type(reply) is not MultiReply:  # SUBSCRIBE's confirmations are never suppressed
            return
        self.local_replies().add(self.answers, tagged(reply, state.tag) if state.tag else reply, state.resp3)

    def stands_alone(self) -> bool:
        """End the group, and return whether the latest command is its only command.

        If it is not, that command is left in the input to start the next group.
        """
        self.ended = True
        if self.taken == 1:
            return True
        self.taken -= 1
        return False

    def count_time(self) -> None:
        """End the group if its local commands have taken `LOCAL_NS_MAX`. The first call starts the clock."""
        if self.local_replies().out_of_time():
            self.ended = True

    def wrap_transaction(self) -> None:
        """Turn the group's read-only transaction into one read, so other commands can share its request."""
        transaction = self.special
        assert isinstance(transaction, ReadTransaction)
        # Insert the transaction at the front: the client sent it before the group's other reads and writes.
        self.reads.insert(0, (0, wrap_transaction([], transaction.commands)))
        self.special = None

    def sign(self, user: bytes, born: int) -> None:
        """Tag the commands for the replica with their user and database. A barrier is the node's own."""
        self.asker = user, born, self.database
        if not self.reads and self.special is None:
            return
        sign = read_prefix(user, born, self.database)
        self.reads = [(at, argv if argv[0] == BARRIER else sign + argv) for at, argv in self.reads]
        special = self.special
        if special is not None and isinstance(special, ReadTransaction):
            special.commands = prefixed(sign, special.commands)

    def request(self, order: ConnectionOrder, readonly: bool) -> Request:
        """Make the request for the replica. The group must have a command that the replica answers."""
        if self.special is not None:
            return self._special_request(order, readonly)
        if self.writes:
            request = Request(order, RequestKind.WRITE, self.writes, self.reads, self.answers, self.size)
            request.asker, request.waits, request.scripts = self.asker, self.waits, self.scripts
            return request
        kind = RequestKind.STALE_READ if readonly else _ASK
        request = Request(order, kind, [argv for _, argv in self.reads], (), self.answers, self.size)
        request.costly, request.waits, request.scripts = self.costly, self.waits, self.scripts
        return request

    def _special_request(self, order: ConnectionOrder, readonly: bool) -> Request:
        special = self.special
        if isinstance(special, ReadTransaction):
            kind = RequestKind.STALE_READ if readonly else _ASK
            return Request(order, kind, special.commands, (), 1, self.size, transaction=True)
        # `ClientConnection` builds the requests for a `Login` or `UserChange`.
        assert isinstance(special, ClusterCommand)
        kind = RequestKind.WAIT if self.waits else RequestKind.CHANGE
        request = Request(order, kind, [special.argv], (), 1, self.size)
        request.asker = self.asker if special.argv[0] == AWAIT_SUBSCRIPTIONS else None
        request.waits = self.waits
        return request


def unchanged(reply: Reply) -> Reply:
    """Return the reply unchanged. Used as a `CommandGroup.then` only to make later commands wait."""
    return reply


def read_prefix(user: bytes, born: int, database: int) -> list[bytes]:
    """Return the arguments that make the read after them run as a user, in a database."""
    return [RUN_AS, user, b"%d" % born, b"%d" % database]


def prefixed(prefix: list[bytes], reads: list[list[bytes]]) -> list[list[bytes]]:
    """Return reads with a `read_prefix` before each."""
    return [prefix + argv for argv in reads]


def names_of(request: Request) -> list[bytes]:
    """Return the command name for each reply of a request, in the order of the client's commands."""
    if request.transaction:
        return [EXEC]
    if request.kind is not RequestKind.WRITE:
        return [_name(argv) for argv in request.commands]
    commands = request.commands
    names: list[bytes] = []
    reads = iter([*request.reads, (len(commands), [b""])])
    position, read = next(reads)
    place = 0
    while place < len(commands):
        while position <= place:
            names.append(_name(read))
            position, read = next(reads)
        argv = commands[place]
        names.append(_name(argv))
        # A transaction is stored as a header with a count, followed by that many commands, and has one reply.
        inside = {EXEC: 1, ONCE_EXEC: 4}.get(argv[0])
        place += 1 if inside is None else 1 + int(argv[inside])
    names += [_name(argv) for start, argv in request.reads if start >= len(commands)]
    return names


def _name(argv: list[bytes]) -> bytes:
    """Return a command's name as ACL rules know it (`kv.apply.acl`)."""
    name = inner_name(argv) if argv[0] == RUN_AS else argv[0]
    if name == EXEC_READ:
        return EXEC
    return b"ACL" if name.startswith(b"ACL.") else name
