"""Runs a node or the proxy with code of the soak test inside it.

python -m WRAPPER DIRECTORY -m MODULE [ARGUMENT ...]
"""

from __future__ import annotations

import asyncio
import os
import runpy
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

NODE = "balsadb.cli.serve"
POLL_SECONDS = 1.0

Companion = Callable[[Any], Coroutine[None, None, None]]
"""Is given the `Node` or the `Proxy` once that has started, and runs on its event loop."""


def python_with(wrapper: str, directory: Path) -> list[str]:
    """Return a command to use in place of `python`. The module `wrapper` keeps its files in `directory`."""
    tests = Path(__file__).resolve().parents[1]
    return ["env", f"PYTHONPATH={tests}", sys.executable, "-P", "-m", wrapper, os.fspath(directory)]


class Launch:
    """A wrapper's command line."""

    def __init__(self) -> None:
        _, directory, _, self._main, *self._arguments = sys.argv
        self.path = f"{directory}/{os.getpid()}"
        """The file of this process."""
        self.is_node = self._main == NODE
        self._tasks: list[asyncio.Task[None]] = []

    def run(self, *companions: Companion) -> None:
        """Run the node or the proxy until it stops, or its parent does."""
        if self.is_node:
            from balsadb.server.node import Node as Server
        else:
            from balsadb.proxy.server import Proxy as Server
        start = Server.__aenter__

        async def start_with_companions(server):
            await start(server)
            for task in self._tasks:  # a node starts again when it becomes part of a new shard
                task.cancel()
            self._tasks = [asyncio.create_task(companion(server)) for companion in companions]
            for task in self._tasks:
                task.add_done_callback(lambda task: task.cancelled() or task.result())  # logs an exception
            return server

        Server.__aenter__ = start_with_companions
        threading.Thread(target=_exit_with_parent, args=(os.getppid(),), daemon=True).start()
        sys.argv = [self._main, *self._arguments]
        runpy.run_module(self._main, run_name="__main__", alter_sys=True)


def _exit_with_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(POLL_SECONDS)
    os._exit(1)
