"""Encodes commands, classifies them by whether they may be retried, and converts replies.

The default is the safe one: a command that is not known to be a read is treated as a write.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import Any, Final

from balsadb.client.protocol.command_table import having
from balsadb.client.protocol.history import Pin
from balsadb.errors import CommandError, UsageError
from balsadb.protocol.reply import ErrorReply, MapReply, NullArray, Reply, Status

ARGUMENTS_MAX = 2_097_152
"""The server's limit on the number of arguments of one command."""
ARGUMENT_BYTES_MAX = 128 * 1024 * 1024
"""The server's limit on the size of one argument, and so of a value."""
COMMAND_BYTES_MAX = 256 * 1024 * 1024
"""The server's limit on the size of a command."""

ONCE_ARGUMENTS = 4
"""Number of arguments that a session adds to a write: ONCE, the session id, and two sequence numbers."""
ONCE_BYTES = 4096
"""A generous bound on the bytes that the ONCE arguments take."""
TRANSACTION_COMMANDS_MAX = 1_048_576
"""The server's limit on the number of commands in one transaction."""
TRANSACTION_BYTES_MAX = 256 * 1024 * 1024
"""The server's limit on the total size of the commands in one transaction."""

Word = str | bytes | int
"""A key, value or argument as a caller may pass it. `str` is sent as UTF-8.

This type is for type checkers only. Functions that mypyc compiles take `object` instead. Otherwise mypyc's
runtime type check would reject a `bytearray`, and preempt the clearer error of `to_bytes`.
"""

NODE_COMMANDS = frozenset(
    b"ACL BGREWRITEAOF BGSAVE CONFIG DEBUG FAILOVER LATENCY MEMORY MODULE ONCE RAFT REPLICAOF SAVE SESSION "
    b"SHUTDOWN SLAVEOF SLOWLOG WAIT WAITAOF".split()
)
"""Administrative commands, which have an effect but can't run in a session.

All other commands are treated as data writes.
"""

NODE_QUESTIONS = frozenset(b"CLUSTER COMMAND ECHO LASTSAVE PING PUBSUB ROLE SENTINEL TIME".split())
"""Commands that a node answers without looking at any key."""

READS = (having(b"read") - NODE_COMMANDS) | NODE_QUESTIONS | {b"INFO", b"RANDOMKEY"}
"""Commands without side effects, which are safe to retry after a lost connection."""

NODE_READS = {
    b"ACL": frozenset(b"CAT DRYRUN GENPASS GETUSER HELP LIST USERS WHOAMI".split()),
    b"CONFIG": frozenset(b"GET HELP".split()),
    b"LATENCY": frozenset(b"DOCTOR HELP HISTOGRAM HISTORY LATEST".split()),
    b"MEMORY": frozenset(b"DOCTOR HELP STATS USAGE".split()),
    b"MODULE": frozenset(b"HELP LIST".split()),
    b"RAFT": frozenset(b"DIGEST HELP MEMBERS STATUS".split()),
    b"SLOWLOG": frozenset(b"GET HELP LEN".split()),
}
"""The subcommands of `NODE_COMMANDS` that are safe to retry."""

CONNECTION_STATE = frozenset(
    b"ASKING AUTH CLERK CLIENT DISCARD EXEC HEARTBEAT HELLO MONITOR MULTI PSUBSCRIBE PSYNC PUNSUBSCRIBE "
    b"QUIT READONLY READWRITE REPLCONF RESET SELECT SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SYNC UNSUBSCRIBE "
    b"UNWATCH WATCH".split()
)
"""Commands that change connection state.

A Clerk shares its connection among callers and may replace it at any time. So such state would affect other
callers, or be lost silently.
"""

TIMEOUT_AT = {name: place for place in (-1, 1) for name in having(b"timeout=%d" % place)}
"""Blocking commands with a timeout in seconds, each with the index of that argument (-1: the last)."""
TIMEOUT_AFTER_BLOCK = having(b"timeout=BLOCK")
"""Blocking commands whose timeout follows BLOCK, in milliseconds."""
_SCRIPTS = having(b"script")
_OF_DATA = (having(b"read") | having(b"write")) - NODE_COMMANDS - NODE_QUESTIONS
_LONG_READS = (having(b"read") - having(b"quick")) | {b"EXEC", b"SLOTS.READ"}
_QUICK_ARGUMENTS_MAX: Final = 1024

UNKNOWN_SLOT: Final = -3

MULTI = b"*1\r\n$5\r\nMULTI\r\n"


