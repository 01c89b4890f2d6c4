"""Three nodes and their clients in network namespaces of their own, with links that can lose packets.

Needs root and iproute2.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from balsadb.testing import LocalCluster, LocalNode

NODES = 3
CLONE_NEWNET = 0x40000000


def _run(*words: str) -> str:
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True, timeout=30).stdout


def host(node: int) -> str:
    """Return a node's address."""
    return f"10.78.0.{node}"


def namespace(node: int) -> str:
    """Return the name of a node's namespace; that of the clients and the switch for 0."""
    return f"balsadb-{os.getpid()}-{node}"


@contextlib.contextmanager
def network() -> Iterator[None]:
    """Create the network, and move this thread and its future children into the clients' namespace."""
    with contextlib.ExitStack() as stack:
        for node in range(NODES + 1):
            _run("ip", "netns", "add", namespace(node))
            stack.callback(_run, "ip", "netns", "del", namespace(node))
            _run("ip", "-n", namespace(node), "link", "set", "lo", "up")
        with open(f"/run/netns/{namespace(0)}") as file:
            if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "could not enter the network namespace")
        Path("/proc/sys/net/ipv4/ip_nonlocal_bind").write_text("1")  # the launcher test-binds each address
        _run("ip", "link", "add", "switch", "type", "bridge")
        _run("ip", "addr", "add", f"{host(100)}/24", "dev", "switch")
        _run("ip", "link", "set", "switch", "up")
        for node in range(1, NODES + 1):
            name = namespace(node)
            _run("ip", "link", "add", f"port{node}", "type", "veth", "peer", "name", "eth0", "netns", name)
            _run("ip", "link", "set", f"port{node}", "master", "switch", "up")
            _run("ip", "-n", name, "addr", "add", f"{host(node)}/24", "dev", "eth0")
            _run("ip", "-n", name, "link", "set", "eth0", "up")
        yield


@contextlib.contextmanager
def losing(node: int, inbound: bool) -> Iterator[None]:
    """Drop all packets to a node, or all from it."""
    where, device = (namespace(0), f"port{node}") if inbound else (namespace(node), "eth0")
    _run("tc", "-n", where, "qdisc", "add", "dev", device, "root", "pfifo", "limit", "0")
    try:
        yield
    finally:
        _run("tc", "-n", where, "qdisc", "del", "dev", device, "root")


def connections() -> Counter[int]:
    """Count the clients' connections to each node."""
    peers = [
        line.split()[3].partition(":")[0] for line in _run("ss", "-Htn", "state", "established").splitlines()
    ]
    return Counter({node: peers.count(host(node)) for node in range(1, NODES + 1)})


class NetworkCluster(LocalCluster):
    """A cluster on `network`."""

    def _describe(self, node_id: int, _host: str, client: int, peer: int, http: int) -> LocalNode:
        return super()._describe(node_id, host(node_id), 7001, 8001, 9001)  # each has its own namespace

    def _start(self, node: LocalNode) -> None:
        command = self._command
        self._command = ["ip", "netns", "exec", namespace(node.id), *command]
        try:
            super()._start(node)
        finally:
            self._command = command
