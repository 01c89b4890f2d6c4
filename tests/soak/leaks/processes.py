"""Three nodes and a proxy, each with a probe inside."""

from __future__ import annotations

import contextlib
import json
import shutil
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple, TextIO

from balsadb.testing import LocalCluster
from kit.waiting import wait_until
from local_proxy import local_proxy
from soak.deployment import PATIENCE_SECONDS
from soak.launch import NODE, python_with

SETTINGS = {
    # A busy machine must not cause an election or a timeout.
    "election-timeout-ms": 5000,
    "heartbeat-ms": 150,
    "request-timeout-ms": 20_000,
    "snapshot-log-bytes": "64MiB",
    "cache-bytes": "16MiB",
}


class Process(NamedTuple):
    name: str
    address: str
    probe: TextIO


def ask_probes(processes: list[Process], method: str) -> list[Any]:
    """Call a method of `Probe` in all processes at once."""
    for process in processes:
        print(method, file=process.probe, flush=True)
    return [json.loads(process.probe.readline()) for process in processes]


@contextlib.contextmanager
def started(wrapper: str, logs: Path) -> Iterator[list[Process]]:
    """Start the processes inside the module `wrapper`. In the end their logs are copied to `logs`."""
    with contextlib.ExitStack() as stack:
        sockets = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-soak-")))
        python = python_with(wrapper, sockets)
        cluster = stack.enter_context(LocalCluster(3, settings=SETTINGS, command=[*python, "-m", NODE]))
        processes = []
        for node in cluster.nodes.values():
            stack.callback(shutil.copy, node.log_path, logs)
            probe = stack.enter_context(_connect(sockets / str(node.pid)))
            processes.append(Process(f"node {node.id}", node.client_address, probe))
        proxy = stack.enter_context(local_proxy(cluster.servers, python=python))
        stack.callback(shutil.copyfile, proxy.log, logs / "proxy.log")
        probe = stack.enter_context(_connect(sockets / str(proxy.process.pid)))
        yield [*processes, Process("proxy", f"127.0.0.1:{proxy.port}", probe)]


def _connect(path: Path) -> TextIO:
    with socket.socket(socket.AF_UNIX) as connection:  # its file keeps it open
        wait_until(lambda: connection.connect_ex(str(path)) == 0, PATIENCE_SECONDS, f"the probe at {path}")
        connection.settimeout(PATIENCE_SECONDS)
        return connection.makefile("rw")
