"""A watchdog for infinite loops, in a turn of a simulated server or in a command of the fuzzer."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Final

HANG_SECONDS: Final = 10.0
"""CPU seconds without progress that count as a hang. Even the longest Lua script needs far less.

CPU time is used so that a busy machine causes no false alarm.
"""


class Hang(BaseException):
    """Raised inside the code that hangs. Not an `Exception`, because a node would catch that."""


@contextlib.contextmanager
def ending_hangs(progress: Callable[[], int], seconds: float = HANG_SECONDS) -> Iterator[None]:
    """Raise Hang if `progress()` is unchanged for `seconds` of CPU time. Works only in the main thread."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    last = progress()

    def look(*_: object) -> None:
        nonlocal last
        before, last = last, progress()
        if before == last:
            raise Hang(f"no progress in {seconds:g} s of CPU time")

    former = signal.signal(signal.SIGVTALRM, look)
    signal.setitimer(signal.ITIMER_VIRTUAL, seconds, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, former)
