"""Ties revisions, leases and jobs to the log that they come from. A restore or a recovery begins another."""

from __future__ import annotations

from typing import Final

REPLACED: Final = "COMPACTED the cluster was restored or replaced: read the keys, and take a new revision"
"""The error of a command whose pin is broken."""


class History:
    """One shard's log, for as long as a client uses it."""

    __slots__ = ("id", "is_over", "replaced_at")

    def __init__(self, replaced_at: int = 0) -> None:
        self.replaced_at = replaced_at
        """The version of the client's map at which this history has replaced another; 0 if it has not."""
        self.id = b""
        """The shard's cluster id; empty until a node has reported it."""
        self.is_over = False
        """True once the client has moved to another history."""


class Pin:
    """Keeps commands in the history to which the first of them was sent."""

    __slots__ = ("_version", "history", "is_fixed")

    def __init__(self, is_fixed: bool = True) -> None:
        self.history: History | None = None
        self.is_fixed = is_fixed
        """While this is False the pin only records the history, and its commands may go to any."""
        self._version = 0

    def follow(self, history: History | None, version: int) -> None:
        """Record the history that a command goes to, at a version of the client's map.

        After a split that is another shard's. The pin breaks if that was replaced since the last command.
        """
        has_moved = self.is_fixed and self.history is not None and history is not self.history
        if has_moved and history is not None and history.replaced_at > self._version:
            history = History()
            history.is_over = True
        self.history = history
        self._version = version

    def __reduce__(self) -> tuple[type[Pin], tuple[()]]:
        """Pickle no history: another process learns its own."""
        return Pin, ()

    @property
    def is_broken(self) -> bool:
        """Tell whether the history is over, so that no further command is sent."""
        return self.is_fixed and self.history is not None and self.history.is_over
