"""restore: create a new node's directory from a backup, or from the data of stopped nodes."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from balsadb.cli.alone import complete
from balsadb.cli.backup.all_or_nothing import all_or_nothing
from balsadb.cli.backup.choice import check_consent, choose, show_saved, unsound
from balsadb.cli.backup.directories import all_of, moment_of
from balsadb.cli.backup.text import show_keys, show_missing, show_parts, show_time
from balsadb.errors import DataError, StorageError, UsageError
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.memory_limits import DATABASE_SETTINGS
from balsadb.kv.store.databases import DATABASES
from balsadb.server.config import Identity, format_members, make_identity, read_config_file
from balsadb.storage.backup.bucket import is_in_bucket
from balsadb.storage.backup.file import SUFFIX, BackupInfo, BackupReader, open_backup
from balsadb.storage.backup.listing import Saved, find_saved
from balsadb.storage.backup.moment import is_data_directory
from balsadb.storage.backup.restore import restore as make_node
from balsadb.storage.backup.stopped_nodes import nodes_in
from balsadb.storage.io.files import OsFiles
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


@dataclass(frozen=True)
class Source:
    """What to restore: the arguments and flags of `balsadb restore`."""

    paths: Sequence[str]
    at: str | None = None
    one_shard: bool = False
    without: Sequence[str] = ()
    force: bool = False
    save: str | None = None

    @property
    def is_joined(self) -> bool:
        """True for the whole logs of stopped nodes; False for a backup, or for a moment of one node."""
        if len(self.paths) > 1 or self.force or self.save is not None:
            return True
        nodes = nodes_in(self.paths[0])
        is_service = nodes != [self.paths[0]] and self.at is None and not self.one_shard
        return bool(nodes) and (is_service or bool(self.without))

    def check(self) -> None:
        """Raise UsageError if the flags don't fit the paths."""
        for path in self.paths:
            if self.is_joined and not nodes_in(path):
                raise UsageError(
                    f"several paths, --save and --force need the data of stopped nodes; {path} has none"
                )
            if self.at is not None and not _has_several(path):
                raise UsageError(
                    f"--at chooses among the backups in a directory or bucket, and {path} is none"
                )
            if self.one_shard and not is_data_directory(path):
                raise UsageError(f"--one-shard is for the data directory of a node, and {path} is none")
        if self.is_joined and (self.at is not None or self.one_shard):
            raise UsageError(
                "--at and --one-shard take one directory, and none of --without, --save and --force"
            )

    def check_outside(self, data_dir: str) -> None:
        """Raise UsageError if a restore would write into a directory that it reads, or fill its target."""
        written = [Path(path).resolve() for path in (data_dir, self.save) if path is not None]
        for directory in filter(nodes_in, self.paths):
            if any(path.is_relative_to(Path(directory).resolve()) for path in written):
                raise UsageError(f"{directory} is only read; restore into a directory outside of it")
        if self.save is not None and written[1].is_relative_to(written[0]):
            raise UsageError(f"--save: name a file outside of {data_dir}")


def restore(source: Source, settings: Mapping[str, object], config_file: str | None, seconds: float) -> None:
    """Create a data directory for one node of a new cluster, from a backup or the data of stopped nodes."""
    os.umask(0o077)
    path = source.paths[0]
    with all_or_nothing("Nothing was restored", seconds) as done, ExitStack() as stack:
        source.check()
        moment = None if source.at is None else _moment(source.at)
        of_node = source.is_joined or is_data_directory(path)
        candidates: list[Saved] = []
        if _has_several(path) and not of_node:
            candidates = choose(path, _find_and_show(path, seconds), moment, source.at)
            path = candidates[0].path
        from_file = read_config_file(config_file) if config_file else {}
        given = {name: value for name, value in settings.items() if value is not None}
        identity = make_identity(complete({**from_file, **given}))
        source.check_outside(identity.data_dir)
        if source.is_joined:
            file = stack.enter_context(all_of(source.paths, source.without, source.force, source.save))
            path = source.save or ", ".join(source.paths)
            same = "file" if source.save else "directories, or copies of them,"
        elif of_node:
            file = stack.enter_context(moment_of(path, moment, source.one_shard))
            same = "moment of this directory, or of a copy of it,"
        else:
            file = path
            same = "file"
        text = format_members(identity.cluster)
        try:
            if not of_node:
                with open_backup(file, seconds) as opened:
                    check_consent(file, BackupReader(opened, file).info, source.without, candidates)
            summary = make_node(
                OsFiles(), file, identity.data_dir, identity.id, text, list(identity.cluster), seconds
            )
        except DataError as error:
            # When restoring from a node's data directory, the corrupt file is a temporary backup that was
            # just written, so report a disk fault.
            if of_node:
                raise StorageError(
                    f"{file}: what was written is not what is there; check the disk"
                ) from error
            raise unsound(error, candidates[1:]) if candidates and error.path == path else error from None
        done()
    _show(path, summary.info, identity, same)


def _show(path: str, info: BackupInfo, identity: Identity, same: str) -> None:
    """Print the result. `same` is what the other nodes must be restored from."""
    directory = identity.data_dir
    say(
        f"{directory} is node {identity.id} of a new cluster, with the {show_keys(info)} of {path} "
        f"as of entry {info.last_entry}, which is of {show_time(info.log_time_ms)}."
        f"{info.log_time_ms % 1000:03} UTC. What was written later is not in it."
    )
    if info.shards:
        only = "only " * (sum(len(part.databases) for part in info.shards) < DATABASES)
        say(f"The new cluster has no shards. It has {only}the databases of: {'; '.join(show_parts(info))}.")
        say("If it replaces the old cluster, stop the nodes of all old shards before you start it.")
        _show_own_settings(ClusterSettings(info.settings))
    if info.missing:
        say(f"The data is PARTIAL: it lacks the keys of {show_missing(info)}.")
    if os.stat(f"{directory}/META").st_uid == 0:
        say(f"It belongs to root. For a server of another user: chown -R USER: {shlex.quote(directory)}")
    if others := [str(member) for member in identity.cluster if member != identity.id]:
        say(
            f"Restore the same {same} for node{'s' * (len(others) > 1)} {', '.join(others)}, then start all "
            "of them with the same --peers or --cluster; the first start needs all of them."
        )


def _show_own_settings(settings: ClusterSettings) -> None:
    if names := list(filter(settings.is_chosen, DATABASE_SETTINGS)):
        own = b", ".join(b"%b %b" % (name, settings.shown[name]) for name in names)
        say(f"These settings override maxmemory and maxmemory-policy: {own.decode()}.")
        say("To stop eviction in database N, run: CONFIG SET maxmemory-policy-dbN noeviction")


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
