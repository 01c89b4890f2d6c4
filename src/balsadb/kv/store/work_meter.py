"""Counts the work of commands, so that a node can interrupt a long one (rule B4)."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from mypy_extensions import i64

INTERVAL: Final = 128
"""Units of work between two calls of `WorkMeter.on_interval`. A unit is about one B+-tree lookup."""
COMMAND_UNITS: Final = 4
"""The least work that a command counts as."""
DISK_UNITS: Final = 8
"""The work of reading a record from disk, besides its bytes."""
UNIT_BYTES: Final = 4_096
"""Copying this many bytes counts as one unit of work."""

type Work[T] = Callable[["WorkMeter"], T]
"""A computation that counts its work on the meter that it is given."""


class WorkMeter:
    """Calls `on_interval` regularly while commands work. It is local to a node: no reply depends on it."""

    __slots__ = ("commands", "interval", "left", "on_interval", "on_offload", "reserved", "units")

    def __init__(self, on_interval: Callable[[], None] | None = None, interval: int = INTERVAL) -> None:
        self.on_interval = on_interval
        self.on_offload: Callable[[int, Work[Any]], Any] | None = None
        self.interval: i64 = interval
        self.left: i64 = interval
        """Units until the next call of `end_interval`. The loops over commands update it directly."""
        self.units: i64 = 0
        """Total units of work counted up to the last call of `end_interval`."""
        self.commands: i64 = 0
        """Number of finished commands. The watchdog uses it to tell a slow node from a stuck one."""
        self.reserved: i64 = 0
        """Total bytes passed to `reserve`."""

    def add_command(self, size: i64) -> None:
        """Count a finished command that has written or returned `size` bytes."""
        self.commands += 1
        self.add(COMMAND_UNITS + size // UNIT_BYTES)

    def add(self, units: i64) -> None:
        """Count work. The command may be suspended here; the state is unchanged when it resumes."""
        self.left -= units
        if self.left < 0:
            self.end_interval()

    def reserve(self, size: i64) -> None:
        """Announce that `size` bytes are about to be allocated. A read may wait here, or end (rule R9)."""
        self.reserved += size
        self.add(size // UNIT_BYTES)

    def offload[T](self, units: int, work: Work[T]) -> T:
        """Return the result of about `units` of work, which a worker thread may do (rule R8).

        The work must not read the state.
        """
        if self.on_offload is None:
            return work(self)
        result: T = self.on_offload(units, work)
        return result

    def end_interval_after(self, units: i64) -> None:
        """Let the current interval end after `units` more. `units - left` still measures the work."""
        self.units += units - self.left
        self.left = units

    def end_interval(self) -> None:
        """Start the next interval of work and call `on_interval`. Call when the units `left` fall below 0."""
        self.units += self.interval - self.left
        self.left = self.interval
        if self.on_interval is not None:
            self.on_interval()
