"""Frees the values of a long read-only script without a full garbage collection.

While such a script is suspended, the node collects garbage and freezes live objects as usual, so Python would
never free the script's reference cycles. The heap therefore lists the values that outlive a time slice, and
empties them when a census shows that they are garbage, or when the script has ended. It finds them in the
collector's youngest generation, which costs other scripts nothing. So no other thread may run Lua code during
a time slice, which `TimeSlices` ensures.
"""

from __future__ import annotations

import gc
from collections import deque
from collections.abc import Callable, Container
from types import CellType, FunctionType
from typing import Final
from weakref import ref

from balsadb.lua.memory.cycles import Candidates, is_generated, is_loaded_chunk
from balsadb.lua.runtime.limits import TABLE_BYTES
from balsadb.lua.runtime.values import GlobalTable, Table, TableWithMetatable, Value
from balsadb.lua.stdlib.coroutines import Coroutine

_CONTAINERS: Final = frozenset((Table, TableWithMetatable, GlobalTable, Coroutine))
_SWEEP_BYTES: Final = 4 * 1024 * 1024
"""A script allocates at least this much between two sweeps."""
_VALUE_STEPS: Final = 4
"""Handling a value takes about as long as this many steps of a script."""
_PORTION: Final = 512


class Heap:
    """The tables, functions and coroutines of one run. `worked` counts steps, and may suspend the run."""

    def __init__(self, worked: Callable[[int], None]) -> None:
        self._worked = worked
        self._values: deque[Value] = deque()
        """The values, oldest first. During a sweep some are weak references."""
        self._foreign: dict[int, object] = {}
        """By address, the objects that were young when the time slice began."""
        self._until_sweep = _SWEEP_BYTES

    def begin_slice(self) -> None:
        """Treat the values created from now on as the script's. The collector must be paused."""
        gc.collect(0)  # this does nothing while another thread is collecting
        self._foreign = {id(one): one for one in gc.get_objects(0)}

    def end_slice(self) -> None:
        """Collect the time slice's garbage, and list its other values."""
        young = [
            ref(one)
            for one in gc.get_objects(0)
            if (type(one) in _CONTAINERS or is_generated(one)) and id(one) not in self._foreign
        ]
        self._foreign = {}
        gc.collect(0)
        self._values += [value for one in young if (value := one()) is not None]

    def allocating(self, size: int) -> None:
        """Note an allocation, and from time to time free the values that only the heap still holds."""
        self._until_sweep -= size
        if self._until_sweep < 0:
            self._sweep()

    def collect(self, reachable: Container[Value]) -> None:
        """Free all garbage, given the values that a census has found."""
        self.end_slice()
        self.begin_slice()
        self._sweep()
        self._break_cycles(reachable)
        self._sweep()

    def _break_cycles(self, reachable: Container[Value]) -> None:
        candidates = Candidates(self._worked)

        def examine(value: Value) -> Value:
            if value not in reachable:
                candidates.add(value, held=1)
            return value

        self._replace_all(examine)
        for garbage in candidates.garbage():
            _cut(garbage)

    def _sweep(self) -> None:
        self._replace_all(ref)
        self._replace_all(_strong)
        self._until_sweep = _SWEEP_BYTES + 2 * TABLE_BYTES * len(self._values)

    def _replace_all(self, replace: Callable[[Value], Value]) -> None:
        values = self._values
        for number in range(1, len(values) + 1):
            value = replace(values.popleft())
            if value is not None:
                values.append(value)
            if not number % _PORTION:
                self._worked(_VALUE_STEPS * _PORTION)

    def free_in_steps(self) -> None:
        """Free the listed values of a script that has ended."""
        values = self._values
        while values:
            oldest = _strong(values[0])
            if isinstance(oldest, Table) and len(oldest) > _PORTION:
                for _ in range(_PORTION):
                    oldest.popitem()
                self._worked(_PORTION)
            else:
                size = len(oldest) if isinstance(oldest, Table) else 0
                values.popleft()
                _empty(oldest)
                self._worked(4 * _VALUE_STEPS + size)

    def free(self) -> None:
        """Free what is left at once, without a suspension."""
        while self._values:
            _empty(_strong(self._values.popleft()))


def _strong(value: Value) -> Value:
    return value() if type(value) is ref else value


def _empty(value: Value) -> None:
    """Drop the references of a value of a script that has ended."""
    if type(value) is FunctionType:
        for cell in value.__closure__ or ():
            _cut(cell)
    _cut(value)


def _cut(value: Value) -> None:
    """Drop an object's own references. A function's cells are not its own: others may share them."""
    if isinstance(value, Table):
        value.clear()
        if type(value) is TableWithMetatable:
            del value.metatable
    elif type(value) is Coroutine:
        value.generator = None
    elif type(value) is CellType:
        value.cell_contents = None
    elif is_loaded_chunk(value):
        del value.__globals__[value.__name__]
