"""`coroutine`.

A function has a second form, a generator, which runs in coroutines. It asks `invoke` for each call, so that a
function deep inside can stop the whole coroutine. Through functions of the library and metamethods that is
impossible, as in Lua.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from balsadb.lua.runtime.failure import LuaError, bad_argument, where
from balsadb.lua.runtime.limits import LIBRARY_CALL_DEPTH
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.support import spread
from balsadb.lua.runtime.values import ABSENT, FALSE, TRUE, TYPE_NAMES, Function, Value
from balsadb.lua.stdlib.base import caught


class Coroutine:
    """A function that can stop in the middle."""

    __slots__ = ("depth", "function", "generator", "status")

    def __init__(self, function: Function) -> None:
        self.function = function
        self.generator: Generator[tuple[Value, ...], tuple[Value, ...], Value] | None = None
        self.status = b"suspended"
        self.depth = 0
        """Calls inside one another in which it was suspended. Python goes through all to resume it."""


TYPE_NAMES[Coroutine] = b"thread"
_NEW_STEPS: Final = 50


def _coroutine(value: Value) -> Coroutine:
    if type(value) is not Coroutine:
        raise bad_argument(1, b"coroutine expected")
    return value


def _resume(run: Run, coroutine: Coroutine, values: tuple[Value, ...]) -> tuple[bool, tuple[Value, ...]]:
    """Let a coroutine go on. Returns whether that went well, and what it gives."""
    if coroutine.status != b"suspended":
        return False, (b"cannot resume %b coroutine" % coroutine.status,)
    outer, depth = run.coroutine, run.depth
    if outer is not None:
        outer.status = b"normal"
    run.coroutine, coroutine.status = coroutine, b"running"
    try:
        run.enter(LIBRARY_CALL_DEPTH + coroutine.depth)
        run.spend(4 + coroutine.depth // 2)
        if coroutine.generator is None:
            coroutine.generator = coroutine.function.twin(run, *values)  # type: ignore[attr-defined]
            given = next(coroutine.generator)
        else:
            given = coroutine.generator.send(values)
        coroutine.status = b"suspended"
        if not run.is_legacy:
            coroutine.depth = run.depth - depth - LIBRARY_CALL_DEPTH
        return True, given
    except StopIteration as end:
        coroutine.status = b"dead"
        return True, spread(end.value)
    except (LuaError, TypeError) as found:
        coroutine.status = b"dead"
        return False, (caught(run, found),)
    finally:
        run.coroutine, run.depth = outer, depth
        if outer is not None:
            outer.status = b"running"


def create(run: Run, function: Value = ABSENT, *_: Value) -> Value:
    if not hasattr(function, "twin"):
        raise bad_argument(1, b"Lua function expected")
    run.spend(_NEW_STEPS)
    return Coroutine(function)


def resume(run: Run, value: Value = ABSENT, *values: Value) -> Value:
    went_well, given = _resume(run, _coroutine(value), values)
    return (TRUE if went_well else FALSE, *given)


def wrap(run: Run, function: Value = ABSENT, *_: Value) -> Value:
    if not hasattr(function, "twin"):
        raise bad_argument(1, b"Lua function expected")
    run.spend(_NEW_STEPS)
    coroutine = Coroutine(function)

    def resumed(run: Run, *values: Value) -> Value:
        went_well, given = _resume(run, coroutine, values)
        if went_well:
            return given
        [value] = given
        raise LuaError(where(1) + value if type(value) is bytes else value)

    return resumed


def status(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return _coroutine(value).status


def running(run: Run, *_: Value) -> Value:
    return run.coroutine


def yield_(run: Run, *values: Value) -> Value:
    """Refuse what `invoke` has not caught."""
    raise LuaError(b"attempt to yield across metamethod/C-call boundary")


FUNCTIONS: Final = {
    b"create": create,
    b"resume": resume,
    b"running": running,
    b"status": status,
    b"wrap": wrap,
    b"yield": yield_,
}
