"""`balsadb backup`: takes a backup of a running cluster, or verifies an existing one."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from balsadb.cli.backup.all_or_nothing import all_or_nothing
from balsadb.cli.backup.source import Sources
from balsadb.cli.backup.text import show_keys, show_missing, show_parts, show_time
from balsadb.cli.flaws import flaw_lines, flaws_as_json
from balsadb.cli.output import print_json
from balsadb.client.tools.contact import Contact
from balsadb.errors import DataError, StorageError, UsageError
from balsadb.kv.store.databases import keys_among
from balsadb.kv.store.structure import Flaw
from balsadb.storage.backup.bucket import is_in_bucket
from balsadb.storage.backup.checking import check_backup
from balsadb.storage.backup.file import SUFFIX, State, Summary, verify_backup, write_backup
from balsadb.storage.backup.places import BucketPlace
from balsadb.storage.io.files import OsFiles
from balsadb.storage.io.workspace import workspace
from balsadb.util.printable import say

_EXISTS: Final = "{} exists already; a backup gets a new file"


def backup(
    path: str,
    sources: str | None,
    contact: Contact,
    seconds: float,
    as_json: bool,
    without: Collection[str] = (),
) -> None:
    """Write a new backup file, from the snapshot of the first server of each shard that provides one."""
    with all_or_nothing("No backup was made", seconds) as done:
        target = _NewObject(path, seconds) if is_in_bucket(path) else NewFile(path)
        servers = Sources(sources, contact, seconds, without)
        with workspace(target.beside, "backup") as work, servers.state(work) as state:
            summary = target.put(state, work)
            done()
        target.tidy()
    _show(path, summary, as_json, f" from {', '.join(servers.used)}")


class NewFile:
    """A backup in a directory. It is written under a temporary name and renamed, so it is never cut off."""

    def __init__(self, path: str) -> None:
        self._path, self.beside = path, os.path.dirname(os.path.abspath(path))
        if os.path.lexists(path):
            raise UsageError(_EXISTS.format(path))
        if not os.path.isdir(self.beside):
            raise UsageError(f"{self.beside} is not a directory; make it before the backup")

    def put(self, state: State, work: str) -> Summary:
        """Write the backup in the directory `work`, verify it, and give it its name."""
        made = f"{work}/backup"
        summary = write_backup(made, state, int(time.time() * 1000))
        with suppress(DataError):
            if verify_backup(made) == summary:
                self.name(made)
                return summary
        raise StorageError(f"{self._path}: what was written is not what is there; check the disk")

    def name(self, made: str) -> None:
        """Rename a finished file to this backup, durably."""
        if os.path.lexists(self._path):
            raise StorageError(f"{self._path} was made by someone else meanwhile")
        try:
            OsFiles().rename(made, self._path)
            OsFiles().sync_directory(self.beside)
        except BaseException:
            # The rename may not be durable, so remove the file rather than let it pass for a finished backup.
            if not os.path.lexists(made):
                with suppress(OSError):
                    os.unlink(self._path)
            raise

    def tidy(self) -> None:
        """Do nothing: the function `workspace` has already removed the temporary files of killed backups."""


class _NewObject:
    """A new backup that is written to an S3 bucket."""

    def __init__(self, path: str, seconds: float) -> None:
        url, _, self._name = path.rpartition("/")
        if not (is_in_bucket(url) and self._name.endswith(SUFFIX)):
            raise UsageError(f"{path}: write s3://BUCKET/PREFIX/NAME{SUFFIX}")
        self._place, self.beside = BucketPlace(url, seconds, throttled=False), tempfile.gettempdir()
        if self._name in self._place.names() or self._place.has(self._name):
            raise UsageError(_EXISTS.format(path))

    def put(self, state: State, work: str) -> Summary:
        return self._place.put(self._name, state, int(time.time() * 1000), "")

    def tidy(self) -> None:
        """Remove the unfinished uploads of this object that killed backup commands left in the bucket."""
        try:
            self._place.remove_uploads(lambda name: name == self._name)
        except StorageError as error:
            say(f"The backup is made, but parts of earlier ones may still take room: {error}", error=True)


def verify(path: str, seconds: float, as_json: bool) -> bool:
    """Verify a backup by reading all of it, and print its summary. Return whether no key in it is damaged."""
    with all_or_nothing("The backup was not checked", seconds):
        summary, flaws = check_backup(path, seconds)
    _show(path, summary, as_json, flaws=flaws)
    return all(flaw.key is None for flaw in flaws)


def _show(path: str, summary: Summary, as_json: bool, source: str = "", flaws: Sequence[Flaw] = ()) -> None:
    info, checksum = summary.info, summary.checksum.hex()
    if as_json:
        facts = {
            "file": path,
            "cluster_id": info.cluster_id.hex(),
            "index": info.index,
            "term": info.term,
            "log_time_ms": info.log_time_ms,
            "keys": keys_among(info.keys, info.databases),
            "bytes": summary.length,
            "created_ms": info.created_ms,
            "sha256": checksum,
        }
        shards = [
            {
                "name": one.name,
                "cluster_id": one.cluster_id.hex(),
                "index": one.index,
                "databases": one.databases,
            }
            for one in info.shards
        ]
        missing = [{"name": one.name, "databases": one.databases} for one in info.missing]
        lists = {"shards": shards, "missing": missing, "flaws": flaws_as_json(flaws)}
        print_json(facts | {name: items for name, items in lists.items() if items})
        return
    created = f"{show_time(info.created_ms)} UTC"
    content = " of DAMAGED data" if flaws else ""
    say(f"{path}: a sound{' but PARTIAL' * bool(info.missing)} backup{content}{source}")
    say(f"  state    as of entry {info.last_entry} of term {info.term}, {show_keys(info)}")
    say(f"  cluster  {info.cluster_id.hex() or 'not named yet'}")
    for part in show_parts(info):
        say(f"  shard    {part}")
    if info.missing:
        say(f"  missing  {show_missing(info)}")
    say(f"  file     {summary.length:,} bytes, made {created}")
    say(f"  sha256   {checksum}")
    for line in flaw_lines(flaws):
        say(line)
