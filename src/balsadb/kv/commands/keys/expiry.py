"""Key expiry. It follows log time, so a key expires at the same entry on every replica (rules S5, S6)."""

from __future__ import annotations

from functools import partial
from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Headers, Summary
from balsadb.kv.commands.notifications import notify_expiry
from balsadb.kv.commands.set_options import SECOND_MS, parse_options, positive_deadline
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shallow_reads import shallow_record
from balsadb.kv.store.records import VALUE, deadline_of
from balsadb.protocol.errors import NOT_AN_INTEGER, CommandFailed, invalid_expire_time
from balsadb.protocol.numbers import fits, integer
from balsadb.protocol.reply import OK, ErrorReply, Reply

_generic = Family("generic", level=1)

_NO_KEY: Final = -2
_NO_DEADLINE: Final = -1
_SHOWN_MAX: Final = 128
_CLASH: Final = ErrorReply(b"ERR NX and XX, GT or LT options at the same time are not compatible")
_CLASH_GT_LT: Final = ErrorReply(b"ERR GT and LT options at the same time are not compatible")
_ALWAYS: Final[set[bytes]] = set()
_PRINTABLE: Final = bytes.maketrans(b"\r\n", b"  ")


def _set_with_time(unit_ms: int, command: bytes, space: Keyspace, argv: list[bytes]) -> Reply:
    deadline = positive_deadline(space, argv[2], unit_ms, True, command)
    if isinstance(deadline, ErrorReply):
        return deadline
    former = space.header(argv[1])
    refusal = space.replace(argv[1], argv[3], deadline, former)
    if refusal is not None:
        return refusal
    space.notify(events.STRING, b"set", argv[1], former is None)
    notify_expiry(space, argv[1], deadline)
    return OK


_generic.command(
    "SETEX",
    4,
    "2.0.0",
    "write denyoom",
    "1:OW update",
    "key seconds value",
    "Set the value of a key and its time to live in seconds",
    handler=partial(_set_with_time, SECOND_MS, b"setex"),
    group="string",
    prefetch=Headers(),
)
_generic.command(
    "PSETEX",
    4,
    "2.6.0",
    "write denyoom",
    "1:OW update",
    "key milliseconds value",
    "Set the value of a key and its time to live in milliseconds",
    handler=partial(_set_with_time, 1, b"psetex"),
    group="string",
    prefetch=Headers(),
)


