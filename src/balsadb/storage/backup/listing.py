"""Lists the files in a directory or bucket that are backups, or may be, for `balsadb restore`."""

from __future__ import annotations

import io
import threading
from concurrent.futures import Future
from typing import Final, cast

import msgspec

from balsadb.errors import DataError, StorageError
from balsadb.storage.backup.bucket_client import ANSWER_SECONDS_MAX
from balsadb.storage.backup.file import MAGIC, SUFFIX, BackupInfo, BackupReader
from balsadb.storage.backup.names import CLUSTER_DIGITS, Label, read_name
from balsadb.storage.backup.places import Place, find_place

READ_AT_ONCE: Final = 16
"""Number of backup headers read concurrently, since each may take a round trip."""


class Saved(msgspec.Struct, frozen=True):
    """A backup file in the directory or bucket that `balsadb restore` was given."""

    path: str
    label: Label | None
    """The backup's creation time, cluster and log index, from the file's header or else from its name; None
    if neither is usable."""
    info: BackupInfo | None = None
    failure: DataError | StorageError | None = None
    """Why there is no `info`: the header is corrupt or unreadable."""


def find_saved(where: str, seconds: float = ANSWER_SECONDS_MAX) -> list[Saved]:
    """Return all backups in a directory or bucket, newest first. Raises StorageError if listing fails."""
    place = find_place(where, seconds)
    names = sorted(place.names(), reverse=True)
    found: list[Saved] = []
    for start in range(0, len(names), READ_AT_ONCE):
        futures = [_look_soon(place, name) for name in names[start : start + READ_AT_ONCE]]
        looked_at = [one for future in futures if (one := future.result())]
        found += looked_at
        failures = [one.failure for one in looked_at if isinstance(one.failure, StorageError)]
        if start == 0 and len(failures) == READ_AT_ONCE:
            raise failures[0]  # no header in the first batch was readable: give up on the other files
    return sorted(found, key=lambda one: (one.label.created_ms if one.label else 0, one.path), reverse=True)


def _look_soon(place: Place, name: str) -> Future[Saved | None]:
    """Read a backup's header in a daemon thread. A hung executor thread would keep the process alive."""
    future: Future[Saved | None] = Future()

    def run() -> None:
        try:
            future.set_result(_look(place, name))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def _look(place: Place, name: str) -> Saved | None:
    """Read a file's backup header. Return None if the file is certainly not a backup."""
    path = place.path(name)
    try:
        with place.open(name) as file:
            if not name.endswith(SUFFIX) and not cast(io.BufferedReader, file).peek().startswith(MAGIC):
                return None
            info = BackupReader(file, path).info
    except (DataError, StorageError) as error:
        return Saved(path, read_name(name), failure=error)
    except OSError as error:
        return Saved(path, None, failure=StorageError(f"{path}: could not read: {error.strerror or error}"))
    cluster = info.cluster_id.hex()[:CLUSTER_DIGITS]
    return Saved(path, Label(info.created_ms, cluster, info.own_index, bool(info.missing)), info)
