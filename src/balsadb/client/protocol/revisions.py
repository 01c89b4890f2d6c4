"""Remembers which history a revision belongs to, since a restore may come before the revision is used."""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

from balsadb.client.protocol.history import Pin

REVISIONS_MAX: Final = 4096


class Revisions:
    """The latest revisions that a Clerk has returned."""

    def __init__(self) -> None:
        self._asked: OrderedDict[int, Pin] = OrderedDict()
        self._watched: OrderedDict[int, Pin] = OrderedDict()  # apart, since a watch yields so many

    def note(self, revision: int, pin: Pin, is_watched: bool = False) -> int:
        """Record and return a revision that a command with `pin` has read."""
        pin.is_fixed = True
        pins = self._watched if is_watched else self._asked
        pins[revision] = pin
        if len(pins) > REVISIONS_MAX:
            pins.popitem(last=False)
        return revision

    def pin_for(self, revision: int) -> Pin:
        """Return the pin for commands that begin at a revision. A later history may reuse the number."""
        pins = [pin for pin in (self._asked.get(revision), self._watched.get(revision)) if pin is not None]
        return min(pins, key=lambda pin: pin.is_broken, default=Pin())
