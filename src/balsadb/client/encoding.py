"""What the Clerk knows about commands: how to write them, which may be repeated, how their answers look.

The safe answer is always the default: a command that is not known to be a read is taken for a write.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import Any

from balsadb.errors import CommandError, UsageError
from balsadb.kv.protocol.reply import ErrorReply, MapReply, NullArray, Reply, Status

ARGUMENTS_MAX = 65_536
"""Arguments of one command, as the server counts them."""
ARGUMENT_BYTES_MAX = 8 * 1024 * 1024
"""Bytes of one argument: the largest value."""
COMMAND_BYTES_MAX = 16 * 1024 * 1024
"""Bytes of one command. The server closes the connection on a longer one, and with it every other call."""

ONCE_ARGUMENTS = 4
"""Words that a session adds to a command: ONCE, the session's id, and two numbers."""
ONCE_BYTES = 4096
"""Bytes that they may take, generously."""
TRANSACTION_COMMANDS_MAX = 65_536
"""Commands of one transaction, as the server counts them."""
TRANSACTION_BYTES_MAX = 16 * 1024 * 1024
"""Bytes of all commands of one transaction."""

Word = str | bytes | int
"""What a caller may pass as key, value or argument. Texts are sent as UTF-8.

That is for type checkers. Functions that are compiled take any object, else they would refuse a `bytearray`,
and do so in other words than `to_bytes`."""

READS = frozenset(
    # Commands without effect: asking twice does no harm, so they are repeated after a lost connection.
    b"BITCOUNT BITFIELD_RO BITPOS CHANGES CLUSTER COMMAND DBSIZE DUMP ECHO EVALSHA_RO EVAL_RO EXISTS "
    b"EXPIRETIME FCALL_RO GEODIST GEOHASH GEOPOS GEORADIUSBYMEMBER_RO GEORADIUS_RO GEOSEARCH GET GETBIT "
    b"GETRANGE HEXISTS HEXPIRETIME HGET HGETALL HKEYS HLEN HMGET HPEXPIRETIME HPTTL HRANDFIELD HSCAN "
    b"HSTRLEN HTTL HVALS INFO KEYS LASTSAVE LCS LINDEX LLEN LPOS LRANGE MGET OBJECT PEXPIRETIME PFCOUNT "
    b"PING PTTL PUBSUB RANDOMKEY ROLE SCAN SCARD SDIFF SENTINEL SINTER SINTERCARD SISMEMBER SMEMBERS "
    b"SMISMEMBER SORT_RO SRANDMEMBER SSCAN STRLEN SUBSTR SUNION TIME TOUCH TTL TYPE XINFO XLEN XPENDING "
    b"XRANGE XREAD XREVRANGE ZCARD ZCOUNT ZDIFF ZINTER ZINTERCARD ZLEXCOUNT ZMSCORE ZRANDMEMBER ZRANGE "
    b"ZRANGEBYLEX ZRANGEBYSCORE ZRANK ZREVRANGE ZREVRANGEBYLEX ZREVRANGEBYSCORE ZREVRANK ZSCAN ZSCORE "
    b"ZUNION".split()
)

NODE_COMMANDS = frozenset(
    b"ACL BGREWRITEAOF BGSAVE CONFIG DEBUG FAILOVER LATENCY MEMORY MODULE ONCE RAFT REPLICAOF SAVE SESSION "
    b"SHUTDOWN SLAVEOF SLOWLOG WAIT WAITAOF".split()
)
"""Commands that have an effect but concern one node or the cluster, so that no session can hold them. All
others are taken for writes of data."""

RAFT_READS = frozenset(b"STATUS MEMBERS DIGEST HELP".split())
"""Forms of RAFT that change nothing. (RAFT DIGEST goes through the log but leaves the data as it is.)"""

CONNECTION_STATE = frozenset(
    b"ASKING AUTH CLIENT DISCARD EXEC HELLO MONITOR MULTI PSUBSCRIBE PSYNC PUNSUBSCRIBE QUIT READONLY "
    b"READWRITE REPLCONF RESET SELECT SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SYNC UNSUBSCRIBE UNWATCH "
    b"WATCH".split()
)
"""Commands that change what a connection means. A Clerk shares one connection among all its callers and
replaces it at will, so these would strike strangers or be lost without a word."""

TIMEOUT_AT = {
    **dict.fromkeys(b"BLMOVE BLPOP BRPOP BRPOPLPUSH BZPOPMAX BZPOPMIN".split(), -1),
    **dict.fromkeys(b"BLMPOP BZMPOP".split(), 1),
}
"""Commands that may wait, and where the seconds stand among their words."""
BLOCKING_READS = frozenset((b"XREAD", b"XREADGROUP"))
"""Commands that may wait, with milliseconds behind BLOCK."""

