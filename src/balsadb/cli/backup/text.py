"""Formats times, key counts and shards for the output of `backup` and `restore`."""

from __future__ import annotations

import time

from balsadb.cli.shard.listing import spell
from balsadb.kv.store.databases import keys_among
from balsadb.storage.backup.file import BackupInfo


def show_time(time_ms: int) -> str:
    """Return a time in UTC, to the second."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(time_ms / 1000))


def show_keys(info: BackupInfo) -> str:
    """Format a backup's number of keys, as in "3 keys"."""
    number = keys_among(info.keys, info.databases)
    return f"{number:,} key{'s' * (number != 1)}"


def show_missing(info: BackupInfo) -> str:
    """Format the shards that a partial backup lacks, as in "queue (2-3), cache (part of 1)"."""
    present = {number for part in info.shards for number in part.databases}
    texts = []
    for shard in info.missing:
        whole = [number for number in shard.databases if number not in present]
        spread = [f"part of {number}" for number in shard.databases if number in present]
        texts.append(f"{shard.name} ({', '.join([spell(whole), *spread] if whole else spread)})")
    return ", ".join(texts)


def show_consent(info: BackupInfo) -> str:
    """Return the flags that a restore of a backup needs, each after a space."""
    return "".join(f" --without {shard.name}" for shard in info.missing)


def show_parts(info: BackupInfo) -> list[str]:
    """Format the shards of a backup, as in "cache (1-3) as of entry 207"."""
    return [f"{part.name} ({spell(part.databases)}) as of entry {part.index}" for part in info.shards]
