"""The result of a batching decision: send now, or wait for more commands."""

from __future__ import annotations

from enum import IntEnum


class Wait(IntEnum):
    """How long commands wait for others to join their batch."""

    NOT = 0
    """Don't wait: send the commands now."""
    PROGRESS = 1
    """Wait until a payload or log write in flight completes, which triggers a turn anyway."""
    BRIEFLY = 2
    """Wait until the next turn, which must come within `return_ms_max` even without an event."""
    LOOK = 3
    """Wait until the next turn, which must follow at once, to pick up commands that are arriving now."""
