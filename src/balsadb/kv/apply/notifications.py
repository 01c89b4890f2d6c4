"""Keyspace notifications: messages that say what commands do to keys, as Redis 7 sends them.

Which classes of events are wanted is part of the replicated state, so clients of all nodes hear the same.
Each node makes the messages while it applies an entry, for its own subscribers.

Handlers know nothing of this. While events are wanted, every command runs within `run_notifying`: the table
below says how its event is called and when it has done something; keys that came or went are noticed here.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from balsadb.kv.commands.set_options import parse_options
from balsadb.kv.commands.spec import Handler
from balsadb.kv.commands.table import COMMANDS, lookup
from balsadb.kv.protocol.event_classes import GENERIC, HASH, LIST, MISS, NEW, SET, SORTED_SET, STREAM, STRING
from balsadb.kv.protocol.key_specs import key_places
from balsadb.kv.protocol.reply import Blocked, ErrorReply, NullArray, Reply
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store import pages
from balsadb.kv.store.records import Record, deadline_of
from balsadb.kv.types.btree import ABSENT, Tree
from balsadb.kv.types.sorted_sets import SortedSet
from balsadb.kv.types.streams import CONSUMERS, Stream

Event: TypeAlias = tuple[int, bytes, bytes]
"""Class, name and key."""


class Run:
    """A command that has run."""

    __slots__ = ("argv", "before", "reply", "seen", "space")

    def __init__(self, space: Keyspace, argv: list[bytes]) -> None:
        self.space = space
        self.argv = argv
        self.reply: Reply = None
        self.before: dict[bytes, Record | None] = {}
        """The headers of its keys when it began."""
        self.seen: Any = None
        """What `_LOOKS` has for it saw then."""

    @property
    def key(self) -> bytes:
        """Its first key, where that is its first argument."""
        return self.argv[1]

    @property
    def found(self) -> bool:
        """Tell whether it answers that it has found or done something."""
        reply = self.reply
        return not (reply is None or reply == 0 or reply == [] or isinstance(reply, NullArray))


_Tell: TypeAlias = Callable[[Run], list[Event]]
_Look: TypeAlias = Callable[[Keyspace, list[bytes]], Any]


def _always(kind: int, event: bytes) -> _Tell:
    """Return what tells an event of the first key."""
    return lambda run: [(kind, event, run.key)]


def _found(kind: int, event: bytes) -> _Tell:
    """Return what tells an event of the first key if the command answers that it did something."""
    return lambda run: [(kind, event, run.key)] if run.found else []


def _each(step: int, kind: int, event: bytes) -> _Tell:
    """Return what tells an event of every key, or none when the command answers 0."""
    return lambda run: [(kind, event, key) for key in run.argv[1::step]] if run.found else []


def _nothing(run: Run) -> list[Event]:
    """Tell nothing but that keys came or went."""
    return []


# --------------------------------------------------------------------- strings


def _set(run: Run) -> list[Event]:
    if len(run.argv) == 3:
        return [(STRING, b"set", run.key)]
    options = parse_options(run.argv[3:], setting=True)
    assert not isinstance(options, ErrorReply)
    key = run.argv[1]
    former = run.before[key]
    if (options.absent and former is not None) or (options.present and former is None):
        return []
    if options.equal is not None and run.seen != options.equal:
        return []
    return [(STRING, b"set", key), *([(GENERIC, b"expire", key)] if options.time is not None else [])]


def _compared(space: Keyspace, argv: list[bytes]) -> pages.Value | None:
    """Return the value of the key if a SET compares it."""
    record = space.get(argv[1]) if _behind(b"IFEQ", argv) else None
    return None if record is None else record[0]


def _set_with_time(run: Run) -> list[Event]:
    return [(STRING, b"set", run.key), (GENERIC, b"expire", run.key)]


def _getex(run: Run) -> list[Event]:
    options, former = parse_options(run.argv[2:], setting=False), run.before[run.key]
    if former is None or isinstance(options, ErrorReply):
        return []
    if options.time is not None:
        return [(GENERIC, b"expire", run.key)]
    return [(GENERIC, b"persist", run.key)] if options.persist and deadline_of(former) else []


def _setrange(run: Run) -> list[Event]:
    return [(STRING, b"setrange", run.key)] if run.argv[3] else []


def _bitfield(run: Run) -> list[Event]:
    changes = any(word.upper() in (b"SET", b"INCRBY") for word in run.argv[2:])
    return [(STRING, b"setbit", run.key)] if changes else []


# ------------------------------------------------------------------------ keys


def _rename(run: Run) -> list[Event]:
    space, key, to = run.space, run.argv[1], run.argv[2]
    if run.found and key != to:
        space.notify(NEW, b"new", to)
        space.notify(GENERIC, b"rename_from", key)
        space.notify(GENERIC, b"rename_to", to)
    return []


def _move(run: Run) -> list[Event]:
    space, key = run.space, run.key
    if run.found:
        database = int(run.argv[2])
        space.notify(NEW, b"new", key, database)
        space.notify(GENERIC, b"move_from", key)
        space.notify(GENERIC, b"move_to", key, database)
    return []


def _copy(run: Run) -> list[Event]:
    if run.found:
        named = _behind(b"DB", run.argv)
        database = int(named[0]) if named else run.space.database
        run.space.notify(NEW, b"new", run.argv[2], database)
        run.space.notify(GENERIC, b"copy_to", run.argv[2], database)
    return []


def _restore(run: Run) -> list[Event]:
    if run.space.header(run.key) is not None:
        run.space.notify(NEW, b"new", run.key)
        run.space.notify(GENERIC, b"restore", run.key)
    elif run.before[run.key] is not None:
        run.space.notify(GENERIC, b"del", run.key)
    return []


# ----------------------------------------------------------------- collections


def _bitop(run: Run) -> list[Event]:
    return [(STRING, b"set", run.argv[2])] if run.found else []


def _sort(run: Run) -> list[Event]:
    return [(LIST, b"sortstore", key) for key in _behind(b"STORE", run.argv)] if run.found else []


def _georadius(run: Run) -> list[Event]:
    stored = _behind(b"STORE", run.argv) + _behind(b"STOREDIST", run.argv)
    return [(SORTED_SET, b"georadiusstore", key) for key in stored[-1:]] if run.found else []


def _behind(word: bytes, argv: list[bytes]) -> list[bytes]:
    places = [at + 1 for at in range(2, len(argv) - 1) if argv[at].upper() == word]
    return [argv[places[-1]]] if places else []


def _fields(event: bytes) -> _Tell:
    """Return what tells an event if the command answers 1 for any field; 2 stands for one that is gone."""

    def tell(run: Run) -> list[Event]:
        codes = run.reply if isinstance(run.reply, list) else []
        if 2 in codes:
            return [(HASH, b"hdel", run.key)]
        return [(HASH, event, run.key)] if 1 in codes else []

    return tell


def _popped(kind: int, event: bytes) -> _Tell:
    """Return what tells an event of the key that the reply begins with."""

    def tell(run: Run) -> list[Event]:
        if not run.found or not isinstance(run.reply, list) or not isinstance(run.reply[0], bytes):
            return []
        return [(kind, event, run.reply[0])]

    return tell


def _popped_many(kind: int, events: dict[bytes, bytes]) -> _Tell:
    """Return the same for a command in which a word behind its keys says the event."""

    def tell(run: Run) -> list[Event]:
        counted = 2 if run.argv[0].upper().startswith(b"B") else 1
        side = run.argv[counted + 1 + int(run.argv[counted])].upper()
        return _popped(kind, events[side])(run)

    return tell


_ENDS: Final = {b"LEFT": b"lpop", b"RIGHT": b"rpop"}
_PUSHES: Final = {b"LEFT": b"lpush", b"RIGHT": b"rpush"}


def _moved(run: Run) -> list[Event]:
    """Tell of LMOVE and its like."""
    argv = run.argv
    old = argv[0].upper().endswith(b"RPOPLPUSH")
    source, target = (b"RIGHT", b"LEFT") if old else (argv[3].upper(), argv[4].upper())
    if not run.found:
        return []
    return [(LIST, _PUSHES[target], argv[2]), (LIST, _ENDS[source], argv[1])]


def _ltrim(run: Run) -> list[Event]:
    return [(LIST, b"ltrim", run.key)] if run.before[run.key] is not None else []


def _linsert(run: Run) -> list[Event]:
    return [(LIST, b"linsert", run.key)] if isinstance(run.reply, int) and run.reply > 0 else []


def _smove(run: Run) -> list[Event]:
    source, target = run.argv[1], run.argv[2]
    if not run.found or source == target:
        return []
    return [(SET, b"srem", source), *([] if run.seen else [(SET, b"sadd", target)])]


def _is_in_target(space: Keyspace, argv: list[bytes]) -> bool:
    record = space.get(argv[2])
    if record is None or not isinstance(record[0], pages.Collection) or record[0].kind != pages.SET:
        return False
    return Tree(space, record[0]).get(argv[3]) is not ABSENT


def _scores(space: Keyspace, argv: list[bytes]) -> list[float | None]:
    """Return the scores of all words, of which some are members."""
    record = space.get(argv[1])
    if record is None or not isinstance(record[0], pages.Collection) or record[0].kind != pages.SORTED_SET:
        return []
    ranking = SortedSet(space, record[0])
    return [ranking.score(word) for word in argv[2:]]


def _zadd(run: Run) -> list[Event]:
    changed = run.seen != _scores(run.space, run.argv)
    one = run.argv[0].upper() == b"ZINCRBY" or b"INCR" in [word.upper() for word in run.argv[2:-2]]
    return [(SORTED_SET, b"zincr" if one else b"zadd", run.key)] if changed else []


# --------------------------------------------------------------------- streams


def _stream(space: Keyspace, key: bytes) -> Stream | None:
    record = space.get(key)
    if record is None or not isinstance(record[0], pages.Collection) or record[0].kind != pages.STREAM:
        return None
    return Stream(space, record[0])


def _length(space: Keyspace, argv: list[bytes]) -> int:
    stream = _stream(space, argv[1])
    return 0 if stream is None else len(stream)


def _xadd(run: Run) -> list[Event]:
    if not run.found:
        return []
    trimmed = _length(run.space, run.argv) <= run.seen
    return [(STREAM, b"xadd", run.key), *([(STREAM, b"xtrim", run.key)] if trimmed else [])]


def _consumers(space: Keyspace, argv: list[bytes]) -> dict[bytes, int]:
    """Return how many consumers the groups of each stream have that a command names."""
    found: dict[bytes, int] = {}
    for key in _keys(argv):
        stream = _stream(space, key)
        found[key] = 0 if stream is None else sum([len(group[CONSUMERS]) for group in stream.groups])
    return found


def _new_consumer(run: Run) -> list[Event]:
    now = _consumers(run.space, run.argv)
    return [(STREAM, b"xgroup-createconsumer", key) for key in now if now[key] > run.seen[key]]


def _xgroup(run: Run) -> list[Event]:
    if len(run.argv) < 3:
        return []  # HELP
    event = b"xgroup-" + run.argv[1].lower()
    if event == b"xgroup-delconsumer" and _consumers(run.space, run.argv) == run.seen:
        return []
    return [(STREAM, event, run.argv[2])] if run.found or event == b"xgroup-delconsumer" else []


# ------------------------------------------------------------------- the table

_POPPED_SCORES: Final = {b"MIN": b"zpopmin", b"MAX": b"zpopmax"}

_NOTIFIERS: Final[dict[bytes, _Tell]] = {
    b"SET": _set,
    b"SETEX": _set_with_time,
    b"PSETEX": _set_with_time,
    b"GETEX": _getex,
    b"GETSET": _always(STRING, b"set"),
    b"SETNX": _found(STRING, b"set"),
    b"MSET": _each(2, STRING, b"set"),
    b"MSETNX": _each(2, STRING, b"set"),
    b"APPEND": _always(STRING, b"append"),
    b"SETRANGE": _setrange,
    **dict.fromkeys((b"INCR", b"INCRBY", b"DECR", b"DECRBY"), _always(STRING, b"incrby")),
    b"INCRBYFLOAT": _always(STRING, b"incrbyfloat"),
    b"SETBIT": _always(STRING, b"setbit"),
    b"BITFIELD": _bitfield,
    b"BITOP": _bitop,
    b"PFADD": _found(STRING, b"pfadd"),
    b"PFMERGE": _always(STRING, b"pfadd"),
    **dict.fromkeys((b"EXPIRE", b"PEXPIRE", b"EXPIREAT", b"PEXPIREAT"), _found(GENERIC, b"expire")),
    **dict.fromkeys((b"DEL", b"UNLINK", b"GETDEL"), _nothing),
    b"PERSIST": _found(GENERIC, b"persist"),
    b"RENAME": _rename,
    b"RENAMENX": _rename,
    b"MOVE": _move,
    b"COPY": _copy,
    b"RESTORE": _restore,
    b"SORT": _sort,
    b"HSET": _always(HASH, b"hset"),
    b"HMSET": _always(HASH, b"hset"),
    b"HSETNX": _found(HASH, b"hset"),
    b"HDEL": _found(HASH, b"hdel"),
    b"HINCRBY": _always(HASH, b"hincrby"),
    b"HINCRBYFLOAT": _always(HASH, b"hincrbyfloat"),
    b"HPERSIST": _fields(b"hpersist"),
    **dict.fromkeys((b"HEXPIRE", b"HPEXPIRE", b"HEXPIREAT", b"HPEXPIREAT"), _fields(b"hexpire")),
    b"LPUSH": _always(LIST, b"lpush"),
    b"RPUSH": _always(LIST, b"rpush"),
    b"LPUSHX": _found(LIST, b"lpush"),
    b"RPUSHX": _found(LIST, b"rpush"),
    b"LPOP": _found(LIST, b"lpop"),
    b"RPOP": _found(LIST, b"rpop"),
    b"BLPOP": _popped(LIST, b"lpop"),
    b"BRPOP": _popped(LIST, b"rpop"),
    **dict.fromkeys((b"LMPOP", b"BLMPOP"), _popped_many(LIST, _ENDS)),
    **dict.fromkeys((b"LMOVE", b"RPOPLPUSH", b"BLMOVE", b"BRPOPLPUSH"), _moved),
    b"LSET": _always(LIST, b"lset"),
    b"LTRIM": _ltrim,
    b"LINSERT": _linsert,
    b"LREM": _found(LIST, b"lrem"),
    b"SADD": _found(SET, b"sadd"),
    b"SREM": _found(SET, b"srem"),
    b"SPOP": _found(SET, b"spop"),
    b"SMOVE": _smove,
    b"SINTERSTORE": _found(SET, b"sinterstore"),
    b"SUNIONSTORE": _found(SET, b"sunionstore"),
    b"SDIFFSTORE": _found(SET, b"sdiffstore"),
    b"ZADD": _zadd,
    b"ZINCRBY": _zadd,
    b"ZREM": _found(SORTED_SET, b"zrem"),
    b"ZREMRANGEBYRANK": _found(SORTED_SET, b"zremrangebyrank"),
    b"ZREMRANGEBYSCORE": _found(SORTED_SET, b"zremrangebyscore"),
    b"ZREMRANGEBYLEX": _found(SORTED_SET, b"zremrangebylex"),
    b"ZPOPMIN": _found(SORTED_SET, b"zpopmin"),
    b"ZPOPMAX": _found(SORTED_SET, b"zpopmax"),
    b"BZPOPMIN": _popped(SORTED_SET, b"zpopmin"),
    b"BZPOPMAX": _popped(SORTED_SET, b"zpopmax"),
    **dict.fromkeys((b"ZMPOP", b"BZMPOP"), _popped_many(SORTED_SET, _POPPED_SCORES)),
    b"ZRANGESTORE": _found(SORTED_SET, b"zrangestore"),
    b"ZUNIONSTORE": _found(SORTED_SET, b"zunionstore"),
    b"ZINTERSTORE": _found(SORTED_SET, b"zinterstore"),
    b"ZDIFFSTORE": _found(SORTED_SET, b"zdiffstore"),
    b"GEOADD": _zadd,
    b"GEOSEARCHSTORE": _found(SORTED_SET, b"geosearchstore"),
    **dict.fromkeys((b"GEORADIUS", b"GEORADIUSBYMEMBER"), _georadius),
    b"XADD": _xadd,
    b"XTRIM": _found(STREAM, b"xtrim"),
    b"XDEL": _found(STREAM, b"xdel"),
    b"XSETID": _always(STREAM, b"xsetid"),
    b"XGROUP": _xgroup,
    **dict.fromkeys((b"XREADGROUP", b"XCLAIM", b"XAUTOCLAIM"), _new_consumer),
}
"""What tells of the commands that change something."""
TOLD: Final = frozenset(_NOTIFIERS)
"""Their names."""
_BY_GROUP: Final = {
    b"generic": LIST,  # of SORT
    b"list": LIST,
    b"set": SET,
    b"hash": HASH,
    b"sorted-set": SORTED_SET,
    b"geo": SORTED_SET,
    b"stream": STREAM,
}
_KINDS: Final = {name: GENERIC | NEW | _BY_GROUP.get(COMMANDS[name].group, STRING) for name in _NOTIFIERS}
"""Of which classes the events of each command are. A class that no client wants costs nothing."""
_LOOKS: Final[dict[bytes, _Look]] = {
    b"SET": _compared,
    b"SMOVE": _is_in_target,
    b"XADD": _length,
    **dict.fromkeys((b"ZADD", b"ZINCRBY", b"GEOADD"), _scores),
    **dict.fromkeys((b"XGROUP", b"XREADGROUP", b"XCLAIM", b"XAUTOCLAIM"), _consumers),
}
"""What must be known from before a command has run."""
_COMPLETE: Final = frozenset({b"RENAME", b"RENAMENX", b"MOVE", b"COPY", b"RESTORE"})
"""Commands that tell by themselves which keys came and went."""


def run_notifying(handler: Handler, space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a command of the log and publish what it does to keys."""
    command = lookup(argv[0])
    if command is None or not space.events & _KINDS.get(command.name, 0):
        return handler(space, argv)
    tell = _NOTIFIERS[command.name]
    run = Run(space, argv)
    for key in _keys(argv):
        run.before[key] = space.header(key)
    look = _LOOKS.get(command.name)
    if look is not None:
        run.seen = look(space, argv)
    run.reply = handler(space, argv)
    if not isinstance(run.reply, ErrorReply | Blocked):
        events = tell(run)
        if command.name not in _COMPLETE:
            _publish(run, events)
    return run.reply


