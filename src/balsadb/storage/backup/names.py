"""The file names of scheduled backups.

20261221T160517Z-5f3a91bc-1207.balsa      when it was made, of which cluster, as of which entry
20261221T170517Z-5f3a91bc-1311-partial.balsa      the same, if it lacks a shard
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Final, NamedTuple

from balsadb.storage.backup.file import SUFFIX

CLUSTER_DIGITS: Final = 8
_TIME: Final = "%Y%m%dT%H%M%SZ"
_NAME: Final = re.compile(
    rf"(\d{{8}}T\d{{6}}Z)-([0-9a-f]{{{CLUSTER_DIGITS}}})-(\d+)(-partial)?{re.escape(SUFFIX)}"
)


class Label(NamedTuple):
    """The fields of a backup's file name."""

    created_ms: int
    cluster: str
    """The first hex digits of the cluster id."""
    entry: int
    is_partial: bool = False


def make_name(label: Label) -> str:
    """Return the name of a backup; names sort by time."""
    made = datetime.fromtimestamp(label.created_ms // 1000, UTC).strftime(_TIME)
    return f"{made}-{label.cluster}-{label.entry}{'-partial' * label.is_partial}{SUFFIX}"


def read_name(name: str) -> Label | None:
    """Parse a backup's name; None if it is not the name of a scheduled backup."""
    if not (found := _NAME.fullmatch(name)):
        return None
    try:
        made = datetime.strptime(found[1], _TIME).replace(tzinfo=UTC)
    except ValueError:
        return None
    return Label(int(made.timestamp()) * 1000, found[2], int(found[3]), bool(found[4]))
