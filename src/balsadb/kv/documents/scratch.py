"""Frees the temporary lists and dicts of a read in slices, between which it may be suspended (rule B4)."""

from __future__ import annotations

from traceback import clear_frames
from types import TracebackType
from typing import Any, Final

from balsadb.kv.store.work_meter import WorkMeter

_SLICE_ITEMS: Final = 128
_SLICE_UNITS: Final = 32


def truncate(meter: WorkMeter, container: list[Any] | dict[Any, Any], length: int = 0) -> None:
    """Remove all but the first `length` items, each of which may consist of many objects."""
    while len(container) > length:
        count = min(_SLICE_ITEMS, len(container) - length)
        if isinstance(container, list):
            del container[-count:]
        else:
            for _ in range(count):
                container.popitem()
        meter.add(min(count, _SLICE_UNITS))


class Scratch:
    """The containers to free at the end of a `with` block, however it ends.

    Don't put that block in a generator: when one is discarded, Python ignores what the meter raises.
    """

    def __init__(self, meter: WorkMeter, is_used: bool = True) -> None:
        """Unless `is_used`, the containers are left to Python."""
        self._meter = meter
        self._is_used = is_used
        self._marks: list[tuple[Any, int]] = []

    def track(self, container: list[Any] | dict[Any, Any]) -> None:
        """Have the items freed that are added to a container from now on."""
        if self._is_used:
            self._marks.append((container, len(container)))

    def free(self) -> None:
        """Free the items, beginning with the container that was tracked last."""
        while self._marks:
            container, length = self._marks[-1]
            truncate(self._meter, container, length)
            self._marks.pop()
            self._meter.add(4)

    def keep_all(self) -> None:
        """Leave the tracked containers as they are, since they have become the result."""
        self._marks.clear()

    def __enter__(self) -> Scratch:
        """Begin the block."""
        return self

    def __exit__(self, kind: object, error: object, traceback: TracebackType | None) -> None:
        """Free the items, to which the frames that an exception has left may still refer."""
        if traceback is not None and self._marks:
            clear_frames(traceback)
        self.free()
