"""Strings: set, read, append."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Headers, Need, Overwrite, Prefetch
from balsadb.kv.commands.notifications import notify_expiry
from balsadb.kv.commands.set_options import parse_options
from balsadb.kv.commands.strings.conditions import CONDITIONS, SYNTAX, holds
from balsadb.kv.commands.strings.edits import overwrite, string_of
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.string_writes import update, write_all
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE, Record
from balsadb.protocol.errors import SYNTAX_ERROR, VALUE_TOO_LONG, WRONG_TYPE, CommandFailed, wrong_arity
from balsadb.protocol.reply import OK, ErrorReply, Reply

_string = Family("string", level=1)

_OK: Final = OK  # module-level alias: mypyc looks up an imported name on every use
_READING: Final = CONDITIONS | {b"GET"}
_KEYS_MAX: Final = 2**31 - 1
_BAD_NUMBER: Final = ErrorReply(b"ERR invalid numkeys value")
_OTHER_NUMBER: Final = ErrorReply(b"ERR wrong number of key-value pairs")


class _SetPrefetch(Prefetch):
    """Prefetching for SET: the value with GET or a condition, the header with other options, else nothing."""

    def is_blind(self, argv: list[bytes]) -> bool:
        return len(argv) == 3

    def need(self, argv: list[bytes]) -> Need:
        return Need.VALUE if any(word[:6].upper() in _READING for word in argv[3:]) else Need.HEADER


@_string.command(
    "SET",
    -3,
    "1.0.0",
    "write denyoom",
    "1:RW access update variable_flags",
    f"key value [NX | XX | {SYNTAX}] [GET] "
    "[EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]",
    notes="Reads the old value only with GET",
    prefetch=_SetPrefetch(),
)
def set_(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the value of a key: with NX only if the key is absent, with XX only if it exists, with IFEQ or IFNE
    only if it has or has not the given value, and likewise with IFDEQ or IFDNE for its DIGEST."""
    if len(argv) == 3 and not space.state.events:
        return space.write(argv[1], argv[2]) or _OK
    if len(argv) == 3:
        return _write(space, argv[1], argv[2]) or _OK
    options = parse_options(argv[3:], setting=True, level=space.features.level)
    if isinstance(options, ErrorReply):
        return options
    deadline = options.deadline(space, b"set")
    if isinstance(deadline, ErrorReply):
        return deadline
    key = argv[1]
    old = None
    if options.old or options.condition:
        former: Record | None = space.string(key)
        old = space.value(key)
    else:
        former = space.header(key)  # no type check, since SET overwrites a value of any type
    if (
        (options.absent and former is not None)
        or (options.present and former is None)
        or (options.condition and not holds(space, options.condition, options.operand, old))
    ):
        return old if options.old else None
    return _store(space, key, argv[2], former, options.keep, deadline) or (old if options.old else OK)


def _store(
    space: Keyspace, key: bytes, value: bytes, former: Record | None, keep: bool, deadline: int
) -> ErrorReply | None:
    """Set a key with the expiry time `deadline`, or with `keep` its former one, and publish the events."""
    refusal = update(space, key, value, former) if keep else space.replace(key, value, deadline, former)
    if refusal is None:
        space.notify(events.STRING, b"set", key, former is None and not space.is_due(deadline))
        if deadline:
            notify_expiry(space, key, deadline, former is not None)
    return refusal


def _write(space: Keyspace, key: bytes, value: bytes) -> ErrorReply | None:
    new = space.is_new(key)
    refusal = space.write(key, value)
    if refusal is None:
        space.notify(events.STRING, b"set", key, new)
    return refusal


def _write_all(space: Keyspace, argv: list[bytes]) -> ErrorReply | None:
    new = {key for key in argv[1::2] if space.is_new(key)} if space.state.events else None
    refusal = write_all(space, dict(zip(argv[1::2], argv[2::2], strict=True)))
    if refusal is None and new is not None:
        for key in argv[1::2]:
            space.notify(events.STRING, b"set", key, key in new)
            new.discard(key)
    return refusal


