"""HGETDEL, HGETEX and HSETEX, which read or set hash fields and also delete them or set their expiry time."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.hashes.fields import find, own, take_deadline, take_fields
from balsadb.kv.commands.needs import Items
from balsadb.kv.commands.set_options import EXPIRING
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH
from balsadb.kv.types.hashes import Hash
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, shown, wrong_arity
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.reply import ErrorReply, Reply

_hash = Family("hash", level=4)

_TIMES: Final = "EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds"
_FIELDS_MAX: Final = 2**31 - 1
_NO_FIELDS: Final = ErrorReply(b"ERR missing FIELDS argument")
_FIELDS_TWICE: Final = ErrorReply(b"ERR FIELDS keyword specified multiple times")
_BAD_NUMBER: Final = ErrorReply(b"ERR invalid number of fields")
_TOO_FEW: Final = ErrorReply(b"ERR wrong number of arguments")
_NO_TIME: Final = ErrorReply(b"ERR missing expire time")
_TWO_CONDITIONS: Final = ErrorReply(b"ERR Only one of FXX or FNX arguments can be specified")


class _Options:
    """The parsed arguments of HSETEX or HGETEX. As in Redis 8.4, options may also follow the fields."""

    __slots__ = ("condition", "deadline", "expiry", "key_condition", "words")

    def __init__(self, space: Keyspace, argv: list[bytes], setting: bool) -> None:
        self.words: list[bytes] = []
        """The fields; for HSETEX, each is followed by its value."""
        self.condition = b""
        """FNX, FXX, or empty."""
        self.key_condition = b""
        """Valkey's NX or XX, which are about the key; or empty."""
        self.expiry = b""
        """The option about expiry, such as EX or KEEPTTL; empty without one."""
        self.deadline = 0
        """The expiry time that the option sets, in log time; 0 if it sets none."""
        at, timeless = 2, b"KEEPTTL" if setting else b"PERSIST"
        while at < len(argv):
            option = argv[at][:NAME_BYTES_MAX].upper()
            if option == b"FIELDS":
                at += self._take_words(argv, at, 2 if setting else 1)
            elif option in EXPIRING or option == timeless:
                if self.expiry:
                    text = b"ERR Only one of EX, PX, EXAT, PXAT or %b arguments can be specified"
                    raise CommandFailed(ErrorReply(text % timeless))
                self.expiry = option
                if option != timeless:
                    at += 1
                    self._take_time(space, argv, at)
            elif setting and option in (b"FNX", b"FXX"):
                if self.condition:
                    raise CommandFailed(_TWO_CONDITIONS)
                self.condition = option
            elif setting and option in (b"NX", b"XX"):
                if self.key_condition:
                    raise CommandFailed(SYNTAX_ERROR)
                self.key_condition = option
            else:
                raise CommandFailed(ErrorReply(b"ERR unknown argument: %b" % shown(argv[at])))
            at += 1
        if not self.words:
            raise CommandFailed(_NO_FIELDS)

    def _take_words(self, argv: list[bytes], at: int, width: int) -> int:
        """Parse what follows the FIELDS at `argv[at]`, and return how many arguments that is."""
        if self.words:
            raise CommandFailed(_FIELDS_TWICE)
        if at + 1 == len(argv):
            raise CommandFailed(wrong_arity(argv[0]))
        count = take_integer(argv[at + 1], _BAD_NUMBER)
        if not 1 <= count <= _FIELDS_MAX:
            raise CommandFailed(_BAD_NUMBER)
        end = at + 2 + width * count
        if end > len(argv):
            raise CommandFailed(_TOO_FEW)
        self.words = argv[at + 2 : end]
        return 1 + width * count

    def _take_time(self, space: Keyspace, argv: list[bytes], at: int) -> None:
        if at == len(argv):
            raise CommandFailed(_NO_TIME)
        unit_ms, relative = EXPIRING[self.expiry]
        self.deadline = max(1, take_deadline(space, argv[at], unit_ms, relative, argv[0].lower()))