def _keys(argv: list[bytes]) -> list[bytes]:
    command = lookup(argv[0])
    assert command is not None
    found = [argv[place] for place in key_places(command.specs, argv)]
    return found + _behind(b"STORE", argv) if command.name == b"SORT" else found


def _publish(run: Run, events: list[Event]) -> None:
    """Tell events, before the first one of a key that it is new, and behind the last one that it is gone."""
    space = run.space
    came: dict[bytes, None] = {}
    gone: dict[bytes, None] = {}
    for key, former in run.before.items():
        if (space.header(key) is None) != (former is None):
            (came if former is None else gone)[key] = None
    if not came and not gone:
        for kind, event, key in events:
            space.notify(kind, event, key)
        return
    last = {key: at for at, (_, _, key) in enumerate(events)}
    for at, (kind, event, key) in enumerate(events):
        if key in came:
            del came[key]
            space.notify(NEW, b"new", key)
        if key not in gone or event != b"expire":  # a deadline that has passed already
            space.notify(kind, event, key)
        if key in gone and last[key] == at:
            del gone[key]
            space.notify(GENERIC, b"del", key)
    for key in came:
        space.notify(NEW, b"new", key)
    for key in gone:
        space.notify(GENERIC, b"del", key)


def tell_misses(space: Keyspace, argv: list[bytes]) -> None:
    """Publish which keys a read does not find, at the node that answers it."""
    command = lookup(argv[0])
    if command is not None and command.name != b"OBJECT":
        space.observed.reading = False  # the command looks, too
        for place in key_places(command.specs, argv):
            if space.header(argv[place]) is None:
                space.notify(MISS, b"keymiss", argv[place])
        space.observed.reading = True
