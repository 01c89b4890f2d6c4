"""Marks the runtime's functions whose stack frames may be the only holders of a script's values.

`lua.memory.census` reads the marked frames, so a mark costs nothing until a script reaches its limit on
memory. A function needs one if it keeps values while Lua code runs, or allocates its result piece by piece.
It needs a variable `run`, and must not be compiled, since compiled functions have no frames.
"""

from __future__ import annotations

from collections.abc import Callable
from types import CodeType
from typing import Final, NamedTuple

START: Final = "start_bytes"
"""The variable in which a function marked with `building` has noted `Run.allocated`."""


class Holder(NamedTuple):
    """The variables of a function that count towards a script's memory, besides its parameters."""

    own: tuple[str, ...]
    """Those whose strings may be held nowhere else."""
    shared: tuple[str, ...]
    """Those whose strings come from a table."""


HOLDERS: Final[dict[CodeType, Holder]] = {}


def holding[Function: Callable[..., object]](
    *own: str, shared: tuple[str, ...] = ()
) -> Callable[[Function], Function]:
    """Count a function's parameters and the named variables. The function is not wrapped."""

    def mark(function: Function) -> Function:
        code = function.__code__
        if missing := {*own, *shared} - {*code.co_varnames, *code.co_cellvars}:
            raise NameError(f"{code.co_name} has no variable {min(missing)}")
        HOLDERS[code] = Holder(own, shared)
        return function

    return mark


def building[Function: Callable[..., object]](function: Function) -> Function:
    """Count all that a function has allocated since it set `START`. It must not call Lua code."""
    return holding(START)(function)
