"""The worker processes of Celery and RQ."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

ENDS_WITH_STDIN = 'exec 3<&0; (read -r _ <&3; kill -KILL 0) & exec "$@"'
"""Runs a command, and kills its process group when the parent is gone."""


class Worker:
    """A Python module that runs in a process group of its own."""

    def __init__(self, words: list[str], log: Path) -> None:
        self._words = words
        self._log = log
        self._start()

    def _start(self) -> None:
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                ["sh", "-c", ENDS_WITH_STDIN, "sh", sys.executable, "-m", *self._words],
                stdin=subprocess.PIPE,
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
        self._process.communicate()
