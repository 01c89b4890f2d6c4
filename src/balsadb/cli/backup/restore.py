"""restore: create a new node's directory from a backup, or from a stopped node's data at a point in time."""

from __future__ import annotations

import os
import shlex
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path

from balsadb.cli.alone import complete
from balsadb.cli.backup.all_or_nothing import all_or_nothing
from balsadb.cli.backup.choice import choose, show_saved, unsound
from balsadb.cli.backup.text import show_keys, show_parts, show_time
from balsadb.errors import DataError, StorageError, UsageError
from balsadb.kv.store.databases import DATABASES
from balsadb.server.config import Identity, format_members, make_identity, read_config_file
from balsadb.storage.backup.bucket import is_in_bucket
from balsadb.storage.backup.file import SUFFIX, BackupInfo
from balsadb.storage.backup.listing import Saved, find_saved
from balsadb.storage.backup.moment import is_data_directory, write_moment
from balsadb.storage.backup.restore import restore as make_node
from balsadb.storage.io.files import OsFiles
from balsadb.storage.io.workspace import workspace
from balsadb.util.printable import say


def list_saved(path: str, seconds: float) -> None:
    """Show the backups in a directory or bucket."""
    if not _has_several(path):
        raise UsageError(f"--list shows the backups in a directory or bucket, and {path} is none")
    with all_or_nothing("The list is incomplete", seconds):
        found = _find_and_show(path, seconds)
        for one in found:
            if isinstance(one.failure, StorageError):
                raise one.failure
        if not any(one.info for one in found):
            raise UsageError(f"no sound backup in {path} is there")


def restore(
    path: str,
    settings: Mapping[str, object],
    config_file: str | None,
    at: str | None,
    seconds: float,
    one_shard: bool = False,
) -> None:
    """Create a data directory for one node of a new cluster, from a backup or a stopped node's data."""
    os.umask(0o077)
    with all_or_nothing("Nothing was restored", seconds) as done, ExitStack() as stack:
        if at is not None and not _has_several(path):
            raise UsageError(f"--at chooses among the backups in a directory or bucket, and {path} is none")
        moment = None if at is None else _moment(at)
        of_node = is_data_directory(path)
        if one_shard and not of_node:
            raise UsageError(f"--one-shard is for the data directory of a node, and {path} is none")
        candidates: list[Saved] = []
        if _has_several(path) and not of_node:
            candidates = choose(path, _find_and_show(path, seconds), moment, at)
            path = candidates[0].path
        from_file = read_config_file(config_file) if config_file else {}
        given = {name: value for name, value in settings.items() if value is not None}
        identity = make_identity(complete({**from_file, **given}))
        file = (
            stack.enter_context(_moment_of(path, moment, identity.data_dir, one_shard)) if of_node else path
        )
        text, members = format_members(identity.cluster), list(identity.cluster)
        try:
            summary = make_node(OsFiles(), file, identity.data_dir, identity.id, text, members, seconds)
        except DataError as error:
            # When restoring from a node's data directory, the corrupt file is a temporary backup that was
            # just written, so report a disk fault.
            if of_node:
                raise StorageError(
                    f"{file}: what was written is not what is there; check the disk"
                ) from error
            raise unsound(error, candidates[1:]) if candidates and error.path == path else error from None
        done()
    _show(path, summary.info, identity, of_node)


def _show(path: str, info: BackupInfo, identity: Identity, of_node: bool) -> None:
    directory = identity.data_dir
    say(
        f"{directory} is node {identity.id} of a new cluster, with the {show_keys(info)} of {path} "
        f"as of entry {info.index}, which is of {show_time(info.log_time_ms)}."
        f"{info.log_time_ms % 1000:03} UTC. What was written later is not in it."
    )
    if info.shards:
        only = "only " * (sum(len(part.databases) for part in info.shards) < DATABASES)
        say(f"The new cluster has no shards. It has {only}the databases of: {'; '.join(show_parts(info))}.")
        say("If it replaces the old cluster, stop the nodes of all old shards before you start it.")
    if os.stat(f"{directory}/META").st_uid == 0:
        say(f"It belongs to root. For a server of another user: chown -R USER: {shlex.quote(directory)}")
    if others := [str(member) for member in identity.cluster if member != identity.id]:
        same = "moment of this directory, or of a copy of it," if of_node else "file"
        say(
            f"Restore the same {same} for node{'s' * (len(others) > 1)} {', '.join(others)}, then start all "
            "of them with the same --peers or --cluster; the first start needs all of them."
        )


@contextmanager
def _moment_of(directory: str, moment: range | None, data_dir: str, one_shard: bool) -> Iterator[str]:
    """Yield the path of a temporary backup of a stopped node's data as of `moment` (None: the latest)."""
    if Path(data_dir).resolve().is_relative_to(Path(directory).resolve()):
        raise UsageError(f"{directory} is only read; restore into a directory outside of it")
    with workspace(tempfile.gettempdir(), "restore") as work:
        with tempfile.TemporaryDirectory(dir=work) as state:
            left_out = write_moment(directory, moment, f"{work}/backup", state, one_shard)
        if left_out:
            say(
                f"The last {left_out:,} of the log's entries with commands are left out: this node does not "
                "know that they are committed, though their writes may have been acknowledged. "
                "Another node's directory may know it, and balsadb recover keeps them.",
                error=True,
            )
        yield f"{work}/backup"


def _has_several(path: str) -> bool:
    """Tell whether a path names a directory, bucket or bucket prefix, rather than one backup file."""
    return os.path.isdir(path) or (is_in_bucket(path) and not path.endswith(SUFFIX))


def _find_and_show(directory: str, seconds: float) -> list[Saved]:
    found = find_saved(directory, seconds)
    if not found:
        raise UsageError(f"there is no backup in {directory}")
    show_saved(found)
    return found


def _moment(text: str) -> range:
    """Parse a time into the range of milliseconds that it covers: a whole second, unless it has a fraction.

    A time without a zone is taken as UTC, like the times in backup file names and in `restore --list`.
    """
    try:
        time_ = datetime.fromisoformat(text)
    except ValueError:
        raise UsageError(f"--at: {text!r} is not a time; write 2026-12-21T16:05, which is UTC") from None
    if time_.tzinfo is None:
        time_ = time_.replace(tzinfo=UTC)
    first_ms = int(time_.replace(microsecond=0).timestamp()) * 1000 + time_.microsecond // 1000
    return range(first_ms, first_ms + (1 if "." in text or time_.microsecond else 1000))
