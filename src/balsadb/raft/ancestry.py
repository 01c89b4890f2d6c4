"""A cluster's ancestors: the clusters that it was restored or recovered from, and theirs (rule M4)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from balsadb.raft.types import Configuration

ANCESTORS_MAX: Final = 256


def limit_ancestors(ids: Iterable[bytes]) -> tuple[bytes, ...]:
    """Return the first `ANCESTORS_MAX` distinct ids. A cluster that had no id yet is left out."""
    return tuple(dict.fromkeys([one for one in ids if one]))[:ANCESTORS_MAX]


def ancestors_of(configuration: Configuration) -> tuple[bytes, ...]:
    """Return the ids of a cluster's ancestors, the nearest first."""
    return limit_ancestors([*reversed(configuration.former), *configuration.inherited])
