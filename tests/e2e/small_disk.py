"""One node on a disk that gets full, again and again: `unshare -rm python small_disk.py DIRECTORY`.

The disk is a tmpfs, which lives in the namespace of this process and ends with it. Prints how the node left.
"""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
import time
from pathlib import Path

from balsadb.testing import LocalCluster
from e2e.load import Connection
from installed import lacks

KIB = 1024
SIZE_KIB = 32 * KIB
"""Holds a log and some of a state."""
ROOM_KIB = (0, 24, 300, 4_000, 60)
"""What is free at each further start: nothing, room for some files of a start, room for some writes."""
SECONDS_MAX = 60.0
REMOUNTS_MAX = 20
"""A remount fails if the node has written more than the new size meanwhile."""


class Disk:
    """A file system whose size can be changed while it is used."""

    def __init__(self, path: Path, kib: int = SIZE_KIB) -> None:
        self.path = path
        path.mkdir()
        self._mount(f"size={kib}k")

    def _mount(self, options: str) -> None:
        subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", self.path], check=True)

    @property
    def free_kib(self) -> int:
        status = os.statvfs(self.path)
        return status.f_bavail * status.f_frsize // KIB

    def leave_room(self, kib: int) -> None:
        """Let so much be free."""
        for attempts_left in reversed(range(REMOUNTS_MAX)):
            status = os.statvfs(self.path)
            used = (status.f_blocks - status.f_bfree) * status.f_frsize // KIB
            try:
                self._mount(f"remount,size={used + kib}k")
                return
            except subprocess.CalledProcessError:
                if not attempts_left:
                    raise


def may_mount() -> bool:
    """Tell whether this user may have a mount of its own."""
    command = ["unshare", "-rm", "mount", "-t", "tmpfs", "tmpfs", "/mnt"]
    return shutil.which("unshare") is not None and not subprocess.run(command, capture_output=True).returncode


def with_mounts(*words: object) -> subprocess.CompletedProcess[str]:
    """Run a script that may mount file systems."""
    if not may_mount():
        lacks("the permission to mount")
    search = os.pathsep.join([str(Path(__file__).parent.parent), *sys.path])
    return subprocess.run(
        ["unshare", "-rm", sys.executable, *map(str, words)],
        env={**os.environ, "PYTHONPATH": search},
        capture_output=True,
        text=True,
    )


def write_until_it_stops(cluster: LocalCluster, disk: Disk, known: dict[bytes, set[bytes | None]]) -> None:
    """Set keys until the node leaves. `known` has what may be there of each key.

    Once the node refuses writes, its reserve is taken away, as by another program.
    """
    node, draw = cluster.nodes[1], random.Random(len(known))
    end = time.monotonic() + SECONDS_MAX
    while node.running:
        assert time.monotonic() < end, "the disk does not get full"
        try:
            connection = Connection(node.client_address)
            while True:
                key, value = b"key-%d" % draw.randrange(2_000), draw.randbytes(20_000)
                known.setdefault(key, {None}).add(value)
                if connection.call(b"SET", key, value) == b"OK":
                    known[key] = {value}
                else:
                    disk.leave_room(0)
                    connection.call(b"DEL", b"absent" + value)
                    connection.call(b"RAFT", b"SNAPSHOT")
        except OSError:
            time.sleep(0.02)


def main(directory: Path) -> None:
    disk = Disk(directory / "disk")
    settings = {1: {"data-dir": str(disk.path / "data"), "snapshot-log-bytes": "4MiB"}}
    cluster = LocalCluster(1, directory=directory / "cluster", node_settings=settings)
    known: dict[bytes, set[bytes | None]] = {}
    with cluster:
        write_until_it_stops(cluster, disk, known)
        print(cluster.nodes[1].log_tail().splitlines()[-1])
        for room in ROOM_KIB:
            disk.leave_room(room)
            cluster.start()
            write_until_it_stops(cluster, disk, known)
            print(cluster.nodes[1].log_tail().splitlines()[-1])
        disk.leave_room(200 * KIB)
        cluster.start()
        cluster.wait_ready()
        connection = Connection(cluster.nodes[1].client_address)
        for key, values in known.items():
            assert connection.call(b"GET", key) in values, key
        connection.close()
        print(f"{len(known)} keys")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