MULTI = b"*1\r\n$5\r\nMULTI\r\n"


class Kind(Enum):
    """What may be done when an answer is lost."""

    READ = 1
    """Without effect, so it is asked again. The session's own commands are of this kind: they are made to be
    repeated."""
    ONCE = 2
    """A write in a session, so it is asked again under the same number and runs once."""
    PLAIN = 3
    """Neither; it is never repeated once its fate is open."""


class Command:
    """One encoded command, or one transaction."""

    __slots__ = ("body", "count", "kind", "lead", "led", "seconds", "size")

    def __init__(self, kind: Kind, count: int, body: bytes, lead: bytes = b"", led: int = 0) -> None:
        self.kind = kind
        self.count = count
        """Words of the command."""
        self.body = body
        """The words, encoded, without the array's header that tells their count."""
        self.lead = lead
        """What is sent before it: MULTI and the commands of the transaction."""
        self.led = led
        """Answers that come before the command's own."""
        self.size = len(lead) + len(body)
        """Bytes, nearly."""
        self.seconds = 0.0
        """How long it may wait at the server until there is something for it."""

    def encoded(self) -> bytes:
        """Return what goes over the wire outside a session."""
        return b"%b*%d\r\n%b" % (self.lead, self.count, self.body)


def to_bytes(word: object) -> bytes:
    """Return what goes over the wire for a key, value or argument."""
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
    """Encode one word of a command."""
    return b"$%d\r\n%b\r\n" % (len(word), word)


def encode(*words: object) -> bytes:
    """Encode one command, refusing what the server would answer by closing the connection."""
    argv = [word if type(word) is bytes else to_bytes(word) for word in words]
    return b"*%d\r\n%b" % (len(argv), _body(argv))


def command(kind: Kind, *words: object) -> Command:
    """Encode one command for a Clerk, with the same checks."""
    argv = [word if type(word) is bytes else to_bytes(word) for word in words]
    return Command(kind, len(argv), _body(argv))


def transaction(commands: Sequence[Command]) -> Command:
    """Return the commands as one that runs in a session, all or nothing."""
    lead = b"".join([MULTI, *(one.encoded() for one in commands)])
    if len(lead) > TRANSACTION_BYTES_MAX:
        raise UsageError(f"a transaction has at most {TRANSACTION_BYTES_MAX:,} bytes, not {len(lead):,}")
    if len(commands) > TRANSACTION_COMMANDS_MAX:
        raise UsageError(
            f"a transaction has at most {TRANSACTION_COMMANDS_MAX:,} commands, not {len(commands):,}"
        )
    return Command(Kind.ONCE, 1, bulk(b"EXEC"), lead, len(commands) + 1)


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
    """Say what may be done when the answer to a command is lost. Refuse what can't share a connection."""
    if not words:
        raise UsageError("execute() needs a command, such as execute('GET', 'key')")
    name = to_bytes(words[0]).upper()
    if name in CONNECTION_STATE:
        raise UsageError(
            f"{name.decode()} changes the state of a connection, and a Clerk shares its connection"
        )
    if name in READS:
        return Kind.READ
    if name == b"RAFT" and len(words) > 1 and to_bytes(words[1]).upper() in RAFT_READS:
        return Kind.READ
    return Kind.PLAIN if name in NODE_COMMANDS else Kind.ONCE


def to_python(reply: Reply) -> Any:
    """Return an answer in Python's own types; an error inside an array becomes a `CommandError` value."""
    match reply:
        case bytes() | int() | None:  # most are, and compiled code asks for the other classes by name
            return reply
        case Status(text):
            return text
        case list():
            return [to_python(item) for item in reply]
        case MapReply(pairs):
            return {to_python(name): to_python(value) for name, value in pairs}
        case ErrorReply(text):
            return CommandError(text.decode(errors="replace"))
        case NullArray():
            return None
        case _:
            return reply


def to_text(value: Any) -> Any:
    """Return a result with texts in the place of bytes. Raises UnicodeDecodeError, which has the bytes."""
    match value:
        case bytes():
            return value.decode()
        case set():
            return {to_text(item) for item in value}
        case list():
            return [to_text(item) for item in value]
        case tuple():
            items = [to_text(item) for item in value]
            return type(value)(*items) if hasattr(value, "_fields") else tuple(items)
        case dict():
            return {to_text(name): to_text(item) for name, item in value.items()}
    return value
