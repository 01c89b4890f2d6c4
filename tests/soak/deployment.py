"""The cluster and the proxy of a soak test."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from balsadb import BlockingClerk
from balsadb.client.tools.ask import ask
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.link_proxy import Links, cluster_behind_proxies
from local_proxy import LocalProxy, local_proxy
from soak.launch import NODE, python_with
from spreads import spread_over

STEADY, LAGGING, MORTAL = 1, 2, 3
"""The nodes. A restart hides leaks in a process, and a snapshot those in RocksDB's directory. So only MORTAL
is ever restarted, and the faults of STEADY are too short for it to need a snapshot."""
PATIENCE_SECONDS = 90
"""Timeout of calls that must succeed. It is generous, because the machine may be busy."""
CACHE_DATABASE = 1
CACHE_BYTES = 2 * 2**20
SPREAD_DATABASE = 6
BACKUPS_KEPT = 2
REMOVED_BATCHES, REMOVED_KEYS = 300, 1_000
SETTINGS = {
    "election-timeout-ms": 1000,
    "heartbeat-ms": 150,
    "snapshot-log-bytes": "4MiB",
    "cache-bytes": "16MiB",
    "maxmemory": f"db{CACHE_DATABASE}={CACHE_BYTES}",
    "maxmemory-policy": f"db{CACHE_DATABASE}=allkeys-lru",
    "backup-every": "2m",
    "backup-keep": BACKUPS_KEPT,
}


@dataclass
class Deployment:
    """Three nodes whose links can be cut, a second shard, and a proxy."""

    cluster: LocalCluster
    shard: LocalCluster
    """Has half the slots of `SPREAD_DATABASE`."""
    links: Links
    proxy: LocalProxy
    scratch: Path
    """Holds the data; it is removed after the run."""
    logs: Path

    @property
    def proxy_address(self) -> str:
        return f"127.0.0.1:{self.proxy.port}"

    @property
    def proxy_url(self) -> str:
        return f"redis://{self.proxy_address}"

    @property
    def failover_url(self) -> str:
        return f"balsadb://{','.join(self.cluster.servers)}"

    def ask(self, node: int, *command: Any, timeout: float = PATIENCE_SECONDS) -> Any:
        """Send one command to one node."""
        return ask(parse_address(self.cluster.nodes[node].client_address), command, timeout)

    def heap_objects(self, pid: int) -> int | None:
        """Return the number of Python objects that a node or the proxy last reported."""
        try:
            return int((self.scratch / "heaps" / str(pid)).read_bytes())
        except FileNotFoundError, ValueError:
            return None


def balsadb(*arguments: object) -> subprocess.CompletedProcess[str]:
    """Run the command line."""
    command = [sys.executable, "-m", "balsadb", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_SECONDS)


def _own_host() -> str:
    """Return a loopback address for this process alone, so that no other test takes a stopped node's port."""
    return str(IPv4Address("127.1.0.0") + os.getpid())


def _fill_removals(cluster: LocalCluster) -> None:
    """Remove so many keys that both shards' traces of removals are full. Their size is replicated state."""
    with BlockingClerk(cluster.servers, db=SPREAD_DATABASE, timeout=PATIENCE_SECONDS) as clerk:
        for batch in range(REMOVED_BATCHES):
            keys = [f"{{{batch}}}{number}" for number in range(REMOVED_KEYS)]
            clerk.execute("MSET", *[word for key in keys for word in (key, "")])
            clerk.execute("DEL", *keys)


@contextlib.contextmanager
def deployed(scratch: Path, logs: Path) -> Iterator[Deployment]:
    """Start the cluster and the proxy. In the end their logs are copied to `logs`."""
    for name in ("heaps", "backups"):
        (scratch / name).mkdir()
    python = python_with("soak.process", scratch / "heaps")
    options = {
        "directory": scratch,
        "host": _own_host(),
        "settings": {**SETTINGS, "backup-dir": os.fspath(scratch / "backups")},
        "command": [*python, "-m", NODE],
    }
    with contextlib.ExitStack() as stack:
        cluster, links = stack.enter_context(cluster_behind_proxies(3, **options))
        for node in cluster.nodes.values():
            stack.callback(shutil.copy, node.log_path, logs)
        _, shard = spread_over(cluster, SPREAD_DATABASE, 2)
        for node in shard.nodes.values():
            stack.callback(shutil.copyfile, node.log_path, logs / f"shard-{node.log_path.name}")
        _fill_removals(cluster)
        proxy = stack.enter_context(local_proxy(cluster.servers, python=python))
        stack.callback(shutil.copyfile, proxy.log, logs / "proxy.log")
        yield Deployment(cluster, shard, links, proxy, scratch, logs)
