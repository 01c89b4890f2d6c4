"""The backup subprocess: takes a scheduled backup, finds the newest valid one, removes the oldest.

A node runs this module as a separate process, so that backups cost the node neither event loop time nor
memory, and a hung destination blocks nothing. The process prints empty lines while it makes progress, then
its result as a line of JSON.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from typing import Final

import msgspec

from balsadb.errors import BalsaError, DataError, StorageError
from balsadb.storage.backup.file import BackupInfo, BackupReader, State, describe, read_backup
from balsadb.storage.backup.gathering import ways_out
from balsadb.storage.backup.names import Label, make_name, read_name
from balsadb.storage.backup.places import Place, Throttle, find_place
from balsadb.storage.io.stalls import watching
from balsadb.storage.state.rocksdb import StateStore

_NICE: Final = 10
VERSIONS: Final = (
    "{} keeps versions, so removing old backups frees no space; "
    "add a lifecycle rule that expires noncurrent versions"
)

type Complete = Callable[[StateStore, bool], AbstractContextManager[State]]
"""Adds the other shards to a node's state. With True, it may leave out those that give none."""


class Outcome(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result that the subprocess prints."""

    newest_ms: int = 0
    """Creation time of the cluster's newest valid backup at the destination; 0 if none was found."""
    path: str = ""
    """Path of the backup that was just written."""
    length: int = 0
    index: int = 0
    problem: str = ""
    """Why the operation failed, or the backup is partial; empty on success."""
    retention: str = ""
    """A warning that says why old backups or partial uploads still take up space; empty if they don't."""


def check(where: str, cluster: str, least_bytes: int, node: int = 0, known_ms: int = 0) -> Outcome:
    """Check that a destination is usable, and find its newest valid, complete backup made after `known_ms`.

    Raises StorageError, UsageError.
    """
    place = find_place(where)
    place.check(least_bytes, f"{cluster}-{node}")
    now_ms = time.time_ns() // 1_000_000
    for name, label in reversed(_of_cluster(place, cluster)):
        # Ignore a backup dated in the future: a clock was set back, so its age is unknown.
        if known_ms < label.created_ms <= now_ms and not label.is_partial:
            # Skip a corrupt or unreadable backup: counting it as the newest would delay the next backup.
            with suppress(DataError, StorageError), place.open(name) as file:
                read_backup(file, place.path(name), Throttle().rest)
                return Outcome(newest_ms=label.created_ms)
    return Outcome()


def _alone(store: StateStore, may_be_partial: bool) -> AbstractContextManager[State]:
    return nullcontext(store)


def save(
    copy: str,
    where: str,
    cluster: str,
    keep: int,
    node: int = 0,
    every_ms: int = 0,
    *,
    complete: Complete = _alone,
) -> Outcome:
    """Write a backup of the snapshot at `copy`, and then remove the oldest backups.

    While a shard gives no state, one backup in `every_ms` is written without it; none if that is 0.

    Raises BalsaError if the backup could not be written.
    """
    place = find_place(where)
    place.check(0, f"{cluster}-{node}")
    created_ms = time.time_ns() // 1_000_000
    may_be_partial = every_ms > 0 and not any(
        label.is_partial and 0 <= created_ms - label.created_ms < every_ms
        for _, label in _of_cluster(place, cluster)
    )
    with closing(StateStore(copy, read_only=True)) as store, complete(store, may_be_partial) as state:
        index = 0 if store.metadata is None else store.metadata.index
        name = make_name(Label(created_ms, cluster, index, bool(describe(state, created_ms).missing)))
        summary = place.put(name, state, created_ms, f"{cluster}-{node}")
    retention = VERSIONS.format(where) if place.keeps_versions else ""
    try:
        _remove_oldest(place, name, cluster, summary.info, keep)
        # Only one node makes backups at a time, so an older unfinished upload belongs to a killed process.
        place.remove_uploads(lambda other: other < name and _is_of(other, cluster))
    except StorageError as error:
        retention = f"old backups or their parts could not be removed: {error}"
    problem = ". ".join(f"{one.reason}; {ways_out(one.name)}" for one in summary.info.missing)
    return Outcome(created_ms, place.path(name), summary.length, index, problem, retention)


def _remove_oldest(place: Place, new: str, cluster: str, info: BackupInfo, keep: int) -> None:
    """Remove the cluster's oldest scheduled backups so that `keep` remain, besides `_last_with_missing`.

    A file whose header has another cluster's id is not removed.
    """
    # Never remove the new backup, even if it looks oldest because a clock was set back.
    others = [(name, label) for name, label in _of_cluster(place, cluster) if name != new]
    spared = set(_last_with_missing(place, others, info)) if info.missing else set()
    for old, _ in others[: max(0, len(others) + 1 - keep)]:
        # If the header is unreadable, as in S3 Glacier, trust the cluster id in the file name.
        if old not in spared and (_read_info(place, old) or info).cluster_id == info.cluster_id:
            place.remove(old)


def _last_with_missing(place: Place, others: list[tuple[str, Label]], new: BackupInfo) -> Iterator[str]:
    """Yield the newest backup of each shard that a partial one lacks, and the newest complete backup."""
    wanted = {shard.name for shard in new.missing}
    for name, label in reversed(others):
        info = _read_info(place, name)
        if not label.is_partial:
            yield name
            if info is not None and info.cluster_id == new.cluster_id:
                return
        elif info is not None and (found := wanted & {shard.name for shard in info.shards}):
            wanted -= found
            yield name


def _read_info(place: Place, name: str) -> BackupInfo | None:
    with suppress(DataError, StorageError), place.open(name) as file:
        return BackupReader(file, name).info
    return None


def _of_cluster(place: Place, cluster: str) -> list[tuple[str, Label]]:
    """Return the backups that nodes of a cluster have made, the oldest first."""
    named = ((name, read_name(name)) for name in sorted(place.names()))
    return [(name, label) for name, label in named if label and label.cluster == cluster]


def _is_of(name: str, cluster: str) -> bool:
    return (label := read_name(name)) is not None and label.cluster == cluster


def main(words: Sequence[str], complete: Complete = _alone) -> None:
    """Run `check PLACE CLUSTER BYTES NODE KNOWN_MS` or `save COPY PLACE CLUSTER KEEP NODE [EVERY_MS]`."""
    os.umask(0o077)
    os.nice(_NICE)
    try:
        match words:
            case ["save", copy, where, cluster, *numbers]:
                outcome = save(copy, where, cluster, *map(int, numbers), complete=complete)
            case ["check", where, cluster, *numbers]:
                outcome = check(where, cluster, *map(int, numbers))
            case _:
                raise ValueError(words)
    except (BalsaError, OSError) as error:
        outcome = Outcome(problem=str(error))
    print(msgspec.json.encode(outcome).decode())


def _show_progress(stuck_seconds: float) -> None:
    if not stuck_seconds:
        with suppress(BrokenPipeError):  # if the node has exited, finish the backup anyway
            os.write(sys.stdout.fileno(), b"\n")


@contextmanager
def as_subprocess() -> Iterator[None]:
    """Set up this process for work whose progress a node watches."""
    # Discard stderr: it is shared with the node's event log, which allows only lines in its own format.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())
    # SIGTERM raises KeyboardInterrupt, so that partial files and uploads are cleaned up.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with watching(_show_progress):
        yield


if __name__ == "__main__":
    with as_subprocess():
        main(sys.argv[1:])
