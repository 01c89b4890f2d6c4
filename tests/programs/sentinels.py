"""A Redis with two replicas and three Sentinels, to kill its master."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import redis

from installed import require
from kit.waiting import wait_until
from real_redis import free_port

SETTINGS = """
port {port}
dir {folder}
sentinel monitor mymaster 127.0.0.1 {master} 2
sentinel down-after-milliseconds mymaster 1000
sentinel failover-timeout mymaster 10000
"""
"""A master counts as dead after a second; Redis' own default is 30."""


class Sentinels:
    """Has of a `LocalCluster` what `kill.py` uses."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._program = folder, require("redis-server")
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        ports = [free_port() for _ in range(6)]
        self._nodes, sentinels = ports[:3], ports[3:]
        self.servers = [f"127.0.0.1:{port}" for port in sentinels]
        self._sentinel = redis.Redis(port=sentinels[0], decode_responses=True)
        for port in self._nodes:
            self._start(port, self._nodes[0])
        for port in sentinels:
            file = folder / f"sentinel-{port}.conf"
            file.write_text(SETTINGS.format(port=port, folder=folder, master=self._nodes[0]))
            self._run(port, str(file), "--sentinel")

    def _run(self, port: int, *words: str) -> None:
        with open(self._folder / f"redis-{port}.log", "ab") as log:
            self._processes[port] = subprocess.Popen([self._program, *words], stdout=log)

    def _start(self, port: int, master: int) -> None:
        folder = self._folder / str(port)
        folder.mkdir(exist_ok=True)
        of_whom = [] if port == master else ["--replicaof", f"127.0.0.1 {master}"]
        self._run(port, "--port", str(port), "--dir", str(folder), "--appendonly", "yes", *of_whom)

    def _master(self) -> int:
        return int(self._sentinel.sentinel_get_master_addr_by_name("mymaster")[1])

    def wait_leader(self) -> int:
        """Return the port of the master."""
        return self._master()

    def restart(self, port: int) -> None:
        """Kill the master, wait until there is another, and start the old one as its replica."""
        self._processes[port].kill()
        self._processes[port].wait()
        wait_until(lambda: self._master() != port, 60)
        self._start(port, self._master())

    def wait_ready(self) -> None:
        """Wait until the master has both replicas, and all Sentinels know them and one another."""

        def is_ready() -> bool:
            try:
                replicas = redis.Redis(port=self._master()).info("replication")
                known = self._sentinel.sentinel_master("mymaster")
            except redis.RedisError, OSError:
                return False
            online = [replicas.get(f"slave{number}", {}).get("state") for number in range(2)]
            return online == ["online"] * 2 and (known["num-slaves"], known["num-other-sentinels"]) == (2, 2)

        wait_until(is_ready, 60)
        time.sleep(1)  # the other Sentinels ask every second

    def close(self) -> None:
        """End all servers."""
        for process in self._processes.values():
            process.kill()
            process.wait()
