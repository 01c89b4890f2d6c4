"""The two forms of the matrix, and what each demands of a call's timing."""

from __future__ import annotations

import os
from typing import NamedTuple

from outages.columns import COLUMNS
from outages.judge import Demands
from outages.rows import MAIN_ROWS, ROWS, Row

FAILOVER_PAUSE_MAX = 2.0
FAILOVER_LENGTHS = {"short": 4.0}
"""How long the old leader stays away."""
SLACK_SECONDS = 3.0
BACKOFF_SECONDS = 1.0
"""The longest pause of a library between two attempts."""


class Form(NamedTuple):
    """The settings of one run."""

    rows: dict[str, Row]
    lengths: dict[str, float]
    timeout: float | None
    """Replaces the default timeouts of the libraries. Durations are then not judged."""
    tries: int
    """One of so many calls must work on a healthy cluster."""
    clusters: int
    """How many run side by side."""

    def demands(self, row: Row, column: str, outage_seconds: float) -> Demands:
        if self.timeout is not None or column not in COLUMNS:
            return Demands()
        if column == "failover":
            return Demands(FAILOVER_PAUSE_MAX, may_fail=False, may_disconnect=False)
        is_pause = COLUMNS[column].only_delays and outage_seconds + SLACK_SECONDS < row.timeout
        seconds = row.attempts * row.timeout + (row.attempts - 1) * BACKOFF_SECONDS
        if COLUMNS[column].restarts_all:
            seconds += row.set_up
        return Demands(seconds + SLACK_SECONDS, may_fail=not is_pause)


FULL = Form(
    ROWS, {"short": 1.5, "long": 45.0, "session": 100.0}, timeout=None, tries=8, clusters=os.cpu_count() or 1
)
SHORT = Form(MAIN_ROWS, {"long": 8.0}, timeout=3.0, tries=30, clusters=2)
