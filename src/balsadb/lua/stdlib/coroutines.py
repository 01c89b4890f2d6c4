"""The `coroutine` library.

In a script that uses coroutines, every function has a twin: a generator version that runs inside coroutines.
A twin makes its calls through `invoke`, so a nested function can yield the whole coroutine. As in Lua 5.1, a
coroutine cannot yield across a library function or a metamethod.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from balsadb.lua.runtime.failure import LuaError, bad_argument, where
from balsadb.lua.runtime.holders import holding
from balsadb.lua.runtime.limits import FRAME_BYTES, LIBRARY_CALL_DEPTH
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.support import spread
from balsadb.lua.runtime.values import ABSENT, FALSE, TRUE, TYPE_NAMES, Function, Value
from balsadb.lua.stdlib.base import caught


class Coroutine:
    """A Lua coroutine, backed by a Python generator."""

    __slots__ = ("__weakref__", "depth", "function", "generator", "status")

    def __init__(self, function: Function) -> None:
        self.function = function
        self.generator: Generator[tuple[Value, ...], tuple[Value, ...], Value] | None = None
        self.status = b"suspended"
        self.depth = 0
        """The call depth at which the coroutine yielded, which is also the number of nested Python generators
        that a resume passes through."""


TYPE_NAMES[Coroutine] = b"thread"
_NEW_STEPS: Final = 50


def _coroutine(value: Value) -> Coroutine:
    if type(value) is not Coroutine:
        raise bad_argument(1, b"coroutine expected")
    return value


@holding()
def _resume(run: Run, coroutine: Coroutine, values: tuple[Value, ...]) -> tuple[bool, tuple[Value, ...]]:
    """Resume a coroutine. Return whether it succeeded, and its yielded values, results or error."""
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
            before, coroutine.depth = coroutine.depth, run.depth - depth - LIBRARY_CALL_DEPTH
            run.allocate(FRAME_BYTES * max(0, coroutine.depth - before))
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


RESUMING: Final = _resume.__code__
"""The code that calls the first function of a coroutine."""


def create(run: Run, function: Value = ABSENT, *_: Value) -> Value:
    if not hasattr(function, "twin"):
        raise bad_argument(1, b"Lua function expected")
    run.spend(_NEW_STEPS)
    run.allocate(FRAME_BYTES)
    return Coroutine(function)


def resume(run: Run, value: Value = ABSENT, *values: Value) -> Value:
    went_well, given = _resume(run, _coroutine(value), values)
    return (TRUE if went_well else FALSE, *given)


def wrap(run: Run, function: Value = ABSENT, *_: Value) -> Value:
    if not hasattr(function, "twin"):
        raise bad_argument(1, b"Lua function expected")
    run.spend(_NEW_STEPS)
    run.allocate(FRAME_BYTES)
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
    """Raise Lua's error for a yield that is not allowed. Valid yields are intercepted by `invoke`."""
    raise LuaError(b"attempt to yield across metamethod/C-call boundary")


FUNCTIONS: Final = {
    b"create": create,
    b"resume": resume,
    b"running": running,
    b"status": status,
    b"wrap": wrap,
    b"yield": yield_,
}
