"""The commands of one client that are answered together, and the request that the replica gets of them."""

from __future__ import annotations

from collections.abc import Callable
from time import monotonic_ns
from typing import Final

from balsadb.kv.commands.table import COMMANDS, Command, Kind, lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC, RUN_AS, RUN_AS_ARGUMENTS
from balsadb.kv.protocol.reply import ErrorReply, MultiReply, Reply
from balsadb.kv.state.session_record import ONCE_ARGUMENTS
from balsadb.replica.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.context.client_state import ClientState, TrackingState
from balsadb.server.clients.context.login import Login
from balsadb.server.telemetry.counters import CommandCounts

# Found once here: to look into an enumeration takes as long as to count a command.
_WRITE: Final = Kind.WRITE
_ONCE: Final = COMMANDS[b"ONCE"]
_SCRIPTING: Final = b"scripting"
_ASK: Final = RequestKind.READ


LOCAL_NS_MAX: Final = 2_000_000
"""A group ends when commands that the node answers alone have taken this long; other clients get their share
then. Without it 250 KB of input can ask for many seconds of work (bad input 16)."""


class CommandGroup:
    """The sorted content of one piece of input."""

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
        """For the log, flat as in `kv.protocol.batch`."""
        self.reads: list[tuple[int, list[bytes]]] = []
        """(position in `writes` before which it stands, command)."""
        self.literals: list[tuple[int, bytes]] = []
        """(answers before it, encoded reply)."""
        self.refusal: ErrorReply | None = None
        self.refusal_encoded = b""
        """The last error among them, and how it is written: a flood of commands has the same one often."""
        self.block: list[list[bytes]] | None = None
        """An EXEC of reads alone that is the only thing in the group that needs the replica."""
        self.change: list[bytes] | None = None
        """A change of the members or of the leader, or a WAIT; such a command has a group of its own."""
        self.login: Login | None = None
        """A password to be checked, which takes a while; such a command has a group of its own."""
        self.users: list[bytes] | None = None
        """A change of the users, whose passwords have to be hashed first; it has a group of its own, too."""
        self.asker: tuple[bytes, int, int] | None = None
        """The user of the commands, by name and birth, and their database; None for `default` in database 0
        (rule S7)."""
        self.costly = False
        """True when its last command looks at many keys; the group ends with it."""
        self.scripts = False
        """True when there may be scripts among the commands."""
        self.answers = 0
        """Replies that the replica has to give."""
        self.size = 0
        """Bytes of all arguments."""
        self.closing = False
        """True when the client asked to be disconnected; nothing after it is looked at."""
        self.tracker: TrackingState | None = None
        """What its client wants to hear of the keys that it reads."""
        self.readonly = state.readonly
        self.resp3 = state.resp3
        self.database = state.database
        """What was in force for the commands that the replica has to answer."""
        self.silent = False
        """True when the client wants no replies to them."""
        self.then: Callable[[Reply], Reply] | None = None
        """Makes of the last answer of the group what the client is told. What follows waits for it."""
        self.waits = False
        """True for a single command that may wait until a key has something for it."""
        self.ended = False
        """True when the commands that follow belong to another group."""
        self.taken = 0
        """Commands looked at."""
        self.until_ns = 0
        """When the node's own commands have taken long enough; 0 before the first one."""

    def take(self, command: Command, argv: list[bytes]) -> None:
        """Add a command that the replica answers."""
        inner = lookup(argv[ONCE_ARGUMENTS]) if command is _ONCE else command
        if inner is not None and inner.group == _SCRIPTING:
            self.scripts = self.ended = True  # it may take long, so others get their turn between two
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
        """Answer the last command without the replica."""
        if type(reply) is ErrorReply:
            counts.refused(lookup(state.last_command), reply)
        if self.silent and type(reply) is not MultiReply:  # what SUBSCRIBE says is heard in any case
            return
        if type(reply) is not ErrorReply:
            self.literals.append((self.answers, encode_reply(reply, state.resp3)))
            return
        if reply is not self.refusal:
            self.refusal, self.refusal_encoded = reply, encode_reply(reply, state.resp3)
        self.literals.append((self.answers, self.refusal_encoded))

    def stands_alone(self) -> bool:
        """Give the last command a group of its own; False: that is the next one."""
        self.ended = True
        if self.taken == 1:
            return True
        self.taken -= 1
        return False

    def count_time(self) -> None:
        """End the group when the node's own commands took long enough; the first one starts the clock."""
        now = monotonic_ns()
        if not self.until_ns:
            self.until_ns = now + LOCAL_NS_MAX
        elif now >= self.until_ns:
            self.ended = True

    def log_block(self) -> None:
        """Let an EXEC of reads go through the log after all, because other commands share the group."""
        assert self.block is not None
        header = [b"EXEC", b"%d" % len(self.block)]
        block = [header, *self.block]
        # The block is the first of the group that needs the replica, so everything else stands behind it.
        self.writes[:0] = block
        self.reads = [(position + len(block), argv) for position, argv in self.reads]
        self.block = None

    def sign(self, user: bytes, born: int) -> None:
        """Mark everything that the replica answers with its user and database."""
        self.asker = user, born, self.database
        sign = [RUN_AS, user, b"%d" % born, b"%d" % self.database]
        self.reads = [(position, sign + argv) for position, argv in self.reads]
        if self.block is not None:
            self.block = [sign + argv for argv in self.block]

    def request(self, order: ConnectionOrder, readonly: bool) -> Request:
        """Make the request for the replica. Only called with `answers` > 0."""
        if self.change is not None:
            kind = RequestKind.COPIES if self.waits else RequestKind.CHANGE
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
    """Return the names of the commands that a request's replies belong to, as they came."""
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
    """Return the name of a command as rights are given to it (`kv.apply.acl`)."""
    name = argv[RUN_AS_ARGUMENTS] if argv[0] == RUN_AS else argv[0]
    return b"ACL" if name.startswith(b"ACL.") else name
