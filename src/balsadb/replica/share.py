"""Tells whether a node is busy, and how much of its time heavy reads and background work then get."""

from __future__ import annotations

from typing import Final

RECENT_TICKS: Final = 25
"""For this long, a node assumes that a client which it has served is still there."""
REST_FACTOR: Final = 3
REST_SECONDS_MAX: Final = 0.1
"""Beside other commands, heavy work rests for this many times as long as it has just taken, up to a limit."""
STALL_SECONDS: Final = 0.02
STALL_REST_FACTOR: Final = 9
STALL_REST_SECONDS_MAX: Final = 1.0
"""Some steps can't be split, such as reading a large value from disk. After one of `STALL_SECONDS` on a
busy node, the reads of that command rest for longer, also between the commands of other clients."""


def rest_until(began: float, now: float) -> float:
    """Return the end of the rest after some heavy work."""
    return now + min(REST_FACTOR * (now - began), REST_SECONDS_MAX)


class Share:
    """Decides in each turn whether heavy reads run. All times are in seconds."""

    def __init__(self) -> None:
        self.is_busy = False
        """True while the node has writes or cheap reads."""
        self.is_contended = False
        """True while it has heavy readers."""
        self.is_resting = False
        """True if they must leave this turn to the others."""
        self.lets_output_pass = False
        """True if they do so only to let the turn's messages and replies out."""
        self._busy_ticks = 0
        self._contended_ticks = 0
        self._rest_until = 0.0
        self._stalled_until: dict[bytes, float] = {}

    def serve(self) -> None:
        """Note a write or a cheap read."""
        self.is_busy = True
        self._busy_ticks = RECENT_TICKS

    def contend(self) -> None:
        """Note a heavy reader."""
        self.is_contended = True
        self._contended_ticks = RECENT_TICKS

    def count(self, ticks: int) -> None:
        """Let ticks pass."""
        self._busy_ticks -= ticks
        self._contended_ticks -= ticks
        self.is_busy = self._busy_ticks > 0
        self.is_contended = self._contended_ticks > 0 or self.is_resting

    def must_rest(self, now: float, serves_others: bool, has_output: bool = False) -> bool:
        """Set and return `is_resting`. A turn's output is sent first, unless the last turn's was."""
        is_early = serves_others and now < self._rest_until
        self.lets_output_pass = has_output and not (is_early or self.lets_output_pass)
        self.is_resting = is_early or self.lets_output_pass
        return self.is_resting

    def ran(self, began: float, now: float) -> None:
        """Note that heavy reads have run."""
        self._rest_until = rest_until(began, now)

    def stepped(self, name: bytes, began: float, now: float) -> None:
        """Note one step of a read, by the name of its command."""
        if now - began >= STALL_SECONDS:
            self._stalled_until[name] = now + min(STALL_REST_FACTOR * (now - began), STALL_REST_SECONDS_MAX)

    def held_back(self, now: float) -> list[bytes]:
        """Return the names of the commands that rest after a stall."""
        return [name for name, until in self._stalled_until.items() if now < until] if self.is_busy else []

    def ran_on(self, seconds: float) -> None:
        """Add the time that the same turn has spent on their arguments and replies."""
        if self.is_contended:
            self._rest_until += min((1 + REST_FACTOR) * seconds, STALL_SECONDS / 2)
