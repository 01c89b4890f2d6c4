"""`redis.call` and `redis.pcall`: argument conversion, step costs, and replies as Lua values."""

from __future__ import annotations

from typing import Any, Final

from balsadb.lua.runtime.failure import LuaError
from balsadb.lua.runtime.limits import (
    ARGUMENT_BYTES_A_STEP,
    ARGUMENT_BYTES_MAX,
    ARGUMENT_STEPS,
    FREE_ARGUMENTS,
    ITEM_STEPS,
    SHORT_BYTES_MAX,
)
from balsadb.lua.runtime.numbers import number_argument
from balsadb.lua.runtime.replies import error_table, from_reply
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import FALSE, Value

_FALSE: Final = FALSE  # a local alias saves a lookup per use, even under mypyc
_CALL_STEPS: Final = 4
"""The base cost of a command, in steps."""
_CALL_ITEMS: Final = 10
"""Each command counts as this many elements towards the script's limit on elements read (`ITEM_STEPS`)."""
_LEGACY_CALL_STEPS: Final = 40


def arguments_of(run: Run, values: list[Value]) -> list[bytes]:
    """Convert Lua values to command arguments in place, and return the list."""
    if not values:
        raise LuaError(error_table(b"ERR Please specify at least one argument for this redis lib call"))
    for place in range(len(values)):
        value = values[place]
        if not isinstance(value, bytes):
            values[place] = _argument_of_number(value)
        elif len(value) > ARGUMENT_BYTES_MAX and len(value) > run.host.argument_bytes_max():
            raise LuaError(error_table(b"ERR string exceeds maximum allowed size (proto-max-bulk-len)"))
    return values


def _argument_of_number(value: Value) -> bytes:
    if not isinstance(value, float):
        raise LuaError(error_table(b"ERR Lua redis lib command arguments must be strings or integers"))
    return number_argument(value)


def _ask(run: Run, words: list[bytes]) -> Any:
    """Run a command and return its reply. Steps are charged here for the arguments, later for the reply."""
    if run.registered is not None:
        raise LuaError(error_table(b"ERR a library can't run commands while it loads"))
    if run.is_legacy:
        reply = run.host.call(words)
        run.spend(ITEM_STEPS * run.host.looked())
        return reply
    steps = sum(len(word) for word in words) // ARGUMENT_BYTES_A_STEP
    run.spend(
        steps + ARGUMENT_STEPS * (len(words) - FREE_ARGUMENTS) if len(words) > FREE_ARGUMENTS else steps
    )
    reply = run.host.call(words)
    run.look(_CALL_ITEMS + run.host.looked())
    run.allocate(run.host.written())
    return reply


def call(run: Run, values: list[Value]) -> Value:
    """Implement `redis.call`, which raises an error reply as a Lua error."""
    run.steps -= _LEGACY_CALL_STEPS if run.is_legacy else _CALL_STEPS
    return _result(run, _ask(run, arguments_of(run, values)))


def call_as_statement(run: Run, values: list[Value]) -> None:
    """Implement `redis.call` for a call whose result is discarded. It costs the same steps as `call`."""
    run.steps -= _LEGACY_CALL_STEPS if run.is_legacy else _CALL_STEPS
    reply = _ask(run, arguments_of(run, values))
    if type(reply) is not int and not run.host.is_ok(reply):
        allocated = run.allocated
        _result(run, reply)
        run.allocated = allocated  # the result is freed at once


def _result(run: Run, reply: Any) -> Value:
    if isinstance(reply, bytes) and len(reply) <= SHORT_BYTES_MAX:
        return reply
    if type(reply) is int:
        return float(reply)
    if reply is None and not run.resp3:
        return _FALSE
    found = _converted(run, reply)
    if type(reply) is run.host.forms().error:
        raise LuaError(found)
    return found


def _converted(run: Run, reply: Any) -> Value:
    run.converting = run.allocated
    found = from_reply(run, reply)
    run.converting = -1
    return found


def pcall(run: Run, values: list[Value]) -> Value:
    """Implement `redis.pcall`, which returns an error reply as a table."""
    run.spend(_LEGACY_CALL_STEPS if run.is_legacy else _CALL_STEPS)
    try:
        words = arguments_of(run, values)
    except LuaError as error:
        return error.value
    return _converted(run, _ask(run, words))
