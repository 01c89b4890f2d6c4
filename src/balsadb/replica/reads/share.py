"""Limits the time that heavy reads take from a node's other clients. An idle node gives them all of it."""

from __future__ import annotations

from typing import Final

REST_FACTOR: Final = 3
"""While other commands are in flight, heavy reads rest for this many times as long as they have just run."""
STALL_SECONDS: Final = 0.02
STALL_REST_FACTOR: Final = 9
REST_SECONDS_MAX: Final = 1.0
"""Some steps can't be split, such as reading a large value from disk. After one of `STALL_SECONDS` on a
busy node, the reads of that command rest for longer, also between the commands of other clients."""
RECENT_SECONDS: Final = 0.1
"""For this long, a node assumes that its heavy readers are still there."""


class Share:
    """Decides in each turn whether heavy reads run. All times are in seconds."""

    def __init__(self) -> None:
        self.is_contended = False
        """True while the node has heavy readers."""
        self.is_resting = False
        """True if they must leave this turn to the others."""
        self.lets_output_pass = False
        """True if they do so only to let the turn's messages and replies out."""
        self._heavy_at = 0.0
        self._rest_until = 0.0
        self._stalled_until: dict[bytes, float] = {}
        self._served_at = -REST_SECONDS_MAX

    def contend(self, now: float) -> None:
        """Note that the node has a heavy reader."""
        self.is_contended = True
        self._heavy_at = now

    def served(self, now: float) -> None:
        """Note a write or a cheap read."""
        self._served_at = now

    def has_served(self, now: float) -> bool:
        """Tell whether there was a write or a cheap read recently."""
        return now - self._served_at <= RECENT_SECONDS

    def relax(self, now: float) -> None:
        """Note that no read waits for a slice."""
        self.is_contended = self.is_contended and now - self._heavy_at <= RECENT_SECONDS

    def must_rest(self, now: float, serves_others: bool, has_output: bool = False) -> bool:
        """Set and return `is_resting`. A turn's output is sent first, unless the last turn's was."""
        is_early = serves_others and now < self._rest_until
        self.lets_output_pass = has_output and not (is_early or self.lets_output_pass)
        self.is_resting = is_early or self.lets_output_pass
        return self.is_resting

    def ran(self, began: float, now: float) -> None:
        """Note that heavy reads have run."""
        self._rest_until = now + REST_FACTOR * min(now - began, STALL_SECONDS)

    def stepped(self, name: bytes, began: float, now: float) -> None:
        """Note one step of a read, by the name of its command."""
        if now - began >= STALL_SECONDS:
            self._stalled_until[name] = now + min(STALL_REST_FACTOR * (now - began), REST_SECONDS_MAX)

    def held_back(self, now: float) -> list[bytes]:
        """Return the names of the commands that rest after a stall."""
        if now - self._served_at >= REST_SECONDS_MAX:
            return []
        return [name for name, until in self._stalled_until.items() if now < until]

    def ran_on(self, seconds: float) -> None:
        """Add the time that the same turn has spent on their arguments and replies."""
        if self.is_contended:
            self._rest_until += min((1 + REST_FACTOR) * seconds, STALL_SECONDS / 2)
