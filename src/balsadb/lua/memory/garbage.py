"""Frees a script's garbage with reference cycles. No result of a script depends on it."""

from __future__ import annotations

import gc
from typing import Final

_OLD_GARBAGE_BYTES: Final = 32 * 1024 * 1024
"""How much garbage may wait in the old generations, whose collection visits all objects of the process."""


class Collector:
    """Runs Python's garbage collector, which is paused while a script runs."""

    def __init__(self) -> None:
        self._promoted = 0
        """At most this many bytes of Lua values are in the old generations."""

    def during_script(self, held: int) -> None:
        """Collect the garbage of a running script that holds `held` bytes."""
        if self._promoted > _OLD_GARBAGE_BYTES:
            gc.collect()
            self._promoted = 0
        else:
            gc.collect(0)
        self._promoted += held

    def after_script(self) -> None:
        """Collect all that a script has left behind."""
        gc.collect(2 if self._promoted else 0)
        self._promoted = 0


COLLECTOR: Final = Collector()
