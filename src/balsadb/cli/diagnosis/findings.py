"""A finding, and how its sentences spell nodes, times and sizes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

MANUAL: Final = 'docs/troubleshooting.md, "A command fails, or a node diverges"'


class Severity(IntEnum):
    """How serious a finding is."""

    NOTE = 0
    """Worth knowing; nothing is wrong."""
    WARNING = 1
    """Something is wrong, but the cluster still serves clients."""
    BROKEN = 2
    """The cluster does not serve clients, or its data can't be trusted."""


@dataclass(frozen=True)
class Finding:
    """One problem and its remedy."""

    severity: Severity
    problem: str
    remedy: str
    trace: str = ""
    """The traceback of the exception that caused the problem, if any."""


def spell_nodes(ids: Sequence[int]) -> str:
    """Return "node 1" or "nodes 1, 2"."""
    return f"node {ids[0]}" if len(ids) == 1 else f"nodes {', '.join(map(str, ids))}"


def spell_seconds(ms: float) -> str:
    """Return a time in seconds."""
    return f"{ms / 1000:.1f} s" if ms < 10_000 else f"{ms / 1000:.0f} s"


def spell_span(ms: float) -> str:
    """Return a time in seconds, minutes or hours."""
    if ms < 120_000:
        return spell_seconds(ms)
    return f"{ms / 60_000:.0f} min" if ms < 7_200_000 else f"{ms / 3_600_000:.1f} h"


def spell_bytes(count: int) -> str:
    """Return a size in MiB or GiB."""
    return f"{count / 2**20:,.0f} MiB" if count < 2**30 else f"{count / 2**30:,.1f} GiB"


def spell_lag(lag_ms: int | None) -> str:
    """Say how far a standby is behind."""
    return "behind by an unknown time" if lag_ms is None else f"{lag_ms / 1000:,.1f} s behind"
