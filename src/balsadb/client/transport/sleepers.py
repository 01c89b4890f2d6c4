"""A condition variable that survives an exception from a signal handler.

`threading.Condition` does not: an interrupted `wait` can return without its lock, and its caller then
releases the lock of another thread.
"""

from __future__ import annotations

import threading
from collections.abc import Callable


class Sleepers:
    """The threads that wait for a change. The callers of both methods must hold a common lock."""

    def __init__(self) -> None:
        self._locks: list[threading.Lock] = []

    def add(self) -> Callable[[], object]:
        """Return a function that blocks until the next `wake`. Call it after releasing the common lock."""
        lock = threading.Lock()
        lock.acquire()
        self._locks.append(lock)
        return lock.acquire

    def wake(self) -> None:
        """Wake all threads. After an interruption, another call wakes the rest."""
        for lock in self._locks:
            if lock.locked():
                lock.release()
        self._locks.clear()
