"""Three nodes on small disks: `unshare -rm python small_disks.py SCENARIO DIRECTORY [MIB]`.

Each disk is a tmpfs, which lives in the namespace of this process and ends with it.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import redis

from balsadb import BlockingClerk, CommandError
from balsadb.testing import LocalCluster
from e2e.small_disk import KIB, Disk
from kit.waiting import wait_until

MIB = KIB * KIB
VALUE = os.urandom(50_000)
SECONDS_MAX = 120.0


class Scene:
    """A cluster with the default settings, its disks, and a client of each node."""

    def __init__(self, cluster: LocalCluster, disks: list[Disk], directory: Path, mib: int) -> None:
        self.cluster, self.disks, self.directory, self.mib = cluster, disks, directory, mib
        # A node holds back large writes for longer than the 5 s that redis-py 8 waits by default.
        self.clients = [
            redis.Redis.from_url(f"redis://{server}", socket_timeout=SECONDS_MAX)
            for server in cluster.servers
        ]
        self.numbers = itertools.count()

    def fill(self) -> None:
        """Write through all nodes at once, until each has refused."""

        def write(client: redis.Redis) -> None:
            while True:
                pipeline = client.pipeline(transaction=False)
                for _ in range(10):
                    pipeline.set(b"key:%d" % next(self.numbers), VALUE)
                try:
                    pipeline.execute()
                except redis.OutOfMemoryError:
                    return

        with ThreadPoolExecutor(6) as pool:
            list(pool.map(write, 2 * self.clients))

    def accepts(self) -> bool:
        try:
            return bool(self.clients[0].set("probe", "x"))
        except redis.ResponseError:  # full, or still working off the writes in flight
            return False

    def deletes(self, keys: list[bytes]) -> bool:
        """Delete keys, and tell whether the reply came in time. On a busy machine it may not."""
        [reply] = self.clients[0].pipeline(False).delete(*keys).execute(False)
        assert isinstance(reply, int) or str(reply).startswith("UNKNOWN"), reply
        return isinstance(reply, int)

    def wait(self, condition: Callable[[], object], what: str) -> None:
        wait_until(condition, SECONDS_MAX, what)

    def status(self, number: int) -> dict[bytes, object]:
        words = self.clients[number].execute_command("RAFT", "STATUS")
        return words if isinstance(words, dict) else dict(zip(words[::2], words[1::2], strict=True))

    def run(self, *words: object) -> subprocess.CompletedProcess[str]:
        line = [
            sys.executable,
            "-m",
            "balsadb",
            *map(str, words),
            "--servers",
            ",".join(self.cluster.servers),
        ]
        return subprocess.run(line, capture_output=True, text=True)

    def rests(self) -> bool:
        """Tell whether all nodes write nothing for two seconds."""
        before = [disk.free_kib for disk in self.disks]
        time.sleep(2)
        return before == [disk.free_kib for disk in self.disks]

    def check_running(self) -> None:
        for node in self.cluster.nodes.values():
            assert node.running, node.log_tail()

    def wait_emptied(self) -> None:
        self.wait(self.accepts, "writes go on")
        self.wait(lambda: all(self.status(n)[b"disk_state"] != b"full" for n in range(3)), "all have room")


def flush(scene: Scene) -> None:
    """All that needs no room works on full disks, and FLUSHDB ends the refusals."""
    first, second, _ = scene.clients
    first.set("kept", "value")
    first.rpush("list", "a", "b")
    scene.fill()
    assert first.dbsize() * len(VALUE) > scene.mib * MIB // 5
    assert second.get("kept") == b"value"
    assert second.lpop("list") == b"a"
    assert second.pexpire("list", 1)
    scene.wait(lambda: not first.exists("list"), "a key expires")
    assert second.delete("kept") == 1
    assert scene.run("backup", scene.directory / "full.balsa").returncode == 0
    scene.fill()
    assert "the cluster refuses commands that add data" in scene.run("doctor").stdout
    assert first.flushdb()
    scene.wait_emptied()
    for node in scene.cluster.nodes.values():
        log = Path(node.log_path).read_text()
        assert log.index("event=disk state=low") < log.index("event=writes-refused")


def delete(scene: Scene) -> None:
    """Deleting scattered keys makes room, again and again, also after a restart."""
    client = scene.clients[0]
    for restarts in (False, True):
        scene.fill()
        if restarts:
            scene.cluster.kill()
            scene.cluster.start()
            scene.cluster.wait_ready()
        scene.wait(partial(scene.deletes, client.keys("key:*")[::2]), "DEL runs")
        scene.wait_emptied()


def flood(scene: Scene) -> None:
    """Refused writes that pass through the log, and writes larger than the disks, take no lasting room."""
    scene.fill()
    refused = itertools.count()

    def write(server: str) -> None:
        with BlockingClerk([server]) as clerk:
            while next(refused) * 4 * len(VALUE) < 3 * scene.mib * MIB:
                with contextlib.suppress(CommandError):
                    clerk.put(b"key:%d" % next(scene.numbers), 4 * VALUE)

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(write, 2 * scene.cluster.servers))
    scene.clients[0].flushall()
    scene.wait_emptied()
    with pytest.raises(redis.OutOfMemoryError, match="no room for a request of this size"):
        scene.clients[1].set("large", bytes(scene.mib * MIB // 2))


def large(scene: Scene) -> None:
    """Of many large writes at once, each fits alone, but together they exceed the disks."""
    value = os.urandom(scene.mib * MIB * 3 // 16)

    def write(number: int) -> None:
        with contextlib.suppress(redis.ResponseError):
            scene.clients[number % 3].set(b"key:%d" % number, value)

    with ThreadPoolExecutor(18) as pool:
        list(pool.map(write, range(18)))
    scene.wait(lambda: scene.clients[0].pipeline(False).flushdb().execute(False) == [True], "FLUSHDB runs")
    scene.wait_emptied()


def overwrite(scene: Scene) -> None:
    """Overwritten values are compacted away in time, so data that fits is never refused."""
    keys = scene.mib * MIB // 8 // len(VALUE)
    for number in range(12 * keys):
        scene.clients[number % 3].set(b"key:%d" % (number % keys), VALUE)


def warning(scene: Scene) -> None:
    """The warning comes before any refusal, and ends after a deletion."""
    client = scene.clients[0]
    while scene.status(0)[b"disk_state"] == b"ok":
        client.set(b"key:%d" % next(scene.numbers), VALUE)
    for _ in range(scene.mib * MIB // 20 // len(VALUE)):
        client.set(b"key:%d" % next(scene.numbers), VALUE)
    assert "disk is filling up" in scene.run("doctor").stdout
    client.flushdb()
    scene.wait(lambda: all(scene.status(n)[b"disk_state"] == b"ok" for n in range(3)), "the warning ends")


def burst(scene: Scene) -> None:
    """Far more is in flight than the margin holds."""

    def write(client: redis.Redis) -> None:
        while not scene.status(0)[b"writes_refused"]:
            pipeline = client.pipeline(transaction=False)
            for _ in range(10):
                pipeline.set(b"key:%d" % next(scene.numbers), VALUE)
            pipeline.execute(raise_on_error=False)

    with ThreadPoolExecutor(90) as pool:
        list(pool.map(write, 30 * scene.clients))
    scene.wait(lambda: scene.clients[0].pipeline(False).flushdb().execute(False) == [True], "FLUSHDB runs")
    scene.wait_emptied()


def minority(scene: Scene) -> None:
    """One full disk stops no writes until the cluster depends on it."""
    scene.disks[0].leave_room(4 * KIB)
    scene.wait(lambda: scene.status(0)[b"disk_state"] == b"full", "the first disk is full")
    end = time.monotonic() + 1
    while time.monotonic() < end:
        assert scene.accepts()
        time.sleep(0.05)
    scene.cluster.kill(3)
    scene.wait(lambda: scene.status(0)[b"writes_refused"], "writes are refused")
    assert not scene.accepts()
    scene.cluster.start(3)
    scene.wait(scene.accepts, "writes go on")


def crowded(scene: Scene) -> None:
    """Another program takes the reserve, so that no compaction of the data fits. FLUSHDB helps even then."""
    scene.fill()
    scene.wait(scene.rests, "no compaction runs")
    for disk in scene.disks:
        disk.leave_room(10 * KIB)
    scene.wait(lambda: not scene.accepts(), "writes are refused")
    time.sleep(0.5)  # each node has measured its disk again
    scene.clients[0].delete("key:1")
    scene.clients[0].flushdb()
    scene.wait_emptied()


SCENARIOS = {
    one.__name__: one for one in (flush, delete, flood, large, overwrite, warning, burst, minority, crowded)
}


def main(name: str, directory: Path, mib: int) -> None:
    disks = [Disk(directory / f"disk-{node}", mib * KIB) for node in (1, 2, 3)]
    settings = {node: {"data-dir": str(disk.path / "data")} for node, disk in enumerate(disks, 1)}
    least, done = [mib * KIB], threading.Event()

    def watch() -> None:
        while not done.wait(0.01):
            least[0] = min(least[0], *(disk.free_kib for disk in disks))

    threading.Thread(target=watch, daemon=True).start()
    with LocalCluster(3, directory=directory / "cluster", node_settings=settings) as cluster:
        cluster.wait_ready()
        scene = Scene(cluster, disks, directory, mib)
        try:
            SCENARIOS[name](scene)
        finally:
            done.set()
            print(f"at least {least[0]} KiB were free")
            scene.check_running()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]) if len(sys.argv) > 3 else 64)
