"""Hot reloading of certificates, keys, secrets and passwords from their files.

Changes are detected by change time, size and inode. That takes microseconds, so it is checked for every
connection; SIGHUP forces a reload and a log line. If the new files are invalid, the previous value stays in
use and the event log says why: an old certificate is better than none.
"""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable, Sequence

from balsadb.daemon.event_log import event_log
from balsadb.errors import UsageError
from balsadb.util.text_file import stamps

RETRY_SECONDS = 10.0
"""Interval at which invalid files are tried again: a certificate may only be not valid yet."""


class Reloaded[T]:
    """A value loaded from files, and reloaded when they change."""

    def __init__(self, files: Sequence[str], make: Callable[[], T], say: Callable[[T], str]) -> None:
        """Load the value with `make`, which reads the files. `say` describes a value for the event log.

        `make` raises UsageError if the files are invalid. That error propagates from here, but is only logged
        on a reload.
        """
        self._files = tuple(files)
        self._make = make
        self._say = say
        self._stamp = stamps(files)
        self._thing = make()
        self._problem = ""
        self._retry_s = math.inf
        """When invalid files are read again although they have not changed."""

    @property
    def now(self) -> T:
        """The current value, reloaded first if the files have changed and are valid."""
        stamp = stamps(self._files)
        if stamp != self._stamp:
            # Store the files' new stamps before reading them, so that a change during the read triggers
            # another reload.
            self._stamp = stamp
            self._take()
        elif self._problem and time.monotonic() >= self._retry_s:
            self._take(self._problem)
        return self._thing

    def reload(self) -> None:
        """Reload the value from its files, even if they have not changed."""
        self._stamp = stamps(self._files)
        self._take()

    def _take(self, logged: str = "") -> None:
        if any(os.path.exists(path) and not os.path.isfile(path) for path in self._files):
            return  # opening a pipe again could block forever
        try:
            self._thing = self._make()
        except UsageError as error:
            self._problem, self._retry_s = str(error), time.monotonic() + RETRY_SECONDS
            if self._problem != logged:
                event_log.say("not-reloaded", "warning", message=f"{error}; the former one stays in use")
        else:
            self._problem = ""
            event_log.say("reloaded", message=f"took up {self._say(self._thing)}")