class Kind(Enum):
    """Whether a command may be retried after its reply was lost."""

    READ = 1
    """An idempotent command, which is simply retried. This includes SESSION OPEN and SESSION KEEPALIVE."""
    ONCE = 2
    """A write in a session, which is retried with the same sequence number and runs once."""
    PLAIN = 3
    """A write outside a session, which is never retried once its outcome is unknown."""
    WRAPPED = 4
    """A write that the program has wrapped in ONCE itself, which is retried as it is."""


class Command:
    """One encoded command, or one transaction."""

    __slots__ = (
        "body",
        "brief",
        "count",
        "is_transaction",
        "kind",
        "lead",
        "led",
        "pin",
        "seconds",
        "size",
        "slot",
    )

    def __init__(self, kind: Kind, count: int, body: bytes, lead: bytes = b"", led: int = 0) -> None:
        self.kind = kind
        self.count = count
        """Number of arguments, including the command name."""
        self.body = body
        """The encoded arguments, without the array header."""
        self.lead = lead
        """Encoded commands that are sent first in every attempt, such as MULTI and the queued commands."""
        self.led = led
        """Number of replies before the last: those to `lead`, or without one, confirmations of SUBSCRIBE."""
        self.is_transaction = False
        self.size = len(lead) + len(body)
        """Approximate encoded size in bytes."""
        self.seconds = 0.0
        """How long the command may block on the server."""
        self.brief: Command | None = None
        """For a blocking read, the same read with the shortest timeout."""
        self.pin: Pin | None = None
        self.slot = UNKNOWN_SLOT
        """What the command is routed by in a spread database (`protocol.command_slots`)."""

    @property
    def name(self) -> bytes:
        """The command's name in upper case; only its beginning if it is too long to be one."""
        return self.body[:48].split(b"\r\n")[1].upper()

    @property
    def touches_data(self) -> bool:
        """Tell whether the command reads or writes keys, rather than the state of a node or a connection."""
        return self.is_transaction or self.kind in (Kind.ONCE, Kind.WRAPPED) or self.name in _OF_DATA

    @property
    def runs_script(self) -> bool:
        """Tell whether a script may have chosen the text of an error reply to this command."""
        return self.name in _SCRIPTS

    @property
    def is_long_read(self) -> bool:
        """Tell whether this is a read that may keep a node working for long."""
        if self.kind is not Kind.READ or self.seconds:
            return False
        return self.count > _QUICK_ARGUMENTS_MAX or self.name in _LONG_READS

    @property
    def moves_cursor(self) -> bool:
        """Tell whether this may be a read of a search cursor, whose next attempt would skip rows."""
        return self.name == b"FT.CURSOR" or b"\nFT.CURSOR\r" in self.lead.upper()

    def precede(self, lead: bytes, replies: int) -> None:
        """Add encoded commands, with that many replies, to the start of every attempt."""
        self.lead, self.led, self.size = lead + self.lead, self.led + replies, self.size + len(lead)
        if self.brief is not None:
            self.brief.precede(lead, replies)

    def encoded(self) -> bytes:
        """Return the command in RESP, without a session's ONCE wrapper."""
        return b"%b*%d\r\n%b" % (self.lead, self.count, self.body)

    def wrapped(self, header: bytes) -> bytes:
        """Return a lone read in RESP, after the four encoded arguments of CLERK READ."""
        return b"*%d\r\n%b%b" % (self.count + 4, header, self.body)


def to_bytes(word: object) -> bytes:
    """Convert a key, value or argument to bytes. Raises UsageError for an unsupported type."""
    if type(word) is bytes:
        return word
    if isinstance(word, str):
        return word.encode()
    if isinstance(word, int) and not isinstance(word, bool):
        return b"%d" % word
    if isinstance(word, bytes | bytearray | memoryview):
        return bytes(word)
    raise UsageError(f"a key, value or argument must be str, bytes or int, not {type(word).__name__}")


def bulk(word: bytes) -> bytes:
    """Encode one argument as a bulk string."""
    return b"$%d\r\n%b\r\n" % (len(word), word)


def encode(*words: object) -> bytes:
    """Encode one command. Raises UsageError if it exceeds the server's size limits."""
    argv = [word if type(word) is bytes else to_bytes(word) for word in words]
    return b"*%d\r\n%b" % (len(argv), _body(argv))


def command(kind: Kind, *words: object) -> Command:
    """Encode one command as a `Command`, with the size checks of `encode`."""
    argv = [word if type(word) is bytes else to_bytes(word) for word in words]
    return Command(kind, len(argv), _body(argv))


