"""Backups in a directory or bucket: what nodes put there, and what `balsadb restore` finds there.

    20261221T160517Z-5f3a91bc-1207.balsa      when it was made, of which cluster, as of which entry

A node runs this module as a process of its own, so that neither its event loop nor its memory has to do with
the files, and a place that hangs holds up nothing. The process says in a line of JSON what came of it.
"""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from functools import partial
from typing import Final

import msgspec

from balsadb.errors import DataError, LocalFault, StorageError, UsageError
from balsadb.storage.backup import SUFFIX, BackupInfo, BackupReader
from balsadb.storage.backup_places import Place, find_place
from balsadb.storage.state import StateStore

_TIME: Final = "%Y%m%dT%H%M%SZ"
_NAME: Final = re.compile(rf"(\d{{8}}T\d{{6}}Z)-([0-9a-f]{{8}})-\d+{re.escape(SUFFIX)}")
_NICE: Final = 10
READ_AT_ONCE: Final = 16
"""Beginnings of backups, each of which may take a round trip."""


class Outcome(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a process says."""

    newest_ms: int = 0
    """When the newest backup of the cluster in the place was made; 0: there is none."""
    path: str = ""
    """That which was made now."""
    length: int = 0
    index: int = 0
    problem: str = ""
    """Why there is none."""


class Saved(msgspec.Struct, frozen=True):
    """A file that `restore` finds."""

    path: str
    info: BackupInfo | None
    """None when not even its beginning is sound."""


def check(where: str, cluster: str, least_bytes: int) -> Outcome:
    """Look whether a backup can be put somewhere. Raises StorageError, UsageError."""
    place = find_place(where)
    place.check(least_bytes)
    return Outcome(newest_ms=max(map(_made_ms, _names(place, cluster)), default=0))


def save(copy: str, where: str, cluster: str, keep: int, node: int = 0) -> Outcome:
    """Put a backup of a copy of a state somewhere, and remove the oldest ones once it is whole.

    Only backups of the same cluster that are called like those of nodes are counted and removed. Raises
    LocalFault, UsageError.
    """
    place = find_place(where)
    place.check(0)
    created_ms = time.time_ns() // 1_000_000
    store = StateStore(copy, read_only=True)
    try:
        made = datetime.fromtimestamp(created_ms // 1000, UTC).strftime(_TIME)
        index = 0 if store.bookkeeping is None else store.bookkeeping.index
        name = f"{made}-{cluster}-{index}{SUFFIX}"
        summary = place.put(name, store, created_ms, f"{cluster}-{node}")
    finally:
        store.close()
    # Never the new one: after a clock was set back the others seem to be newer.
    others = sorted(other for other in _names(place, cluster) if other != name)
    for old in others[: max(0, len(others) + 1 - keep)]:
        place.remove(old)
    return Outcome(created_ms, place.path(name), summary.length, index)


def find_saved(where: str) -> list[Saved]:
    """Return all backups in a place, the newest first. Raises StorageError when it can't be read."""
    place = find_place(where)
    with ThreadPoolExecutor(READ_AT_ONCE) as threads:
        looked_at = list(threads.map(partial(_look, place), place.names()))
    found = [one for one in looked_at if one.info or one.path.endswith(SUFFIX)]
    return sorted(found, key=lambda one: (one.info.created_ms if one.info else 0, one.path), reverse=True)


def _look(place: Place, name: str) -> Saved:
    path = place.path(name)
    try:
        with place.open(name) as file:
            return Saved(path, BackupReader(file, path).info)
    except (DataError, StorageError) as error:
        if name.endswith(SUFFIX) and isinstance(error.__cause__, PermissionError):
            raise  # it may be the newest one, and whole
        return Saved(path, None)


def _names(place: Place, cluster: str) -> list[str]:
    return [name for name in place.names() if (m := _NAME.fullmatch(name)) and m[2] == cluster]


def _made_ms(name: str) -> int:
    made = datetime.strptime(name.partition("-")[0], _TIME).replace(tzinfo=UTC)
    return int(made.timestamp() * 1000)


def main(words: Sequence[str]) -> None:
    """`check PLACE CLUSTER BYTES`, or `save COPY PLACE CLUSTER KEEP NODE`."""
    os.umask(0o077)
    os.nice(_NICE)
    try:
        match words:
            case ["save", copy, where, cluster, keep, node]:
                outcome = save(copy, where, cluster, int(keep), int(node))
            case [_, where, cluster, least_bytes]:
                outcome = check(where, cluster, int(least_bytes))
            case _:
                raise ValueError(words)
    except (LocalFault, UsageError, OSError) as error:
        outcome = Outcome(problem=str(error))
    print(msgspec.json.encode(outcome).decode())


if __name__ == "__main__":
    # The node's log is at the other end, and has lines of its own form.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())
    main(sys.argv[1:])
