"""Commands for hashes."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import check_pairs, take_integer
from balsadb.kv.commands.collection_scans import ScanOptions, scan_tree, take_cursor
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.floats import Infinite, add_floats, format_float, parse_float
from balsadb.kv.commands.keys.expiry import suits
from balsadb.kv.commands.needs import Items, Summary
from balsadb.kv.commands.range_replies import Wrap, array, check_range, range_reply
from balsadb.kv.commands.sampling import draw, take_drawing
from balsadb.kv.commands.set_options import SECOND_MS
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shallow_reads import count_items
from balsadb.kv.store.pages import HASH, Collection
from balsadb.kv.types.btree import Show, keys_of
from balsadb.kv.types.hashes import Hash, field_deadline, field_value
from balsadb.kv.types.long_lists import convert, release, total_length
from balsadb.protocol.errors import NOT_A_FLOAT, OVERFLOW, CommandFailed, invalid_expire_time
from balsadb.protocol.numbers import INTEGER_MAX, INTEGER_MIN, integer
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Pairs, Reply

_hash = Family("hash")
_NOT_AN_INTEGER: Final = ErrorReply(b"ERR hash value is not an integer")
_NOT_A_FLOAT: Final = ErrorReply(b"ERR hash value is not a float")
_DEADLINE_MAX: Final = 2**46 - 1
"""The latest expiry time of a hash field, because Redis stores that time in 46 bits."""
_NEGATIVE: Final = ErrorReply(b"ERR invalid expire time, must be >= 0")
_NO_FIELDS: Final = ErrorReply(b"ERR Mandatory argument FIELDS is missing or not at the right position")
_BAD_NUMBER: Final = ErrorReply(b"ERR Number of fields must be a positive integer")
_OTHER_NUMBER: Final = ErrorReply(b"ERR The `numfields` parameter must match the number of arguments")
_INFINITE: Final = ErrorReply(b"ERR increment would produce NaN or Infinity")


def find(space: Keyspace, key: bytes) -> Hash | None:
    """Return a key's hash for reading, or None."""
    collection = space.collection(key, HASH)
    return None if collection is None else Hash(space, collection)


def own(space: Keyspace, argv: list[bytes]) -> tuple[Hash, Collection]:
    """Charge a command's arguments to the write budget, and return the key's hash for writing."""
    space.spend(total_length(space.meter, argv))
    collection = space.own(argv[1], HASH)
    return Hash(space, collection), collection


# ----------------------------------------------------------------- commands