def _values(space: Keyspace, found: Hash | None, fields: list[bytes]) -> tuple[list[bytes | None], int]:
    """Return the values of fields and their total size, which must fit into a reply."""
    values: list[bytes | None] = []
    size = 0
    for field in fields:
        value = None if found is None else found.get(field)
        values.append(value)
        size += len(value or b"")
        space.meter.add(1)
        space.check_reply(size)
    return values, size


@_hash.command(
    "HGETDEL",
    -5,
    "8.0.0",
    "write fast",
    "1:RW access delete",
    "key FIELDS numfields field [field ...]",
    prefetch=Items(HASH, removes=True, first=4),
)
def hgetdel(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove fields and return their values, nil for each one absent."""
    seen, fields = find(space, argv[1]), take_fields(argv, 2)
    values, _ = _values(space, seen, fields)
    if values.count(None) == len(values):
        return [None] * len(values)
    found, collection = own(space, argv)
    replies: list[Reply] = [found.pop(field) for field in fields]
    space.notify(events.HASH, b"hdel", argv[1])
    space.settle(argv[1], collection)
    return replies


@_hash.command(
    "HGETEX",
    -5,
    "8.0.0",
    "write fast",
    "1:RW access update",
    f"key [{_TIMES} | PERSIST] FIELDS numfields field [field ...]",
)
def hgetex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the values of fields, and set or remove their expiry time."""
    seen, options = find(space, argv[1]), _Options(space, argv, False)
    fields, deadline = options.words, options.deadline
    values, size = _values(space, seen, fields)
    replies: list[Reply] = list(values)
    if seen is None or not options.expiry or values.count(None) == len(values):
        return replies
    if not deadline and not any(seen.deadline(field) for field in fields):
        return replies
    if space.is_due(deadline):
        found, collection = own(space, argv)
        replies = [found.pop(field) for field in fields]
        space.notify(events.HASH, b"hdel", argv[1])
        space.settle(argv[1], collection)
        return replies
    space.spend(size)  # setting a field's expiry time rewrites its value
    found, _ = own(space, argv)
    for at, value in enumerate(values):
        if value is not None:
            found.put(fields[at], value, deadline)
    space.schedule_field_expiry(argv[1], deadline, len(fields))
    space.notify(events.HASH, b"hexpire" if deadline else b"hpersist", argv[1])
    return replies


@_hash.command(
    "HSETEX",
    -6,
    "8.0.0",
    "write denyoom fast",
    "1:RW update",
    f"key [NX | XX] [FNX | FXX] [{_TIMES} | KEEPTTL] FIELDS numfields field value [field value ...]",
)
def hsetex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set fields and their expiry time: with FNX only if none exists, with FXX only if all do; return 1 if
    they were set."""
    options, former = _Options(space, argv, True), find(space, argv[1])
    words, deadline = options.words, options.deadline
    if options.key_condition == (b"XX" if former is None else b"NX"):
        return 0
    if options.condition:
        for at in range(0, len(words), 2):
            space.meter.add(1)
            exists = former is not None and former.get(words[at]) is not None
            if exists != (options.condition == b"FXX"):
                return 0
    found, collection = own(space, argv)
    is_due, keeps = space.is_due(deadline), options.expiry == b"KEEPTTL"
    for at in range(0, len(words), 2):
        if is_due:
            found.pop(words[at])
        else:
            found.put(words[at], words[at + 1], found.deadline(words[at]) or 0 if keeps else deadline)
    space.notify(events.HASH, b"hset", argv[1], former is None)
    if is_due:
        space.notify(events.HASH, b"hdel", argv[1])
        space.settle(argv[1], collection)
    elif deadline:
        space.schedule_field_expiry(argv[1], deadline, len(words) // 2)
        space.notify(events.HASH, b"hexpire", argv[1])
    return 1


COMMANDS: Final = _hash.commands
