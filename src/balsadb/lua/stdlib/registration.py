"""`redis.register_function`, which a library calls while it loads."""

from __future__ import annotations

import re
from types import FunctionType
from typing import Final, NamedTuple

from balsadb.lua.runtime.arrays import ordered_keys
from balsadb.lua.runtime.failure import LuaError
from balsadb.lua.runtime.numbers import to_string
from balsadb.lua.runtime.replies import error_table
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import TABLES, Function, Table, Value, get

FLAGS: Final = b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"
"""The flags that a script or function can declare, in the order in which they are listed."""
NAME: Final = re.compile(rb"[A-Za-z0-9_]+")
"""Valid names of libraries and functions."""
NAME_ERROR: Final = (
    b"ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one"
    b" character long"
)


class Registered(NamedTuple):
    """A function that a library has registered."""

    function: Function
    description: bytes | None = None
    flags: frozenset[bytes] = frozenset()


def register_function(run: Run, *values: Value) -> Value:
    """Register a function, given as a name and a callback or as a table of named arguments."""
    if run.registered is None:
        raise _refused(b"redis.register_function can only be called on FUNCTION LOAD command")
    if not 1 <= len(values) <= 2:
        raise _refused(b"wrong number of arguments to redis.register_function")
    name, found = _named(run, *values) if len(values) == 1 else _placed(*values)
    if NAME.fullmatch(name) is None:
        raise LuaError(error_table(NAME_ERROR))
    if name in run.registered:
        raise _refused(b"Function already exists in the library")
    run.registered[name] = found
    return ()


def _refused(text: bytes) -> LuaError:
    return LuaError(error_table(b"ERR " + text))


def _placed(name: Value, function: Value) -> tuple[bytes, Registered]:
    text = to_string(name)
    if text is None:
        raise _refused(b"first argument to redis.register_function must be a string")
    if type(function) is not FunctionType:
        raise _refused(b"second argument to redis.register_function must be a function")
    return text, Registered(function)


def _named(run: Run, fields: Value) -> tuple[bytes, Registered]:
    if type(fields) not in TABLES:
        raise _refused(
            b"calling redis.register_function with a single argument is only applicable to Lua table "
            b"(representing named arguments)."
        )
    name = description = None
    function: Function | None = None
    flags: frozenset[bytes] = frozenset()
    for key in ordered_keys(run, fields):
        value: Value = get(fields, key)
        field = to_string(key)
        if field is None:
            raise _refused(b"named argument key given to redis.register_function is not a string")
        match field.lower():
            case b"function_name":
                name = _text(field, value)
            case b"description":
                description = _text(field, value)
            case b"callback":
                if type(value) is not FunctionType:
                    raise _refused(b"callback argument given to redis.register_function must be a function")
                function = value
            case b"flags":
                flags = _flags(value)
            case _:
                raise _refused(b"unknown argument given to redis.register_function")
    if name is None:
        raise _refused(b"redis.register_function must get a function name argument")
    if function is None:
        raise _refused(b"redis.register_function must get a callback argument")
    return name, Registered(function, description, flags)


def _text(field: bytes, value: Value) -> bytes:
    text = to_string(value)
    if text is None:
        raise _refused(b"%b argument given to redis.register_function must be a string" % field.lower())
    return text


def _flags(value: Value) -> frozenset[bytes]:
    if type(value) not in TABLES:
        raise _refused(
            b"flags argument to redis.register_function must be a table representing function flags"
        )
    table: Table = value
    flags: set[bytes] = set()
    while get(table, len(flags) + 1.0) is not None:
        flag = to_string(get(table, len(flags) + 1.0))
        if flag is None or flag.lower() not in FLAGS:
            raise _refused(b"unknown flag given")
        flags.add(flag.lower())
    return frozenset(flags)
