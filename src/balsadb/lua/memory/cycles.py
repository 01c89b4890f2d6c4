"""Finds the reference cycles of a long read-only script that Python's collector would not visit.

That collector can't be limited to some old objects, nor be suspended. So this is its algorithm: an object is
garbage unless it is reached from one that has more references than the examined objects hold. The census only
names the candidates, since it does not see what is on the interpreter's stack.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable, Iterator
from types import CellType, FunctionType, GeneratorType
from typing import Any, Final

from balsadb.lua.runtime.failure import GENERATED

_PARTS: Final = frozenset((list, tuple, CellType, GeneratorType))
_OBJECT_STEPS: Final = 4
"""Visiting an object takes about as long as this many steps of a script."""
_PORTION: Final = 512


def is_generated(value: object) -> bool:
    """Tell whether a value is a function that was written in Lua."""
    return type(value) is FunctionType and value.__code__.co_filename == GENERATED


def is_loaded_chunk(value: Any) -> bool:
    """Tell whether a listed value is a chunk that the run has loaded, and so is in its own globals."""
    return is_generated(value) and value.__globals__.get(value.__name__) is value


class Candidates:
    """Values that may be garbage, and the Python objects of which they consist."""

    def __init__(self, worked: Callable[[int], None]) -> None:
        """`worked` counts steps, and may suspend the script, whose objects do not change meanwhile."""
        self._worked = worked
        self._steps = 0
        self._objects: list[Any] = [object()]
        """The first one shows how many references an object has only because it is examined."""
        self._places: dict[int, int] = {}
        """By address, the places in `_objects`."""
        self._outside: list[int] = [0]
        """For each object, its references from objects that are not examined."""

    def add(self, value: object, held: int = 0) -> None:
        """Examine an object, to which the caller has `held` references that do not keep it alive."""
        if id(value) not in self._places:
            self._places[id(value)] = len(self._objects)
            self._objects.append(value)
            self._outside.append(-held)

    def garbage(self) -> Iterator[Any]:
        """Yield the objects that nothing else can reach."""
        self._add_parts()
        self._count_references()
        self._mark_reachable()
        for place in range(1, len(self._objects)):
            self._count(1)
            value = self._objects[place]
            self._objects[place] = None
            if not self._outside[place]:
                yield value

    def _add_parts(self) -> None:
        for value in self._objects:  # the list grows meanwhile
            if is_generated(value):
                self.add(vars(value))
                if is_loaded_chunk(value):
                    self.add(value.__globals__)
            for part in self._referents(value):
                is_builtin = type(part) is FunctionType and part.__closure__ and not is_generated(part)
                if is_builtin or type(part) in _PARTS:
                    self.add(part)

    def _count_references(self) -> None:
        for place in range(len(self._objects)):
            for other in self._places_in(place):
                self._outside[other] -= 1
        ours = sys.getrefcount(self._objects[0])
        for place in range(len(self._objects)):
            self._count(1)
            self._outside[place] += sys.getrefcount(self._objects[place]) - ours

    def _mark_reachable(self) -> None:
        for start in range(len(self._objects)):
            self._count(1)
            ahead = [start] if self._outside[start] else []
            while ahead:
                for other in self._places_in(ahead.pop()):
                    if not self._outside[other]:
                        self._outside[other] = 1
                        if other < start:  # the outer loop comes to the others
                            ahead.append(other)

    def _places_in(self, place: int) -> Iterator[int]:
        for part in self._referents(self._objects[place]):
            if (other := self._places.get(id(part))) is not None:
                yield other

    def _referents(self, value: object) -> Iterator[Any]:
        self._count(_OBJECT_STEPS)
        for part in gc.get_referents(value):
            self._count(1)
            yield part

    def _count(self, steps: int) -> None:
        self._steps += steps
        if self._steps >= _PORTION:
            self._worked(self._steps)
            self._steps = 0