@_generic.command(
    "GETEX",
    -2,
    "6.2.0",
    "write fast",
    "1:RW access update",
    "key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]",
    group="string",
    notes="It writes, because it changes when the key expires",
)
def getex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the value of a key, and set or remove its expiry time."""
    options = parse_options(argv[2:], setting=False)
    if isinstance(options, ErrorReply):
        return options
    key = argv[1]
    record = space.string(key)
    if record is None:
        return None
    deadline = options.deadline(space, b"getex")
    if isinstance(deadline, ErrorReply):
        return deadline
    if deadline or (options.persist and deadline_of(record)):
        refusal = space.replace(key, record[VALUE], deadline, record, keeps_value=True)
        if refusal is not None:
            return refusal
        if deadline:
            notify_expiry(space, key, deadline)
        else:
            space.notify(events.GENERIC, b"persist", key)
    return record[VALUE]


# ------------------------------------------------------------------------ EXPIRE


def _expire(unit_ms: int, relative: bool, command: bytes, space: Keyspace, argv: list[bytes]) -> Reply:
    conditions = _ALWAYS if len(argv) == 3 else _conditions(argv[3:])
    time = integer(argv[2])
    if time is None:
        return NOT_AN_INTEGER
    deadline = time * unit_ms
    if not fits(deadline):
        return invalid_expire_time(command)
    deadline += space.log_time_ms if relative else space.state.ahead_ms
    if deadline > 0 and not fits(deadline):
        return invalid_expire_time(command)
    key = argv[1]
    record = shallow_record(space, key)
    if record is None or not suits(conditions, deadline_of(record), deadline):
        return 0
    # An expiry time in the past deletes the key at once. The time is stored as at least 1, since 0 means no
    # expiry.
    refusal = space.replace(key, record[VALUE], max(deadline, 1), record, keeps_value=True)
    if refusal is not None:
        return refusal
    notify_expiry(space, key, max(deadline, 1))
    return 1


def _conditions(words: list[bytes]) -> set[bytes]:
    chosen: set[bytes] = set()
    for word in words:
        option = word[:3].upper()
        if option not in (b"NX", b"XX", b"GT", b"LT"):
            shown = word[:_SHOWN_MAX].partition(b"\0")[0].rstrip(b"\r\n").translate(_PRINTABLE)
            raise CommandFailed(ErrorReply(b"ERR Unsupported option " + shown))
        chosen.add(option)
    if b"NX" in chosen and len(chosen) > 1:
        raise CommandFailed(_CLASH)
    if {b"GT", b"LT"} <= chosen:
        raise CommandFailed(_CLASH_GT_LT)
    return chosen


def suits(conditions: set[bytes], former: int, deadline: int) -> bool:
    """Tell whether NX, XX, GT and LT allow a new expiry time. A `former` of 0 means no expiry so far."""
    if not conditions:
        return True
    if b"NX" in conditions and former:
        return False
    if b"XX" in conditions and not former:
        return False
    if b"GT" in conditions and (not former or deadline <= former):
        return False
    return not (b"LT" in conditions and former and deadline >= former)


_generic.command(
    "EXPIRE",
    -3,
    "1.0.0",
    "write fast",
    "1:RW update",
    "key seconds [NX | XX | GT | LT]",
    "Set a key's time to live in seconds; return 1 if it was set",
    handler=partial(_expire, SECOND_MS, True, b"expire"),
    prefetch=Summary(),
)
_generic.command(
    "PEXPIRE",
    -3,
    "2.6.0",
    "write fast",
    "1:RW update",
    "key milliseconds [NX | XX | GT | LT]",
    "Set a key's time to live in milliseconds; return 1 if it was set",
    handler=partial(_expire, 1, True, b"pexpire"),
    prefetch=Summary(),
)
_generic.command(
    "EXPIREAT",
    -3,
    "1.2.0",
    "write fast",
    "1:RW update",
    "key unix-seconds [NX | XX | GT | LT]",
    "Set a key's expiry time in Unix seconds; return 1 if it was set",
    handler=partial(_expire, SECOND_MS, False, b"expireat"),
    prefetch=Summary(),
)
_generic.command(
    "PEXPIREAT",
    -3,
    "2.6.0",
    "write fast",
    "1:RW update",
    "key unix-milliseconds [NX | XX | GT | LT]",
    "Set a key's expiry time in Unix milliseconds; return 1 if it was set",
    handler=partial(_expire, 1, False, b"pexpireat"),
    prefetch=Summary(),
)


@_generic.command("PERSIST", 2, "2.2.0", "write fast", "1:RW update", "key", prefetch=Summary())
def persist(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove a key's expiry time; return 1 if it had one."""
    record = shallow_record(space, argv[1])
    if record is None or not deadline_of(record):
        return 0
    refusal = space.replace(argv[1], record[VALUE], 0, record, keeps_value=True)
    if refusal is not None:
        return refusal
    space.notify(events.GENERIC, b"persist", argv[1])
    return 1


# --------------------------------------------------------------------------- TTL


@_generic.command(
    "TTL",
    2,
    "1.0.0",
    "readonly fast",
    "1:RO access",
    "key",
    tips="nondeterministic_output",
    prefetch=Headers(),
)
def ttl(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return a key's time to live in seconds; -1 if it does not expire, -2 if there is no key."""
    left = _left(space, argv[1])
    return left if left < 0 else (left + SECOND_MS // 2) // SECOND_MS


@_generic.command(
    "PTTL",
    2,
    "2.6.0",
    "readonly fast",
    "1:RO access",
    "key",
    tips="nondeterministic_output",
    prefetch=Headers(),
)
def pttl(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return a key's time to live in milliseconds; -1 if it does not expire, -2 if there is no key."""
    return _left(space, argv[1])


def _left(space: Keyspace, key: bytes) -> int:
    deadline = _deadline(space, key)
    # For a read, `now_ms` may be ahead of log time, by which keys expire. A key whose expiry time lies
    # between the two still exists, with a TTL of 0.
    return deadline if deadline < 0 else max(0, deadline - space.now_ms)


@_generic.command("EXPIRETIME", 2, "7.0.0", "readonly fast", "1:RO access", "key", prefetch=Headers())
def expiretime(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return a key's expiry time in Unix seconds; -1 if it does not expire, -2 if there is no key."""
    date = _date(space, argv[1])
    return date if date < 0 else (date + SECOND_MS // 2) // SECOND_MS


@_generic.command("PEXPIRETIME", 2, "7.0.0", "readonly fast", "1:RO access", "key", prefetch=Headers())
def pexpiretime(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return a key's expiry time in Unix milliseconds; -1 if it does not expire, -2 if there is no key."""
    return _date(space, argv[1])


def _date(space: Keyspace, key: bytes) -> int:
    deadline = _deadline(space, key)
    return deadline if deadline < 0 else max(0, deadline - space.state.ahead_ms)


def _deadline(space: Keyspace, key: bytes) -> int:
    record = space.header(key)
    return _NO_KEY if record is None else deadline_of(record) or _NO_DEADLINE


COMMANDS: Final = _generic.commands
