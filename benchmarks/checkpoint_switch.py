"""Servers whose checkpoints can be switched off, to measure the same writes with and without them.

`COMMAND` starts such a server. SIGUSR1 suspends checkpoints: changes stay in memory, and the log is not
compacted. SIGUSR2 resumes them, and the first checkpoint then writes everything that has accumulated.
"""

from __future__ import annotations

import asyncio
import os
import re
import signal
import sys
import urllib.request
from typing import Self
from unittest.mock import patch

from msgspec import structs

from balsadb.replica.limits import ReplicaOptions
from balsadb.server import process
from balsadb.server.node import Node
from balsadb.testing import LocalCluster, LocalNode

COMMAND = (sys.executable, "-P", __file__, "serve")
ANSWER_SECONDS = 10.0


class SwitchedNode(Node):
    """A node that suspends checkpoints on SIGUSR1 and resumes them on SIGUSR2."""

    async def __aenter__(self) -> Self:
        """Start the node and install the signal handlers."""
        await super().__aenter__()
        usual = self.replica.options
        never = sys.maxsize
        put_off = structs.replace(
            usual, checkpoint_keys_max=never, checkpoint_bytes_max=never, release_bytes=never
        )
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGUSR1, self._take, put_off)
        loop.add_signal_handler(signal.SIGUSR2, self._take, usual)
        return self

    def _take(self, options: ReplicaOptions) -> None:
        self.replica._checkpoints._options = options


def switch_checkpoints(cluster: LocalCluster, on: bool) -> None:
    """Tell all nodes whether to make checkpoints."""
    for node in cluster.running:
        assert node.pid is not None
        os.kill(node.pid, signal.SIGUSR2 if on else signal.SIGUSR1)


def checkpoints_written(cluster: LocalCluster) -> list[int]:
    """Return how many checkpoints each node has written since its start."""
    return [_metric(node, "cuts_total") for node in cluster.running]


def _metric(node: LocalNode, name: str) -> int:
    with urllib.request.urlopen(f"http://{node.http_address}/metrics", timeout=ANSWER_SECONDS) as response:
        found = re.search(rf"^balsadb_{name} (\S+)$", response.read().decode(), re.MULTILINE)
    assert found is not None, name
    return int(float(found[1]))


def main() -> None:
    """Run the `balsadb` command line with SwitchedNode as its node class."""
    from balsadb.cli.main import main as balsadb

    with patch.object(process, "Node", SwitchedNode):
        balsadb()


if __name__ == "__main__":
    main()
