"""A group of one client's commands that are answered together, and the replica request made from it."""

from __future__ import annotations

from collections.abc import Callable
from time import monotonic_ns
from typing import Final

from balsadb.kv.commands.table import COMMANDS, Command, Kind, lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC, RUN_AS
from balsadb.kv.protocol.reply import ErrorReply, MultiReply, Reply
from balsadb.kv.protocol.wrappers import inner_name
from balsadb.replica.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.context.client_state import ClientState, TrackingState
from balsadb.server.clients.context.login import Login
from balsadb.server.telemetry.counters import CommandCounts

# Cached here: looking up an enum member costs as much as counting a command.
_WRITE: Final = Kind.WRITE
_ONCE: Final = COMMANDS[b"ONCE"]
_SCRIPTING: Final = b"scripting"
_ASK: Final = RequestKind.READ


LOCAL_NS_MAX: Final = 2_000_000
"""A group ends once its locally answered commands have taken this long, so that other clients are served.
Without this limit 250 KB of input could cause many seconds of work (bad input 16)."""


class CommandGroup:
    """The commands of one chunk of input, split into writes, reads and locally made replies."""

    __slots__ = (
        "answers",
        "asker",
        "block",
        "change",
        "closing",
        "costly",
        "database",
        "ended",
        "literals",
        "login",
        "readonly",
        "reads",
        "refusal",
        "refusal_encoded",
        "resp3",
        "scripts",
        "silent",
        "size",
        "taken",
        "then",
        "tracker",
        "until_ns",
        "users",
        "waits",
        "writes",
    )

    def __init__(self, state: ClientState) -> None:
        self.writes: list[list[bytes]] = []
        """Commands for the log, with transactions flattened as in `kv.protocol.batch`."""
        self.reads: list[tuple[int, list[bytes]]] = []
        """(number of `writes` before it, command)."""
        self.literals: list[tuple[int, bytes]] = []
        """Locally made replies: (number of replica replies before it, encoded reply)."""
        self.refusal: ErrorReply | None = None
        self.refusal_encoded = b""
        """The latest error reply and its encoding, cached because a flood of bad commands repeats it."""
        self.block: list[list[bytes]] | None = None
        """The commands of a read-only transaction, if nothing else in the group needs the replica."""
        self.change: list[bytes] | None = None
        """A membership change, leadership transfer or WAIT; such a command is alone in its group."""
        self.login: Login | None = None
        """A password to check, which is slow; such a command is alone in its group."""
        self.users: list[bytes] | None = None
        """An ACL change whose passwords must be hashed first; such a command is alone in its group."""
        self.asker: tuple[bytes, int, int] | None = None
        """The caller's user name, creation index and database; None for `default` in database 0 (rule S7)."""
        self.costly = False
        """True when the last command scans many keys; the group ends with it."""
        self.scripts = False
        """True when there may be scripts among the commands."""
        self.answers = 0
        """Number of replies that the replica has to give."""
        self.size = 0
        """Bytes of all arguments."""
        self.closing = False
        """True when the connection is to be closed; later commands are ignored."""
        self.tracker: TrackingState | None = None
        """The client's tracking state, if the keys that the group reads are to be tracked."""
        self.readonly = state.readonly
        self.resp3 = state.resp3
        self.database = state.database
        """The connection's settings as they apply to the commands that the replica answers."""
        self.silent = False
        """True when CLIENT REPLY suppresses the group's replies."""
        self.then: Callable[[Reply], Reply] | None = None
        """Turns the group's last reply into the one that the client gets. Later commands wait for it."""
        self.waits = False
        """True for a blocking command, which is alone in its group."""
        self.ended = False
        """True when the commands that follow belong to another group."""
        self.taken = 0
        """Number of commands consumed from the input."""
        self.until_ns = 0
        """Deadline for locally answered commands; 0 before the first one."""

    def take(self, command: Command, argv: list[bytes]) -> None:
        """Add a command that the replica answers."""
        inner = lookup(inner_name(argv)) if command is _ONCE else command
        if inner is not None and inner.group == _SCRIPTING:
            # A script may take long, so other clients are served between two.
            self.scripts = self.ended = True
        if command.kind is _WRITE:
            self.writes.append(argv)
        else:
            self.reads.append((len(self.writes), argv))
            if command.unlogged:
                self.costly = self.ended = True
        self.answers += 1
        size = self.size
        for argument in argv:  # not `sum`, which takes ten times as long once this is compiled
            size += len(argument)
        self.size = size

    def say(self, state: ClientState, counts: CommandCounts, reply: Reply) -> None:
        """Add a locally made reply to the latest command."""
        if type(reply) is ErrorReply:
            counts.refused(lookup(state.last_command), reply)
        if self.silent and type(reply) is not MultiReply:  # SUBSCRIBE's confirmations are never suppressed
            return
        if type(reply) is not ErrorReply:
            self.literals.append((self.answers, encode_reply(reply, state.resp3)))
            return
        if reply is not self.refusal:
            self.refusal, self.refusal_encoded = reply, encode_reply(reply, state.resp3)
        self.literals.append((self.answers, self.refusal_encoded))

    def stands_alone(self) -> bool:
        """End the group. If the latest command is not its only one, put that back and return False."""
        self.ended = True
        if self.taken == 1:
            return True
        self.taken -= 1
        return False

    def count_time(self) -> None:
        """End the group if its local commands have used up their time; the first call starts the clock."""
        now = monotonic_ns()
        if not self.until_ns:
            self.until_ns = now + LOCAL_NS_MAX
        elif now >= self.until_ns:
            self.ended = True

    def log_block(self) -> None:
        """Send a read-only transaction through the log after all, because other commands share its group."""
        assert self.block is not None
        header = [b"EXEC", b"%d" % len(self.block)]
        block = [header, *self.block]
        # The transaction is the group's first command that needs the replica, so all others follow it.
        self.writes[:0] = block
        self.reads = [(position + len(block), argv) for position, argv in self.reads]
        self.block = None

    def sign(self, user: bytes, born: int) -> None:
        """Tag the commands for the replica with their user and database."""
        self.asker = user, born, self.database
        sign = [RUN_AS, user, b"%d" % born, b"%d" % self.database]
        self.reads = [(position, sign + argv) for position, argv in self.reads]
        if self.block is not None:
            self.block = [sign + argv for argv in self.block]

    def request(self, order: ConnectionOrder, readonly: bool) -> Request:
        """Make the request for the replica. Only called with `answers` > 0."""
        if self.change is not None:
            kind = RequestKind.WAIT if self.waits else RequestKind.CHANGE
            request = Request(order, kind, [self.change], (), 1, self.size)
            request.waits = self.waits
            return request
        if self.writes:
            request = Request(order, RequestKind.WRITE, self.writes, self.reads, self.answers, self.size)
            request.asker, request.waits, request.scripts = self.asker, self.waits, self.scripts
            return request
        kind = RequestKind.STALE_READ if readonly else _ASK
        if self.block is not None:
            return Request(order, kind, self.block, (), 1, self.size, transaction=True)
        request = Request(order, kind, [argv for _, argv in self.reads], (), self.answers, self.size)
        request.costly, request.waits, request.scripts = self.costly, self.waits, self.scripts
        return request


def names_of(request: Request) -> list[bytes]:
    """Return the command name for each reply of a request, in the order in which the client sent them."""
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
        # A transaction is flat: its header says how many of the following commands are inside.
        inside = {EXEC: 1, ONCE_EXEC: 4}.get(argv[0])
        place += 1 if inside is None else 1 + int(argv[inside])
    names += [_name(argv) for start, argv in request.reads if start >= len(commands)]
    return names


def _name(argv: list[bytes]) -> bytes:
    """Return a command's name as ACL rules know it (`kv.apply.acl`)."""
    name = inner_name(argv) if argv[0] == RUN_AS else argv[0]
    return b"ACL" if name.startswith(b"ACL.") else name
