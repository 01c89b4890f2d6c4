"""Tells from a server's own count of changes whether its data has stood still between two moments."""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

_UNCOUNTED: Final = "rdb_last_save_time", "evicted_keys", "expired_subkeys", "expired_fields"
"""Fields of INFO that change when a save resets Redis' count, or when data goes without a client's write."""
_CLOCK_LAG_US: Final = 500_000
"""Redis dates a save by a coarse clock, which runs behind `server_time_usec`, usually by milliseconds."""


class Motion(IntEnum):
    """What is known of the writes between two moments. For several servers, the greatest value holds."""

    NONE = 0
    UNKNOWN = 1
    WRITTEN = 2


class Position(NamedTuple):
    """A server's count of changes at one moment."""

    changes: int | None
    """None if an equal count later on would prove nothing."""
    era: tuple[str | None, ...] = ()
    """Counts can be compared only if this is equal."""
    counts_only_writes: bool = False

    def motion_since(self, before: Position) -> Motion:
        """Return what has happened between an earlier position and this one."""
        if before.changes is None or self.changes is None or before.era != self.era:
            return Motion.UNKNOWN
        if before.changes == self.changes:
            return Motion.NONE
        return Motion.WRITTEN if self.counts_only_writes else Motion.UNKNOWN


def position_of(info: dict[str, str]) -> Position:
    """Return the position in the fields of an INFO reply."""
    if "balsadb_version" in info:
        return Position(int(info["master_repl_offset"]))  # the log also grows when keys expire
    changes, now_us = info.get("rdb_changes_since_last_save"), int(info.get("server_time_usec", 0))
    # A replica can load other data without counting that. And the time of a save has whole seconds, so
    # a further save in the same second would reset the count unnoticed.
    if changes is None or info.get("role") != "master":
        return Position(None)
    if (now_us - _CLOCK_LAG_US) // 1_000_000 <= int(info.get("rdb_last_save_time", now_us)):
        return Position(None)
    return Position(int(changes), tuple(map(info.get, _UNCOUNTED)), counts_only_writes=True)
