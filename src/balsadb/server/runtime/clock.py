"""The clocks of a node, as one object that tests and the simulator can replace."""

from __future__ import annotations

import time
from typing import Final, Protocol

_STEADY: Final[int] = getattr(time, "CLOCK_MONOTONIC_RAW", time.CLOCK_MONOTONIC)
"""On macOS `CLOCK_MONOTONIC` can step back, which would lengthen a read lease. The raw clock can't."""
_MONOTONIC: Final[int] = getattr(time, "CLOCK_BOOTTIME", _STEADY)
"""On Linux, the monotonic clock that keeps running during suspend.

Otherwise a suspend would extend TTLs and make stale data look fresh.
"""


class Clocks(Protocol):
    """The clocks of a machine, real or simulated."""

    def monotonic_ms(self) -> int:
        """Return monotonic milliseconds."""
        ...

    def wall_ms(self) -> int:
        """Return milliseconds since the Unix epoch."""
        ...

    def seconds(self) -> float:
        """Return a high-resolution monotonic time in seconds, for measuring short durations."""
        ...


class Clock:
    """The machine's clocks."""

    def monotonic_ms(self) -> int:
        """Return monotonic milliseconds, for timeouts and TTLs (rule S6)."""
        return time.clock_gettime_ns(_MONOTONIC) // 1_000_000

    def wall_ms(self) -> int:
        """Return milliseconds since the Unix epoch. No timeout or relative TTL depends on it (rule S6)."""
        return time.time_ns() // 1_000_000

    def seconds(self) -> float:
        """Return a high-resolution monotonic time in seconds, for measuring short durations."""
        return time.perf_counter()

    def wall_us(self) -> int:
        """Return microseconds since the Unix epoch, for the TIME command."""
        return time.time_ns() // 1_000
