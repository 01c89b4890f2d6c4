"""Notices that a process is stuck in one call, as on a dead NFS mount, where no timeout ends it.

A monitor thread samples the other threads' frames and the CPU time of the process: when neither changes,
there is no progress. So slow work does not count as a stall, however long it takes.
"""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

LOOK_SECONDS: Final = 0.25
_COMPUTING_SHARE: Final = 0.05
"""Share of one CPU above which the process counts as computing rather than waiting."""


@contextmanager
def watching(tell: Callable[[float], None]) -> Iterator[None]:
    """Call `tell` periodically from a thread, with the seconds for which the process has been stuck."""
    ended = threading.Event()

    def run() -> None:
        seen: object = None
        used, stuck = time.process_time(), 0.0
        # Stuck time is counted in this thread's wake-ups, not by the clock, so that time spent stopped
        # (Ctrl-Z) or with the machine suspended does not count.
        while not ended.wait(LOOK_SECONDS):
            place, now = _other_threads(), time.process_time()
            still = place == seen and now - used < LOOK_SECONDS * _COMPUTING_SHARE
            seen, used, stuck = place, now, stuck + LOOK_SECONDS if still else 0.0
            tell(stuck)

    thread = threading.Thread(target=run, name="stalls", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _other_threads() -> object:
    """Return each other thread's current frame and instruction. A repeated call shows as a new frame."""
    frames = sys._current_frames()
    del frames[threading.get_ident()]
    return {(frame, frame.f_lasti) for frame in frames.values()}
