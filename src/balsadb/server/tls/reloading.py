"""Hot reloading of certificates, keys and secrets from their files.

Changes are detected by modification time, size and inode. That takes microseconds, so it is checked for every
connection; SIGHUP forces a reload and a log line. If the new files are invalid, the previous value stays in
use and the event log says why: an old certificate is better than none.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from typing import Generic, TypeAlias, TypeVar

from balsadb.errors import UsageError
from balsadb.server.telemetry.event_log import event_log

T = TypeVar("T")

_Stamp: TypeAlias = tuple[tuple[int, int, int] | None, ...]


class Reloaded(Generic[T]):
    """A value loaded from files, and reloaded when they change."""

    def __init__(self, files: Sequence[str], make: Callable[[], T], say: Callable[[T], str]) -> None:
        """Load the value with `make`, which reads the files. `say` describes a value for the event log.

        `make` raises UsageError if the files are invalid. That error propagates from here, but is only logged
        on a reload.
        """
        self._files = tuple(files)
        self._make = make
        self._say = say
        self._stamp = self._look()
        self._thing = make()

    @property
    def now(self) -> T:
        """The current value, reloaded first if the files have changed and are valid."""
        stamp = self._look()
        if stamp != self._stamp:
            # Store the files' new modification times, sizes and inodes before reading the files, so that a
            # change during the read triggers another reload.
            self._stamp = stamp
            self._take()
        return self._thing

    def reload(self) -> None:
        """Reload the value from its files, even if they have not changed."""
        self._stamp = self._look()
        self._take()

    def _take(self) -> None:
        try:
            self._thing = self._make()
        except UsageError as error:
            event_log.say("not-reloaded", "warning", message=f"{error}; the former one stays in use")
        else:
            event_log.say("reloaded", message=f"took up {self._say(self._thing)}")

    def _look(self) -> _Stamp:
        return tuple(map(_stamp_of, self._files))


def _stamp_of(path: str) -> tuple[int, int, int] | None:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size, found.st_ino
