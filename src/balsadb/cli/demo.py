"""`balsadb demo`: runs a cluster of real server processes locally, and reports elections and exits.

Nothing is simulated: the user can kill and restart the nodes with the commands that the demo prints.
"""

from __future__ import annotations

import os
import shlex
import signal
import sys
import time
from pathlib import Path
from types import FrameType

from balsadb.cli.shard.demo import count_shards, node_id, split_off
from balsadb.testing import LocalCluster, LocalNode
from balsadb.util.address import format_addresses, parse_address

NODES = 3
BASE_PORT = 7001
POLL_SECONDS = 0.1


class _Stopped(Exception):
    """Raised by the signal handler on SIGINT, SIGTERM or SIGHUP."""


class _Group:
    """The nodes of the cluster, or of one of its further shards."""

    def __init__(self, cluster: LocalCluster, shard: str = "") -> None:
        self.cluster = cluster
        self.shard = shard
        self.ids = {number: node_id(node) if shard else number for number, node in cluster.nodes.items()}
        self.leader: int | None = cluster.wait_leader()
        self._alive = {node.id for node in cluster.running}

    def name(self, number: int) -> str:
        """Return what a node is called in the demo's reports."""
        return f"node {self.ids[number]}" + (f" of the shard {self.shard}" if self.shard else "")

    def look(self) -> None:
        """Print a new leader, and each node that has died."""
        for node in self.cluster.nodes.values():
            if node.id in self._alive and not node.running:
                self._alive.discard(node.id)
                _say(f"{self.name(node.id)} is gone ({node.exit_text}); start it again: {_start_again(node)}")
        # `leader()` also queries nodes that the user restarted, which are not our child processes.
        now = self.cluster.leader()
        if now is not None and now != self.leader:
            _say(f"{self.name(now)} leads")
            self.leader = now
        elif now is None and self.leader not in self._alive:
            self.leader = None


def demo(nodes: int | None, directory: str | None, base_port: int | None, shards: int | None = None) -> None:
    """Run a cluster until Ctrl-C."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, _stop)
    there = len(list(Path(directory).glob("node-*.toml"))) if directory is not None else 0
    # If the directory already holds a cluster, its number of nodes and its ports are the defaults.
    cluster = LocalCluster(
        nodes or there or NODES, directory=directory, base_port=base_port or (None if there else BASE_PORT)
    )
    try:
        count = count_shards(cluster, shards)
        cluster.start()
        cluster.wait_ready()
        split_off(cluster, count)
        groups = [_Group(cluster), *(_Group(shard, name) for name, shard in cluster.shards.items())]
        _introduce(groups, temporary=directory is None)
        while True:
            time.sleep(POLL_SECONDS)
            for group in groups:
                group.look()
    except _Stopped:
        _ignore_signals()
        _say("stopping")
        for one in (*cluster.shards.values(), cluster):
            one.stop()
    finally:
        _ignore_signals()
        cluster.close()


def _introduce(groups: list[_Group], temporary: bool) -> None:
    cluster, leader = groups[0].cluster, groups[0].leader
    assert leader is not None
    print(f"{'node':<6}{'pid':<9}{'clients':<17}{'peers':<17}{'http':<17}log")
    for database, group in enumerate(groups):
        if group.shard:
            print(f"the shard {group.shard}, with database {database}:")
        for node in group.cluster.nodes.values():
            print(
                f"{group.ids[node.id]:<6}{node.pid:<9}{node.client_address:<17}{node.peer_address:<17}"
                f"{node.http_address:<17}{_short(node.log_path)}"
            )
    _, port = parse_address(cluster.servers[0])
    print()
    print(f"  redis-cli -p {port} set greeting hello")
    if len(groups) > 1:
        print(f"  redis-cli -p {parse_address(groups[1].cluster.servers[0])[1]} -n 1 set greeting hello")
    print(f"  {_python()} -c 'from balsadb import BlockingClerk; print({_clerk(cluster)}.get(\"greeting\"))'")
    print(f"  kill -9 {cluster.nodes[leader].pid}    # the leader; any other node takes over")
    print(f"  http://{cluster.nodes[1].http_address}/    # a live picture; every node has one")
    print()
    kept = "temporary, removed at the end" if temporary else "kept"
    print(f"Data in {_short(cluster.directory)} ({kept}). Ctrl-C stops the cluster.")
    _say(f"node {leader} leads")


def _start_again(node: LocalNode) -> str:
    return f"{_python()} -m balsadb serve --config {shlex.quote(_short(node.config_path))}"


def _clerk(cluster: LocalCluster) -> str:
    usual = [f"127.0.0.1:{port}" for port in range(BASE_PORT, BASE_PORT + 3)]
    servers = format_addresses([parse_address(server) for server in cluster.servers])
    return "BlockingClerk()" if cluster.servers == usual else f'BlockingClerk("{servers}")'


def _python() -> str:
    """Return the shell command that starts this Python interpreter."""
    return "python" if os.environ.get("VIRTUAL_ENV") else _short(Path(sys.executable))


def _short(path: Path) -> str:
    """Return a path relative to the working directory, if that form is shorter."""
    shown = os.path.relpath(path)
    return shown if len(shown) < len(str(path)) else str(path)


def _say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')}  {text}", flush=True)


def _stop(number: int, frame: FrameType | None) -> None:
    raise _Stopped


def _ignore_signals() -> None:
    # A second Ctrl-C must not leave processes behind.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
