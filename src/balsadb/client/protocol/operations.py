"""The operations behind the frontends' methods: for each, a command and a parser for its reply.

The frontends declare the argument types. Here arguments are typed as `object`, so that mypyc adds no runtime
type checks (see `encoding.Word`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from math import ceil, inf
from typing import Any, cast

from balsadb.client.protocol.administration import CHANGES, pin_for
from balsadb.client.protocol.encoding import (
    READS,
    TIMEOUT_AFTER_BLOCK,
    TIMEOUT_AT,
    Command,
    Kind,
    classify,
    command,
    encode,
    to_bytes,
    to_python,
    unchecked,
)
from balsadb.client.protocol.history import Pin
from balsadb.errors import UsageError

_EMPTY_WRITE = encode(b"SESSION", b"CLOSE", b"-")
"""A write that changes nothing. WAIT counts the replicas of its connection's writes, and a new connection has
none, so this one goes first and stands for all earlier ones."""
_OPTIONS = {b"BLOCK": 1, b"CLAIM": 1, b"COUNT": 1, b"GROUP": 2, b"NOACK": 0}
"""The options that may precede BLOCK, each with its number of arguments, which may look like options."""


class Wait:
    """A blocking command and its timeout."""

    __slots__ = ("_kind", "_per_second", "_place", "pin", "seconds", "words")

    def __init__(self, kind: Kind, words: list[bytes], place: int, per_second: int, seconds: float) -> None:
        self._kind = kind
        self.words = words
        self._place = place
        """Position of the timeout among the arguments."""
        self._per_second = per_second
        self.seconds = seconds
        """The timeout; infinity to block forever."""
        self.pin: Pin | None = None

    def command(self, words: list[bytes] | None = None) -> Command:
        """Return the command; `words` may replace its arguments, except for the timeout."""
        made = unchecked(self._kind, words or self.words)
        made.seconds, made.pin = self.seconds, self.pin
        if self._kind is Kind.READ:
            made.brief = self.briefly(words)
        return made

    def briefly(self, words: list[bytes] | None = None) -> Command:
        """Return the command with a timeout of 1 ms; 0 would block forever."""
        words = list(words or self.words)
        words[self._place] = b"1" if self._per_second == 1000 else b"0.001"
        return unchecked(self._kind, words)


def _find_wait(kind: Kind, words: list[object]) -> Wait | None:
    """Return the `Wait` of a blocking command; None if it does not block or its timeout is invalid."""
    name = to_bytes(words[0]).upper()
    if len(words) < 3 or not (name in TIMEOUT_AT or name in TIMEOUT_AFTER_BLOCK):
        return None
    argv = [to_bytes(word) for word in words]
    place, per_second = (TIMEOUT_AT[name], 1) if name in TIMEOUT_AT else (_after_block(argv), 1000)
    if not place:
        return None
    try:
        text = argv[place].decode()
        seconds = (float.fromhex(text) if "x" in text.lower() else float(text)) / per_second
    except ValueError, OverflowError:
        return None
    return Wait(kind, argv, place, per_second, seconds or inf) if 0 <= seconds < inf else None


def _after_block(argv: list[bytes]) -> int:
    """Return the position of the argument of the option BLOCK; 0 if there is none."""
    at, found = 1, 0
    while at + 1 < len(argv) and (option := argv[at][:8].upper()) in _OPTIONS:
        if option == b"BLOCK":
            found = at + 1
        at += 1 + _OPTIONS[option]
    return found


class Operation[T]:
    """A command that is ready to be sent, with the parser for its reply."""

    __slots__ = ("command", "endurance", "patience", "read", "renews", "reply_optional", "wait")

    def __init__(self, command: Command, read: Callable[[Any], T], reply_optional: bool = False) -> None:
        self.command = command
        self.read = read
        """The function that converts the reply into the caller's result."""
        self.reply_optional = reply_optional
        """True if the reply carries no information, so that `ReplyLost` counts as success."""
        self.wait: Wait | None = None
        """For a blocking command, its `Wait`, whose command the frontend sends on a connection of its own."""
        self.patience = inf
        """A limit in seconds for this operation alone, blocking included. It only shortens the timeout."""
        self.endurance = 0.0
        """For a step of a long wait, the seconds of an outage that it outlasts whatever the timeout."""
        self.renews = False
        """True for the renewal of a lease, which must not wait behind a long read."""

    def pinned(self, pin: Pin) -> Operation[T]:
        """Tie this operation to a history, and return it."""
        self.command.pin = pin
        if self.wait is not None:
            self.wait.pin = pin
        return self

    def at_once(self) -> Operation[T]:
        """Return a non-blocking version of this operation."""
        return self if self.wait is None else Operation(self.wait.briefly(), self.read)


def _nothing(_: Any) -> None:
    return None


def _as_int(reply: Any) -> int:
    return cast(int, reply)


def as_it_is(reply: Any) -> Any:
    """Return the reply unchanged."""
    return reply


def _is_something(reply: Any) -> bool:
    return reply is not None