@_hash.command(
    "HSET",
    -4,
    "2.0.0",
    "write denyoom fast",
    "1:RW update",
    "key field value [field value ...]",
    prefetch=Items(HASH, step=2),
)
def hset(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set fields of a hash, and return how many are new."""
    check_pairs(argv, 2)
    new = space.is_new(argv[1])
    found, _ = own(space, argv)
    added = sum([found.put(argv[at], argv[at + 1]) for at in range(2, len(argv), 2)])
    space.notify(events.HASH, b"hset", argv[1], new)
    return added


@_hash.command(
    "HMSET",
    -4,
    "2.0.0",
    "write denyoom fast",
    "1:RW update",
    "key field value [field value ...]",
    prefetch=Items(HASH, step=2),
)
def hmset(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set fields of a hash, as HSET does."""
    hset(space, argv)
    return OK


@_hash.command(
    "HSETNX", 4, "2.0.0", "write denyoom fast", "1:RW insert", "key field value", prefetch=Items(HASH, step=2)
)
def hsetnx(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set a field only if it does not exist; return 1 if it was set."""
    former = find(space, argv[1])
    if former is not None and former.get(argv[2]) is not None:
        return 0
    found, _ = own(space, argv)
    found.put(argv[2], argv[3])
    space.notify(events.HASH, b"hset", argv[1], former is None)
    return 1


@_hash.command("HGET", 3, "2.0.0", "readonly fast", "1:RO access", "key field", prefetch=Items(HASH))
def hget(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the value of a field, or nil."""
    found = find(space, argv[1])
    return None if found is None else found.get(argv[2])


@_hash.command(
    "HMGET", -3, "2.0.0", "readonly fast", "1:RO access", "key field [field ...]", prefetch=Items(HASH)
)
def hmget(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the values of several fields, nil for each one absent."""
    found = find(space, argv[1])
    values: list[Reply] = []
    size = 0
    for field in argv[2:]:
        value = None if found is None else found.get(field)
        values.append(value)
        size += len(value or b"")
        space.meter.add(1)
        space.check_reply(size)
    return values


@_hash.command(
    "HDEL",
    -3,
    "2.0.0",
    "write fast",
    "1:RW delete",
    "key field [field ...]",
    prefetch=Items(HASH, removes=True),
)
def hdel(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove fields and return how many of them were present."""
    if find(space, argv[1]) is None:
        return 0
    found, collection = own(space, argv)
    gone = sum([found.pop(field) is not None for field in argv[2:]])
    if gone:
        space.notify(events.HASH, b"hdel", argv[1])
    space.settle(argv[1], collection)
    return gone


@_hash.command("HLEN", 2, "2.0.0", "readonly fast", "1:RO", "key", prefetch=Summary())
def hlen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of fields."""
    return count_items(space, argv[1], HASH)


@_hash.command("HSTRLEN", 3, "3.2.0", "readonly fast", "1:RO", "key field", prefetch=Items(HASH))
def hstrlen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the length of a field's value in bytes; 0 if the field does not exist."""
    found = find(space, argv[1])
    return 0 if found is None else len(found.get(argv[2]) or b"")


@_hash.command("HEXISTS", 3, "2.0.0", "readonly fast", "1:RO", "key field", prefetch=Items(HASH))
def hexists(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return 1 if there is such a field."""
    found = find(space, argv[1])
    return int(found is not None and found.get(argv[2]) is not None)


def _all(found: Hash, argv: list[bytes], show: Show, wrap: Wrap) -> Reply:
    tree = found.tree
    check_range(tree.space, len(tree), argv[0], b"HSCAN")
    expired = len(tree) - len(found) if tree.space.streamed_bytes else 0
    return range_reply(tree, 0, len(tree), show, wrap, hidden=expired)


@_hash.command("HGETALL", 2, "2.0.0", "readonly", "1:RO access", "key", tips="nondeterministic_output_order")
def hgetall(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return all fields with their values."""
    found = find(space, argv[1])
    return MapReply([]) if found is None else _all(found, argv, found.show_items, MapReply)


@_hash.command("HKEYS", 2, "2.0.0", "readonly", "1:RO access", "key", tips="nondeterministic_output_order")
def hkeys(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return all fields."""
    found = find(space, argv[1])
    if found is None:
        return []
    if space.streamed_bytes or len(found) < len(found.tree):  # some fields have expired but are still stored
        return _all(found, argv, found.show_fields, array)
    check_range(space, len(found), b"HKEYS", b"HSCAN")
    # Read only the field names, so that large values can't make HKEYS exceed the reply size limit.
    fields: list[Any] = found.tree.all_keys(0, len(found))
    space.check_reply(total_length(space.meter, fields))
    return fields


@_hash.command("HVALS", 2, "2.0.0", "readonly", "1:RO access", "key", tips="nondeterministic_output_order")
def hvals(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return all values."""
    found = find(space, argv[1])
    return [] if found is None else _all(found, argv, found.show_values, array)


@_hash.command(
    "HINCRBY",
    4,
    "2.0.0",
    "write denyoom fast",
    "1:RW access update",
    "key field increment",
    prefetch=Items(HASH, step=2),
)
def hincrby(space: Keyspace, argv: list[bytes]) -> Reply:
    """Increment the integer value of a field by a number and return the result."""
    amount = take_integer(argv[3])
    former = find(space, argv[1])
    value = None if former is None else former.get(argv[2])
    number = integer(value or b"0") if value != b"" else None
    if number is None:
        return _NOT_AN_INTEGER
    number += amount
    if not INTEGER_MIN <= number <= INTEGER_MAX:
        return OVERFLOW
    _change(space, argv, b"%d" % number)
    space.notify(events.HASH, b"hincrby", argv[1], former is None)
    return number


@_hash.command(
    "HINCRBYFLOAT",
    4,
    "2.6.0",
    "write denyoom fast",
    "1:RW access update",
    "key field increment",
    prefetch=Items(HASH, step=2),
)
def hincrbyfloat(space: Keyspace, argv: list[bytes]) -> Reply:
    """Increment the value of a field by a floating-point number and return the result."""
    amount = parse_float(argv[3])
    if amount is None:
        return NOT_A_FLOAT
    if isinstance(amount, Infinite):
        return ErrorReply(b"ERR value is NaN or Infinity")
    former = find(space, argv[1])
    value = None if former is None else former.get(argv[2])
    number = parse_float(b"0" if value is None else value)
    if number is None:
        return _NOT_A_FLOAT
    total = number if isinstance(number, Infinite) else add_floats(number, amount)
    if isinstance(total, Infinite):
        return _INFINITE
    text = format_float(total)
    _change(space, argv, text)
    space.notify(events.HASH, b"hincrbyfloat", argv[1], former is None)
    return text


def _change(space: Keyspace, argv: list[bytes], value: bytes) -> None:
    """Set a field and keep its expiry time."""
    found, _ = own(space, argv)
    found.put(argv[2], value, found.deadline(argv[2]) or 0)


@_hash.command(
    "HRANDFIELD",
    -2,
    "6.2.0",
    "readonly",
    "1:RO access",
    "key [count [WITHVALUES]]",
    tips="nondeterministic_output",
)
def hrandfield(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return one or more random fields; a negative count allows repeats."""
    count, with_values = take_drawing(argv, b"WITHVALUES")
    found = find(space, argv[1])
    pairs: list[tuple[Any, Any]] = []
    if found is not None and len(found) < len(found.tree):  # some fields have expired but are still stored
        space.check_items(len(found.tree), b"HRANDFIELD", b"HSCAN")
        items = found.items()
        pairs = draw(space, items.__getitem__, len(items), count)
        release(space.meter, items)
    elif found is not None:
        tree = found.tree
        drawn = draw(space, tree.at if with_values else lambda at: (tree.at(at)[0], None), len(tree), count)
        pairs = convert(space.meter, drawn, _without_deadlines) if with_values else drawn
    if count is None:
        first: Reply = pairs[0][0] if pairs else None
        return first
    return Pairs(pairs) if with_values else convert(space.meter, pairs, keys_of)


def _without_deadlines(items: list[tuple[bytes, Any]]) -> list[tuple[bytes, bytes]]:
    return [(field, field_value(stored)) for field, stored in items]


@_hash.command(
    "HSCAN",
    -3,
    "2.8.0",
    "readonly",
    "1:RO access",
    "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
    tips="nondeterministic_output",
    unlogged=True,
)
def hscan(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return some fields with their values, and a cursor for the next ones."""
    cursor, options = take_cursor(argv[2]), ScanOptions(argv[3:], b"NOVALUES")
    then, items = scan_tree(space, space.collection(argv[1], HASH), cursor, options)
    found: list[Reply] = []
    for field, stored in items:
        space.meter.add(1)
        if isinstance(stored, bytes):
            found += [field] if options.no_values else [field, stored]
        elif not space.is_due(field_deadline(stored)):
            found += [field] if options.no_values else [field, field_value(stored)]
    release(space.meter, items)
    return [then, found]


# ---------------------------------------------------------- fields that expire


def take_fields(argv: list[bytes], at: int) -> list[bytes]:
    """Parse `FIELDS numfields field [field ...]`, which starts at `argv[at]`."""
    if len(argv) <= at + 1 or argv[at].upper() != b"FIELDS":
        raise CommandFailed(_NO_FIELDS)
    count = take_integer(argv[at + 1], _BAD_NUMBER)
    if count < 1:
        raise CommandFailed(_BAD_NUMBER)
    if len(argv) - at - 2 != count:
        raise CommandFailed(_OTHER_NUMBER)
    return argv[at + 2 :]


def take_deadline(space: Keyspace, word: bytes, unit_ms: int, relative: bool, command: bytes) -> int:
    """Parse a field's TTL or Unix expiry time, and return the expiry time in log time."""
    time = take_integer(word)
    if time < 0:
        raise CommandFailed(_NEGATIVE)
    deadline = time * unit_ms + (space.log_time_ms if relative else space.state.ahead_ms)
    if deadline > _DEADLINE_MAX:
        raise CommandFailed(invalid_expire_time(command))
    return deadline


def _spend_values(space: Keyspace, found: Hash, fields: list[bytes]) -> None:
    """Charge the fields' values to the write budget, since setting a field's expiry time rewrites it."""
    if space.features.exact_charges:
        for field in fields:
            space.spend(len(found.get(field) or b""))


def _expire(unit_ms: int, relative: bool, command: bytes, space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]` or a variant of it."""
    seen = find(space, argv[1])  # Redis reports WRONGTYPE before errors in the arguments
    deadline = take_deadline(space, argv[2], unit_ms, relative, command)
    conditions: set[bytes] = set()
    if argv[3].upper() in (b"NX", b"XX", b"GT", b"LT"):
        conditions.add(argv[3].upper())
    fields = take_fields(argv, 3 + len(conditions))
    if seen is None:
        return [-2] * len(fields)
    if deadline > space.log_time_ms:
        _spend_values(space, seen, fields)
    found, collection = own(space, argv)
    replies: list[Reply] = []
    for field in fields:
        value, former = found.get(field), found.deadline(field)
        if value is None or former is None:
            replies.append(-2)
        elif not suits(conditions, former, deadline):
            replies.append(0)
        elif deadline <= space.log_time_ms:
            found.pop(field)
            replies.append(2)
        else:
            found.put(field, value, deadline)
            space.schedule_field_expiry(argv[1], deadline)
            replies.append(1)
    if 1 in replies or 2 in replies:
        space.notify(events.HASH, b"hdel" if deadline <= space.log_time_ms else b"hexpire", argv[1])
    space.settle(argv[1], collection)
    return replies


@_hash.command("HPERSIST", -5, "7.4.0", "write fast", "1:RW update", "key FIELDS numfields field [field ...]")
def hpersist(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove the expiry time of fields; return 1 for each that had one."""
    seen, fields = find(space, argv[1]), take_fields(argv, 2)
    if seen is None:
        return [-2] * len(fields)
    _spend_values(space, seen, fields)
    found, _ = own(space, argv)
    replies: list[Reply] = []
    for field in fields:
        value, deadline = found.get(field), found.deadline(field)
        if value is None or deadline is None:
            replies.append(-2)
        elif not deadline:
            replies.append(-1)
        else:
            found.put(field, value)
            replies.append(1)
    if 1 in replies:
        space.notify(events.HASH, b"hpersist", argv[1])
    return replies


def _tell(unit_ms: int, relative: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `HTTL key FIELDS numfields field [field ...]` or a variant of it."""
    found, fields = find(space, argv[1]), take_fields(argv, 2)
    replies: list[Reply] = []
    for field in fields:
        space.meter.add(1)
        deadline = None if found is None else found.deadline(field)
        if not deadline:
            replies.append(-2 if deadline is None else -1)
        else:
            left = max(0, deadline - space.now_ms) if relative else deadline - space.state.ahead_ms
            replies.append((left + unit_ms - 1) // unit_ms)
    return replies


for _name, _unit_ms, _relative, _unit in (
    ("HEXPIRE", SECOND_MS, True, "seconds"),
    ("HPEXPIRE", 1, True, "milliseconds"),
    ("HEXPIREAT", SECOND_MS, False, "seconds"),
    ("HPEXPIREAT", 1, False, "milliseconds"),
):
    _hash.command(
        _name,
        -6,
        "7.4.0",
        "write denyoom fast",
        "1:RW update",
        f"key {'' if _relative else 'unix-'}{_unit} [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        f"Set each given field's {'time to live in' if _relative else 'expiry time in Unix'} {_unit}",
        handler=partial(_expire, _unit_ms, _relative, _name.lower().encode()),
    )

for _name, _unit_ms, _relative, _what in (
    ("HTTL", SECOND_MS, True, "time to live in seconds"),
    ("HPTTL", 1, True, "time to live in milliseconds"),
    ("HEXPIRETIME", SECOND_MS, False, "expiry time in Unix seconds"),
    ("HPEXPIRETIME", 1, False, "expiry time in Unix milliseconds"),
):
    _hash.command(
        _name,
        -5,
        "7.4.0",
        "readonly fast",
        "1:RO access",
        "key FIELDS numfields field [field ...]",
        f"Return each given field's {_what}; -1 if it does not expire, -2 if it does not exist",
        handler=partial(_tell, _unit_ms, _relative),
    )

COMMANDS: Final = _hash.commands
