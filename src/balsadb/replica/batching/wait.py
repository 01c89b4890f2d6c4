"""The answer to "now, or wait until when?"."""

from __future__ import annotations

from enum import IntEnum


class Wait(IntEnum):
    """How long commands wait for others to join their batch."""

    NOT = 0
    """Send them now."""
    PROGRESS = 1
    """Until something in flight completes, which triggers a turn anyway."""
    BRIEFLY = 2
    """Until the next turn, which must come within `return_ms_max` even without an event."""
    LOOK = 3
    """Until the next turn, which must follow at once: poll for commands that are arriving right now."""
