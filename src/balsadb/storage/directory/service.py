"""What `serve --shards` keeps in the data directory of home's node.

shards/LOCK    held by the service
shards/PORTS   the `Offsets` of each shard that it has ever run, as JSON
shards/NAME/   the data directory of a shard's node
"""

from __future__ import annotations

import glob
import os
from collections.abc import Mapping
from contextlib import closing

import msgspec

from balsadb.errors import UsageError
from balsadb.storage.directory.datadir import SHARDS, check_name, check_ours
from balsadb.storage.io.files import Files, Lock
from balsadb.util.text_file import reading


class Offsets(msgspec.Struct, frozen=True):
    """How far the ports of a shard's node are above those of home's node."""

    client: int
    """It also applies to the HTTP and Sentinel ports."""
    peer: int


def shard_path(directory: str, name: str) -> str:
    """Return the data directory of a shard's node."""
    return f"{directory}/{SHARDS}/{name}"


def shards_with_data(directory: str) -> list[str]:
    """Return the names of the shards that have a node's data."""
    return sorted(map(os.path.dirname, glob.glob("*/META", root_dir=f"{directory}/{SHARDS}")))


def lock_service(directory: str, files: Files) -> Lock:
    """Create and lock `shards/`. Raises UsageError if another service runs there."""
    check_name(directory)
    check_ours(directory, files)
    files.make_directories(f"{directory}/{SHARDS}")
    return files.lock(f"{directory}/{SHARDS}/LOCK")


def read_offsets(directory: str) -> dict[str, Offsets]:
    """Return the recorded offsets by shard. Raises UsageError."""
    path = f"{directory}/{SHARDS}/PORTS"
    if not os.path.exists(path):
        return {}
    with reading(path, "the file"), open(path, "rb") as file:
        data = file.read()
    try:
        return msgspec.json.decode(data, type=dict[str, Offsets])
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise UsageError(f"{path} is damaged ({error}); delete it, and the ports are found again") from None


def write_offsets(directory: str, offsets: Mapping[str, Offsets], files: Files) -> None:
    """Replace the recorded offsets durably. Raises StorageError."""
    path = f"{directory}/{SHARDS}/PORTS"
    with closing(files.open(f"{path}.tmp", create=True)) as file:
        file.write([msgspec.json.encode(offsets) + b"\n"], 0)
        file.sync()
    files.rename(f"{path}.tmp", path)
    files.sync_directory(f"{directory}/{SHARDS}")
