"""Collects what an import could not copy. The import continues, and reports the failures at the end."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import Final

from balsadb.util.printable import printable, say

KEYS_MAX: Final = 10_000
"""Maximum number of failed keys to record. Further failures are only counted."""
SHOWN: Final = 100
NAME_BYTES_SHOWN: Final = 200


class Failures:
    """The failures of one import; truthy if there are any."""

    def __init__(self) -> None:
        self.keys: dict[tuple[int, bytes], str] = {}
        """Why each key could not be copied, by (source database, key)."""
        self.more = 0
        """Number of failures beyond `KEYS_MAX`."""
        self._others: list[str] = []

    def __bool__(self) -> bool:
        return bool(self.keys or self.more or self._others)

    def add(self, database: int, reasons: Mapping[bytes, str]) -> None:
        """Record keys that were not copied, with the reasons."""
        for key, reason in reasons.items():
            if len(self.keys) < KEYS_MAX or (database, key) in self.keys:
                self.keys[database, key] = reason
            else:
                self.more += 1

    def add_other(self, what: str, reason: str) -> None:
        """Record that something other than a key was not copied; `what` is a phrase like "the functions"."""
        self._others.append(f"{what}: {reason}")

    def report(self) -> None:
        """Print the failures to stderr."""
        for other in dict.fromkeys(self._others):
            say(printable(f"not copied: {other}"), error=True)
        for (database, key), reason in islice(self.keys.items(), SHOWN):
            name = key[:NAME_BYTES_SHOWN].decode(errors="backslashreplace")
            name += "..." if len(key) > NAME_BYTES_SHOWN else ""
            place = f" (database {database})" if database else ""
            say(printable(f"not copied: {name}{place}: {reason}"), error=True)
        if self.keys:
            count = "1 key is" if len(self.keys) == 1 else f"{len(self.keys):,} keys are"
            shown = f" The first {SHOWN} are named above." if len(self.keys) > SHOWN else ""
            say(f"{count} not copied.{shown}", error=True)
        if self.more:
            say(f"Failures beyond the {KEYS_MAX:,} keys that are remembered: {self.more:,}.", error=True)
        if self:
            say("Remove the cause, then run the same command with --continue.", error=True)
