"""Chooses the backup that `balsadb restore` uses when it is given a directory or bucket.

The newest backup is chosen. If it is unusable, or the backups come from several clusters, `restore` stops and
lists files for the user to choose from, because an automatic fallback could lose data.
"""

from __future__ import annotations

import os
import shlex
from collections import Counter
from collections.abc import Collection, Sequence

from balsadb.cli.backup.text import show_consent, show_keys, show_missing, show_time
from balsadb.cli.output import say_columns
from balsadb.errors import BalsaError, DataError, StorageError, UsageError
from balsadb.kv.store.databases import keys_among
from balsadb.storage.backup.file import BackupInfo
from balsadb.storage.backup.listing import Saved
from balsadb.storage.backup.names import Label


def show_saved(found: Sequence[Saved]) -> None:
    """Print a line for each backup."""
    rows = [("made (UTC)", "entry", "keys", "cluster", "file")]
    for one in found:
        name, cluster = os.path.basename(one.path), one.label.cluster if one.label else ""
        if (info := one.info) is None:
            rows.append(
                ("damaged" if isinstance(one.failure, DataError) else "not read", "", "", cluster, name)
            )
        else:
            keys = f"{keys_among(info.keys, info.databases):,}"
            mark = f"  PARTIAL, without {show_missing(info)}" if info.missing else ""
            rows.append((show_time(info.created_ms), str(info.last_entry), keys, cluster, name + mark))
    say_columns(rows)


def choose(directory: str, found: Sequence[Saved], moment: range | None, at: str | None) -> list[Saved]:
    """Return the backups made up to the time `at`, newest first. The first is the one to restore."""
    labelled = _newest_first(found)
    candidates = [one for label, one in labelled if moment is None or label.created_ms < moment.stop]
    for one in found:
        if one.label is None:
            raise _failure(one, candidates, "It may be the newest backup")
    ids = {one.info.cluster_id for one in found if one.info}
    if (clusters := max(len(ids), len({label.cluster for label, _ in labelled}))) > 1:
        raise UsageError(
            f"{directory} has backups of {clusters} clusters, so name the file.{_offer(candidates)}"
        )
    shards = {(part.name, part.cluster_id) for one in found if one.info for part in one.info.shards}
    if recovered := [name for name, count in Counter(name for name, _ in shards).items() if count > 1]:
        raise UsageError(
            f"{directory} has backups from before and after a recovery of the shard {min(recovered)}, so "
            f"name the file.{_offer(candidates)}"
        )
    if not candidates:
        raise UsageError(f"no backup in {directory} is of {at} or before")
    if candidates[0].failure is not None:
        raise _failure(candidates[0], candidates, "It is the newest backup")
    return candidates


def _newest_first(found: Sequence[Saved]) -> list[tuple[Label, Saved]]:
    labelled = [(one.label, one) for one in found if one.label]
    # Sort by log index, since a clock may have been set back between two backups.
    labelled.sort(key=lambda pair: pair[0].created_ms, reverse=True)
    if all(one.info for one in found):
        missing = {shard.name for one in found if one.info for shard in one.info.missing}
        labelled.sort(key=lambda pair: _entries(pair[1], missing), reverse=True)
    labelled.sort(key=lambda pair: pair[0].entry, reverse=True)
    return labelled


def _entries(one: Saved, missing: Collection[str]) -> int:
    """Return the log entries of the shards that no backup lacks, which orders backups while home is idle."""
    return 0 if one.info is None else sum(part.index for part in one.info.shards if part.name not in missing)


def check_consent(path: str, info: BackupInfo, without: Collection[str], others: Sequence[Saved]) -> None:
    """Raise UsageError unless `without` names exactly the shards that a backup lacks."""
    missing = {shard.name for shard in info.missing}
    if missing - set(without):
        complete = _offer([one for one in others if one.info and not one.info.missing][:1])
        raise UsageError(
            f"{path} is a PARTIAL backup, without {show_missing(info)}. To restore it and lose those keys, "
            f"give{show_consent(info)}{'. The newest complete backup is:' * bool(complete)}{complete}"
        )
    if surplus := set(without) - missing:
        raise UsageError(f"--without {min(surplus)}: {path} lacks no such shard, and is restored as a whole")


def unsound(error: DataError, others: Sequence[Saved], role: str = "It is the newest backup") -> DataError:
    """Return the error for a corrupt backup, listing other backups that the user could restore."""
    remedy = f"{error.remedy}. {role}, and no other is taken unless you name it.{_offer(others)}"
    return DataError(error.path, error.offset, error.problem, remedy)


def _failure(one: Saved, others: Sequence[Saved], role: str) -> BalsaError:
    if isinstance(one.failure, DataError):
        return unsound(one.failure, others, role)
    return StorageError(f"{one.failure}. {role}, and no other is taken unless you name it")


def _offer(candidates: Sequence[Saved]) -> str:
    """Return a suggested `balsadb restore` command for the newest backup of each cluster."""
    lines: dict[frozenset[bytes], str] = {}
    for one in candidates:
        if (info := one.info) and one.label:
            facts = f"cluster {one.label.cluster}, {show_keys(info)}, {show_time(info.created_ms)} UTC"
            facts += f", PARTIAL, without {show_missing(info)}" if info.missing else ""
            ids = frozenset([info.cluster_id, *[part.cluster_id for part in info.shards]])
            lines.setdefault(ids, f"\nbalsadb restore {shlex.quote(one.path)} ...   # {facts}")
    return "".join(lines.values())
