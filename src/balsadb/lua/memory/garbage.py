"""Frees a script's garbage with reference cycles. No result of a script depends on it."""

from __future__ import annotations

import gc
from collections.abc import Container
from typing import Final

from balsadb.lua.memory.heap import Heap

_OLD_GARBAGE_BYTES: Final = 32 * 1024 * 1024
"""How much garbage may wait in the old generations, whose collection visits all objects of the process."""


class Collector:
    """Runs Python's garbage collector, which is paused while a script runs."""

    def __init__(self) -> None:
        self._promoted = 0
        """At most this many bytes of Lua values are in the old generations, or held by those."""
        self._allocated = 0
        """What the running script had allocated at its last collection."""
        self._generation = 0
        """1 if a long read's collections have moved a suspended script's values to that generation."""
        self._heap: Heap | None = None
        """The heap of the long read-only script that is running, as opposed to suspended."""
        self._was_enabled = False

    def enter(self, heap: Heap) -> None:
        """Pause the collector for a time slice of a long read-only script."""
        self._was_enabled = gc.isenabled()
        if not self._was_enabled:
            self._generation = 1
        gc.disable()
        self._heap = heap
        heap.begin_slice()

    def leave(self) -> Heap | None:
        """Undo `enter`, before anything else runs. Return its heap, or None if there is nothing to undo."""
        heap = self._heap
        if heap is not None:
            self._heap = None
            heap.end_slice()
            if self._was_enabled:
                gc.enable()
        return heap

    def finish(self, heap: Heap) -> None:
        """Free the values of a long read-only script that has ended or was aborted, and undo `enter`."""
        try:
            heap.free_in_steps()
        except BaseException:  # the read was stopped just now, and may still free its memory in steps
            heap.free_in_steps()
            raise
        finally:
            self.leave()
            heap.free()

    def allocating(self, size: int) -> None:
        """Note that the running script takes `size` more bytes. It may be suspended here."""
        if self._heap is not None:
            self._heap.allocating(size)

    def during_script(self, held: int, allocated: int, reachable: Container[object]) -> None:
        """Collect the garbage of a running script, whose `reachable` values take `held` bytes.

        `allocated` is all that it has allocated so far.
        """
        if self._heap is not None:
            self._heap.collect(reachable)
            return
        if self._promoted:  # whatever is new may have been put into an old table
            self._promoted += max(0, allocated - self._allocated)
        self._allocated = allocated
        if self._promoted > _OLD_GARBAGE_BYTES:
            gc.collect()
            self._promoted = 0
        else:
            gc.collect(self._generation)
        self._promoted += held

    def after_loading(self) -> None:
        """Collect what the top-level code of a library has left behind."""
        gc.collect(self._generation)

    def after_script(self) -> None:
        """Collect all that a script has left behind."""
        gc.collect(2 if self._promoted else self._generation)
        self._generation = 0
        self._promoted = 0


COLLECTOR: Final = Collector()
