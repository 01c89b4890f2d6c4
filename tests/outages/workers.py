"""The worker processes of Celery and RQ."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path


class Worker:
    """A Python module that runs in a process group of its own."""

    def __init__(self, words: list[str], log: Path) -> None:
        self._words = words
        self._log = log
        self._start()

    def _start(self) -> None:
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-m", *self._words],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )

    def revive(self) -> str | None:
        """If the worker has exited, return its last output, and restart it to drain its queue."""
        if self._process.poll() is None:
            return None
        output = self._log.read_text(errors="replace").strip().rpartition("\n")[2]
        self.kill()
        self._start()
        return f"{self._log.name}: {output}"

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