@_string.command("GET", 2, "1.0.0", "readonly fast", "1:RO access", "key")
def get(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the value of a key, or nil when there is none."""
    return space.value(argv[1])


@_string.command("APPEND", 3, "2.0.0", "write denyoom fast", "1:RW insert", "key value")
def append(space: Keyspace, argv: list[bytes]) -> Reply:
    """Append to a key's value, creating the key if needed, and return the new length."""
    former = space.stored(argv[1])
    size = len(string_of(former))
    if former is not None and size + len(argv[2]) > space.limits.value_bytes:
        # Fail before copying the value. A failed APPEND is not charged to the write budget, so nothing would
        # limit the time spent on such copies.
        return VALUE_TOO_LONG
    return overwrite(space, argv[1], former, size, argv[2], b"append") or size + len(argv[2])


@_string.command("STRLEN", 2, "2.2.0", "readonly fast", "1:RO", "key", prefetch=Headers())
def strlen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the length of a key's value in bytes; 0 if the key does not exist."""
    record = space.header(argv[1])
    if record is None:
        return 0
    space.observed.used(space.name(argv[1]))
    return WRONG_TYPE if isinstance(record[VALUE], Collection) else len(record[VALUE])


@_string.command("MGET", -2, "1.0.0", "readonly fast", "1..-1:RO access", "key [key ...]")
def mget(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the values of several keys, nil for each one absent."""
    values: list[Reply] = []
    size = 0
    for key in argv[1:]:
        space.meter.add(1)
        try:
            value = space.value(key)
        except CommandFailed:
            value = None  # MGET returns nil for a key of another type
        values.append(value)
        if value is not None:
            size += len(value)
            space.check_reply(size)  # check the reply size per key: a short MGET can ask for gigabytes
    return values


@_string.command(
    "MSET",
    -3,
    "1.0.1",
    "write denyoom",
    "1..-1/2:OW update",
    "key value [key value ...]",
    prefetch=Overwrite(),
)
def mset(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the values of several keys atomically."""
    if len(argv) % 2 == 0:
        return wrong_arity(b"mset")
    return _write_all(space, argv) or OK


@_string.command(
    "MSETNX",
    -3,
    "1.0.1",
    "write denyoom",
    "1..-1/2:OW insert",
    "key value [key value ...]",
    prefetch=Headers(),
)
def msetnx(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the values of several keys only if none of them exists; return 1 if they were set."""
    if len(argv) % 2 == 0:
        return wrong_arity(b"msetnx")
    if any(space.header(key) is not None for key in argv[1::2]):
        return 0
    refusal = _write_all(space, argv)
    return 1 if refusal is None else refusal


@_string.command(
    "MSETEX",
    -4,
    "8.4.0",
    "write denyoom movablekeys",
    "1#/2:OW update",
    "numkeys key value [key value ...] [NX | XX] "
    "[EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]",
    prefetch=Headers(),
    level=4,
)
def msetex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set several keys with one expiry time: with NX only if none exists, with XX only if all do; return 1 if
    they were set."""
    count = take_integer(argv[1], _BAD_NUMBER)
    if not 1 <= count <= _KEYS_MAX:
        return _BAD_NUMBER
    end = 2 + 2 * count
    if end > len(argv):
        return _OTHER_NUMBER
    options = parse_options(argv[end:], setting=True)
    if isinstance(options, ErrorReply) or options.old or options.condition:
        return SYNTAX_ERROR
    deadline = options.deadline(space, b"msetex")
    if isinstance(deadline, ErrorReply):
        return deadline
    if options.absent or options.present:
        for at in range(2, end, 2):
            if (space.header(argv[at]) is not None) != options.present:
                return 0
    size = 0
    for at in range(2, end, 2):
        if len(argv[at + 1]) > space.limits.value_bytes:
            return VALUE_TOO_LONG
        size += 2 * len(argv[at]) + len(argv[at + 1])  # a key is also written to the expiry index
        space.check_room(argv[at], size)
        space.meter.add(1)
    for at in range(2, end, 2):
        refusal = _store(space, argv[at], argv[at + 1], space.header(argv[at]), options.keep, deadline)
        assert refusal is None
    return 1


@_string.command("SETNX", 3, "1.0.0", "write denyoom fast", "1:OW insert", "key value", prefetch=Headers())
def setnx(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the value of a key only if the key does not exist; return 1 if it was set."""
    if space.header(argv[1]) is not None:
        return 0
    refusal = _write(space, argv[1], argv[2])
    return 1 if refusal is None else refusal


@_string.command("GETSET", 3, "1.0.0", "write denyoom fast", "1:RW access update", "key value")
def getset(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the value of a key and return the old value."""
    former = space.string(argv[1])
    refusal = space.replace(argv[1], argv[2], 0, former)
    if refusal is not None:
        return refusal
    space.notify(events.STRING, b"set", argv[1], former is None)
    return None if former is None else former[VALUE]


@_string.command("GETDEL", 2, "6.2.0", "write fast", "1:RW access delete", "key")
def getdel(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove a key and return its value."""
    record = space.string(argv[1])
    if record is None:
        return None
    refusal = space.remove_all({argv[1]: record})
    if refusal is not None:
        return refusal
    space.notify(events.GENERIC, b"del", argv[1])
    return record[VALUE]


COMMANDS: Final = _string.commands