def unchecked(kind: Kind, argv: list[bytes]) -> Command:
    """Encode one command as a `Command`, leaving it to the server to check its size."""
    return Command(kind, len(argv), b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in argv]))


NOTHING = unchecked(Kind.READ, [b"HEARTBEAT"])
"""A command that any user may send. It makes a core connect, and ask for the members."""
CONNECT = unchecked(Kind.READ, [b"CLERK", b"DISCARD"])
"""Like `NOTHING`, for a core that may not want heartbeats."""


def transaction(commands: Sequence[Command]) -> Command:
    """Combine commands into one MULTI/EXEC transaction, which runs in a session unless it only reads."""
    lead = b"".join([MULTI, *(one.encoded() for one in commands)])
    if len(lead) > TRANSACTION_BYTES_MAX:
        raise UsageError(f"a transaction has at most {TRANSACTION_BYTES_MAX:,} bytes, not {len(lead):,}")
    if len(commands) > TRANSACTION_COMMANDS_MAX:
        raise UsageError(
            f"a transaction has at most {TRANSACTION_COMMANDS_MAX:,} commands, not {len(commands):,}"
        )
    kind = Kind.READ if all(one.kind is Kind.READ for one in commands) else Kind.ONCE
    whole = Command(kind, 1, bulk(b"EXEC"), lead, len(commands) + 1)
    whole.is_transaction = True
    return whole


def _body(argv: list[bytes]) -> bytes:
    body = b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in argv])
    if len(body) > ARGUMENT_BYTES_MAX or len(argv) > ARGUMENTS_MAX - ONCE_ARGUMENTS:
        _check_sizes(argv, len(body))
    return body


def _check_sizes(argv: list[bytes], total: int) -> None:
    if (longest := max(map(len, argv))) > ARGUMENT_BYTES_MAX:
        raise UsageError(
            f"a key, value or argument has at most {ARGUMENT_BYTES_MAX:,} bytes, not {longest:,}"
        )
    if total > COMMAND_BYTES_MAX - ONCE_BYTES:
        most = COMMAND_BYTES_MAX - ONCE_BYTES
        raise UsageError(f"a command has at most {most:,} bytes, not {total:,}")
    if len(argv) > ARGUMENTS_MAX - ONCE_ARGUMENTS:
        most = ARGUMENTS_MAX - ONCE_ARGUMENTS
        raise UsageError(f"a command has at most {most:,} arguments, not {len(argv):,}")


def classify(words: tuple[object, ...]) -> Kind:
    """Return a command's retry `Kind`. Raises UsageError for commands that change connection state."""
    if not words:
        raise UsageError("execute() needs a command, such as execute('GET', 'key')")
    name = to_bytes(words[0]).upper()
    if name in CONNECTION_STATE:
        raise UsageError(
            f"{name.decode()} changes the state of a connection, and a Clerk shares its connection"
        )
    if name in READS or (name == b"BLMPOP" and to_bytes(words[-1]).upper() == b"NOPOP"):
        return Kind.READ
    if name in NODE_READS and len(words) > 1 and to_bytes(words[1]).upper() in NODE_READS[name]:
        return Kind.READ
    return Kind.PLAIN if name in NODE_COMMANDS else Kind.ONCE


def to_python(reply: Reply) -> Any:
    """Convert a reply to plain Python types; an error reply becomes a `CommandError` value, not raised."""
    match reply:
        # The built-in types come first: they are the most common, and mypyc matches the other classes more
        # slowly.
        case bytes() | int() | None:
            return reply
        case Status(text):
            return text
        case list():
            return [item if type(item) is bytes else to_python(item) for item in reply]
        case MapReply(pairs):
            return {to_python(name): to_python(value) for name, value in pairs}
        case ErrorReply(text):
            return CommandError(text.decode(errors="replace"))
        case NullArray():
            return None
        case _:
            return reply


def to_text(value: Any) -> Any:
    """Decode all `bytes` in a result to `str`. Raises UnicodeDecodeError, which carries the bytes."""
    match value:
        case bytes():
            return value.decode()
        case set():
            return {to_text(item) for item in value}
        case list():
            return [item.decode() if type(item) is bytes else to_text(item) for item in value]
        case tuple():
            items = [to_text(item) for item in value]
            return type(value)(*items) if hasattr(value, "_fields") else tuple(items)
        case dict():
            return {to_text(name): to_text(item) for name, item in value.items()}
    return value
