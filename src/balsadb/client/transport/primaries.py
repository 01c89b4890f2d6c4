"""Keeps the ordinary calls of a `BlockingClerk`'s main thread apart from those of its other threads.

A signal handler runs in the main thread, and its exception can fail every call of the `Sockets` in use.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable

from balsadb.client.transport.sockets import Sockets


class Primaries:
    """One `Sockets` for the main thread, and one that all other threads share."""

    def __init__(self, first: Sockets) -> None:
        self._by_is_main = {_is_main_thread(): first}

    def own(self, make: Callable[[], Sockets]) -> Sockets:
        """Return this thread's `Sockets`. Make new ones at first use, and after a fork or an interruption."""
        is_main = _is_main_thread()
        sockets = self._by_is_main.get(is_main)
        if sockets is None:
            sockets = self._by_is_main.setdefault(is_main, make())
        # Comparing pids also catches forks that bypass Python's fork hooks, as in uWSGI.
        if sockets.process != os.getpid():
            sockets._let_go()
            sockets = sockets.successor.setdefault(None, make())
            self._by_is_main[is_main] = sockets
        return sockets

    def all(self) -> list[Sockets]:
        """Return those that exist."""
        return list(self._by_is_main.values())

    def connected(self) -> Sockets | None:
        """Return one that has a connection."""
        for sockets in self.all():
            if sockets.process == os.getpid() and sockets.core.status.server is not None:
                return sockets
        return None


def _is_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident
