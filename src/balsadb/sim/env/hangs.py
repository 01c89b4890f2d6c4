"""Ends code that runs for ever: a turn of a simulated server, or a command in the fuzzer."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Final

HANG_SECONDS: Final = 10.0
"""CPU time of this process, so a busy machine is no hang. The longest script takes a fraction of it."""


class Hang(BaseException):
    """Raised inside of the code that hangs. No `Exception`, because a node handles those."""


@contextlib.contextmanager
def ending_hangs(progress: Callable[[], int], seconds: float = HANG_SECONDS) -> Iterator[None]:
    """Raise Hang when `progress` returns the same number for so long. Only the main thread gets signals."""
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
