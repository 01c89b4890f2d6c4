"""Decides whether a script that has allocated its limit on memory may go on."""

from __future__ import annotations

import sys
from typing import Final

from balsadb.lua.memory.census import Census
from balsadb.lua.memory.garbage import COLLECTOR
from balsadb.lua.runtime.run import Run

_PAUSE_SHARE: Final = 4
"""A script may allocate at least 1/_PAUSE_SHARE of its limit between two counts. So their time is linear in
what it allocates, however close to the limit it stays."""


def check_held(run: Run, size: int) -> bool:
    """Count what a script holds, with the `size` bytes that it is allocating, and raise `run.allowed`.

    Returns False if it holds more than its limit.
    """
    most = run.memory_max
    writes = run.host.pending_bytes()
    census = Census(run, most - writes)
    values = _count(census, size, most - writes)
    if writes + values > most:
        return False
    COLLECTOR.during_script(values, run.allocated, census.seen)
    run.allowed = run.allocated + max(most - writes - values, most // _PAUSE_SHARE)
    return True


def _count(census: Census, size: int, most: int) -> int:
    """Return the bytes of a script's values, or any number above `most` if they take more."""
    census.count(sys._getframe(), size)
    if census.size <= most:
        census.forget_unreachable()
    return census.size
