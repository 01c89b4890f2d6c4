"""An emulated LAN on this machine, with a configurable round-trip time.

Each of three nodes has its own network namespace, as does this process with the load generators, and
`relay.c` forwards packets between them. Needs root and iproute2. The relay takes CPU time from the systems
under test, so compare its results only with each other.
"""

from __future__ import annotations

import ctypes
import os
import subprocess
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from balsadb.testing import LocalNode
from harness import BenchError, require_program, run_output
from loads import compile_c
from restarted import RestartedCluster

NODES = 3
WAKING_US = 60
"""The overhead of a one-way trip in addition to the relay's configured delay."""
CLONE_NEWNET = 0x40000000
COMMAND_SECONDS = 10.0


class Lan:
    """A context manager that creates the network, and moves this process into the clients' namespace."""

    def __init__(self, round_trip_ms: float) -> None:
        if os.geteuid() != 0:
            raise BenchError("a network with a delay needs root")
        self._ip = require_program("ip", "iproute2")
        self._hold_us = max(0, round(round_trip_ms * 1e3 - 2 * WAKING_US)) // 2
        self._names = [f"balsadb-{os.getpid()}-{number}" for number in range(1, NODES + 2)]
        self.hosts = [f"10.77.0.{number}" for number in range(1, NODES + 1)]
        """The nodes' addresses."""
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        try:
            self._make()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stack.close()

    def inside(self, node: int) -> list[str]:
        """Return the prefix that runs a command in a node's namespace."""
        return [self._ip, "netns", "exec", self._names[node - 1]]

    def _make(self) -> None:
        for name in self._names:
            self._run("netns", "add", name)
            self._stack.callback(self._run, "netns", "del", name)
            self._run("-n", name, "link", "set", "lo", "up")
        relay = subprocess.Popen(
            [compile_c("relay.c"), str(self._hold_us), *self._names], stdout=subprocess.PIPE, text=True
        )
        self._stack.callback(relay.communicate)
        self._stack.callback(relay.kill)
        assert relay.stdout is not None
        if relay.stdout.readline() != "ready\n":
            raise BenchError("the relay between the nodes did not start")
        for number, name in enumerate(self._names, 1):
            self._run("-n", name, "addr", "add", f"10.77.0.{number}/24", "dev", "lan0")
            self._run("-n", name, "link", "set", "lan0", "txqueuelen", "10000", "up")
        self._stack.callback(_enter, os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC))
        _enter(os.open(f"/run/netns/{self._names[-1]}", os.O_RDONLY | os.O_CLOEXEC))
        with open("/proc/sys/net/ipv4/ip_nonlocal_bind", "w") as file:
            file.write("1")  # the launcher test-binds each node's address from this namespace

    def _run(self, *words: str) -> None:
        run_output([self._ip, *words], COMMAND_SECONDS)


def _enter(namespace: int) -> None:
    """Move this thread, and the processes that it starts, into another network namespace."""
    failed = ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET)
    os.close(namespace)
    if failed:
        raise BenchError(f"could not change the network namespace: {os.strerror(ctypes.get_errno())}")


class LanCluster(RestartedCluster):
    """A cluster whose nodes are on a `Lan`."""

    def __init__(self, lan: Lan, directory: Path, settings: Mapping[str, object] | None, **more: Any) -> None:
        """See `LocalCluster`."""
        self._lan = lan
        super().__init__(NODES, directory=directory, settings={"insecure": True, **(settings or {})}, **more)

    def _describe(self, node_id: int, host: str, client: int, peer: int, http: int) -> LocalNode:
        return super()._describe(node_id, self._lan.hosts[node_id - 1], client, peer, http)

    def _start(self, node: LocalNode) -> None:
        command = self._command
        self._command = [*self._lan.inside(node.id), *command]
        try:
            super()._start(node)
        finally:
            self._command = command
