"""The servers that an outage strikes: three nodes and a proxy, or a real Redis."""

from __future__ import annotations

import shutil
import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path

import redis

import balsadb.redis
from balsadb.testing import LocalCluster, free_ports
from e2e.small_disk import Disk
from kit.waiting import wait_until
from local_proxy import local_proxy

DISK_KIB = 512 * 1024
HANG_SECONDS = 120.0


class Cluster:
    """Three nodes with default settings, and a proxy. They end with `stack`."""

    def __init__(self, stack: ExitStack, directory: Path, own_disks: bool) -> None:
        self.nodes = LocalCluster(3, directory=directory)
        self.disks = []
        for node in self.nodes.nodes.values():
            if own_disks:
                self.disks.append(Disk(node.data_dir, DISK_KIB))
                node.data_dir /= "data"
            stack.callback(shutil.rmtree, node.data_dir, ignore_errors=True)
        stack.enter_context(self.nodes)
        self._proxy = stack.enter_context(local_proxy(self.nodes.servers))
        stack.callback(shutil.copy, self._proxy.log, directory / "proxy.log")

    def url(self, database: int, is_proxied: bool) -> str:
        if is_proxied:
            return f"redis://127.0.0.1:{self._proxy.port}/{database}"
        return f"balsadb://{','.join(self.nodes.servers)}/{database}"

    def client(self, database: int) -> redis.Redis:
        return balsadb.redis.Redis.from_url(self.url(database, False), socket_timeout=HANG_SECONDS)

    def wait_ready(self) -> None:
        self.nodes.wait_ready(HANG_SECONDS)
        wait_for_writes(self)


class RealRedis:
    """A Redis that syncs every write. It ends with `stack`."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self._directory = directory
        [self._port] = free_ports(1)
        self.start()
        stack.callback(self.kill)
        self.wait_ready()

    def start(self) -> None:
        flags = ["--bind", "127.0.0.1", "--port", str(self._port), "--logfile", "redis.log"]
        flags += ["--appendonly", "yes", "--appendfsync", "always"]
        self._process = subprocess.Popen(["redis-server", *flags], cwd=self._directory)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def pause(self) -> None:
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    def url(self, database: int, is_proxied: bool) -> str:
        return f"redis://127.0.0.1:{self._port}/{database}"

    def client(self, database: int) -> redis.Redis:
        return redis.Redis("127.0.0.1", self._port, database)

    def wait_ready(self) -> None:
        wait_for_writes(self)


def wait_for_writes(servers: Cluster | RealRedis, refused: bool = False) -> None:
    """Wait until writes succeed, or until they are refused for lack of room."""

    def is_refused() -> bool:
        try:
            return not client.set("probe", "")
        except redis.OutOfMemoryError:
            return True

    with servers.client(0) as client:
        wait_until(lambda: is_refused() == refused, HANG_SECONDS, "a refusal" if refused else "a write")