def put(
    key: object, value: object, ttl: object = None, keepttl: bool = False, nx: bool = False, xx: bool = False
) -> Operation[bool | None]:
    """Build a SET operation. With `nx` or `xx`, its result tells whether the key was set."""
    if ttl is None and not (keepttl or nx or xx):
        return Operation(command(Kind.ONCE, b"SET", key, value), _nothing, reply_optional=True)
    if ttl is not None and keepttl:
        raise UsageError("put: keepttl leaves a key the time that it has, so a ttl can't be given as well")
    if nx and xx:
        raise UsageError("put: nx sets a key that there is not, and xx one that there is; choose one")
    options = [*_expiry(ttl), *[name for name, on in ((b"KEEPTTL", keepttl), (b"NX", nx), (b"XX", xx)) if on]]
    sets = command(Kind.ONCE, b"SET", key, value, *options)
    return Operation(sets, _is_something) if nx or xx else Operation(sets, _nothing, reply_optional=True)


def _expiry(ttl: object) -> tuple[bytes, ...]:
    """Return the SET arguments for a time to live of `ttl` seconds."""
    if ttl is None:
        return ()
    seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 < seconds < inf:
        raise UsageError(f"ttl: {ttl!r} is not a number of seconds above 0, nor a timedelta")
    return b"PX", b"%d" % ceil(seconds * 1000)


def append(key: object, value: object) -> Operation[int]:
    """Build an APPEND operation."""
    return Operation(command(Kind.ONCE, b"APPEND", key, value), _as_int)


def get(key: object) -> Operation[Any]:
    """Build a GET operation."""
    return Operation(command(Kind.READ, b"GET", key), as_it_is)


def delete(*keys: object) -> Operation[int]:
    """Build a DEL operation."""
    return Operation(command(Kind.ONCE, b"DEL", *keys), _as_int)


def exists(*keys: object) -> Operation[int]:
    """Build an EXISTS operation, which counts how many of `keys` exist."""
    return Operation(command(Kind.READ, b"EXISTS", *keys), _as_int)


def increment(key: object, by: object = 1) -> Operation[int]:
    """Build an INCRBY operation, which adds `by` to the integer at `key`."""
    return Operation(command(Kind.ONCE, b"INCRBY", key, by), _as_int)


def compare_and_set(key: object, old: object, new: object, ttl: object = None) -> Operation[bool]:
    """Set `key` to `new` if its value is `old`; an `old` of None requires that the key does not exist."""
    condition = (b"NX",) if old is None else (b"IFEQ", old)
    return Operation(command(Kind.ONCE, b"SET", key, new, *condition, *_expiry(ttl)), _is_something)


def mget(*keys: object) -> Operation[list[Any]]:
    """Build an MGET operation."""
    return Operation(command(Kind.READ, b"MGET", *keys), list)


def mput(items: Mapping[Any, object]) -> Operation[None]:
    """Build an MSET operation."""
    words = [word for item in items.items() for word in item]
    return Operation(command(Kind.ONCE, b"MSET", *words), _nothing, reply_optional=True)


def scan(cursor: int, match: object, count: object) -> Operation[tuple[int, Iterable[Any]]]:
    """Read one page of keys, as (next cursor, keys)."""
    pattern = () if match is None else (b"MATCH", match)
    return Operation(command(Kind.READ, b"SCAN", cursor, *pattern, b"COUNT", count), _read_scan)


def _read_scan(reply: Any) -> tuple[int, Iterable[Any]]:
    cursor, keys = reply
    return int(cursor), keys


def execute(*words: object) -> Operation[Any]:
    """Build the operation for any command that does not change connection state."""
    operation = _operation(classify(words), list(words), to_python)
    if to_bytes(words[0]).upper() in CHANGES:
        operation.command.pin = pin_for([to_bytes(word) for word in words])
    return operation


def ask[T](read: Callable[[Any], T], name: bytes, *words: object) -> Operation[T]:
    """Build an operation for the methods in `commands/`.

    Arguments may be floats. `read` gets the reply after conversion by `to_python`.
    """
    argv = [name, *[repr(word).encode() if type(word) is float else word for word in words]]
    kind = Kind.READ if name in READS else Kind.ONCE
    return _operation(kind, argv, lambda reply: read(to_python(reply)))


def _operation[T](kind: Kind, words: list[object], read: Callable[[Any], T]) -> Operation[T]:
    operation = Operation(command(kind, *words), read)
    if kind is not Kind.PLAIN:
        operation.wait = _find_wait(kind, words)
    elif to_bytes(words[0]).upper() in (b"WAIT", b"WAITAOF"):
        waiting, timeout = operation.command, to_bytes(words[-1])
        waiting.kind = Kind.READ
        waiting.precede(_EMPTY_WRITE, 1)
        waiting.seconds = (int(timeout) / 1000 or inf) if timeout.isdigit() and len(timeout) < 19 else 0.0
    return operation


def in_transaction(operation: Operation[Any]) -> Operation[Any]:
    """Check that an operation may be part of a transaction."""
    if operation.command.kind is Kind.PLAIN or operation.command.led:
        raise UsageError("this command can't be part of a transaction")
    return operation
