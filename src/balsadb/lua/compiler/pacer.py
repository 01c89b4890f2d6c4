"""Lets the host suspend a long compilation."""

from __future__ import annotations

from typing import Final

from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.run import PORTION_STEPS

_TICKS_MAX: Final = 256
"""Handling this many tokens, nodes or lines takes about as long as `PORTION_STEPS` steps of a script."""


class Pacer:
    """Counts the compiler's work, so that the host can suspend a long compilation. It enforces no limit."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._ticks = 0

    def tick(self, count: int = 1) -> None:
        """Count tokens, syntax nodes or lines as work done. The host may suspend the compilation here."""
        self._ticks += count
        if self._ticks >= _TICKS_MAX:
            self._host.worked(self._ticks // _TICKS_MAX * PORTION_STEPS)
            self._ticks = 0
