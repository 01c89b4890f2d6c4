"""The workers of a task queue such as Celery, and the record of the tasks that they have run."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Self

from kit.waiting import comes_true

TESTS = Path(__file__).resolve().parents[1]
ENDS_WITH_STDIN = 'exec 3<&0; (read -r _ <&3; kill -KILL 0) & exec "$@"'
"""Runs a command, and kills its process group when the parent is gone."""


class Worker:
    """A command in a process group of its own. It can import from `tests/`, and writes to `log`."""

    def __init__(
        self,
        command: Sequence[str],
        log: Path | None = None,
        variables: Mapping[str, str] | None = None,
        cwd: Path | None = None,
    ) -> None:
        self.log = log
        self.restarts = 0
        self._command = ["/bin/sh", "-c", ENDS_WITH_STDIN, "sh", *command]
        self._cwd = cwd
        self._environment = {**os.environ, **(variables or {})}
        paths = filter(None, [self._environment.get("PYTHONPATH"), str(TESTS)])
        self._environment["PYTHONPATH"] = os.pathsep.join(paths)
        self._start()

    def _start(self) -> None:
        with self.log.open("ab") if self.log else contextlib.nullcontext() as log:
            self._process = subprocess.Popen(
                self._command,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                cwd=self._cwd,
                env=self._environment,
                process_group=0,
            )
        self.pid = self._process.pid

    @property
    def status(self) -> int | None:
        """The exit status, or None while it runs."""
        return self._process.poll()

    def terminate(self) -> None:
        """Ask for a warm shutdown."""
        if self.status is None:
            os.kill(self.pid, signal.SIGTERM)

    def wait(self, seconds: float) -> int | None:
        """Wait for the exit, and return the status."""
        comes_true(lambda: self.status is not None, seconds)
        return self.status

    def kill(self) -> None:
        """Kill the worker and its children."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        self._reap()

    def _reap(self) -> None:
        self._process.communicate()

    def revive(self) -> str | None:
        """If the worker has exited, restart it as a supervisor would, and return its last line of output."""
        if self.status is None:
            return None
        output = self.log.read_text(errors="replace") if self.log else ""
        self.kill()
        self._start()
        self.restarts += 1
        return output.strip().rpartition("\n")[2]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class ForkedWorker(Worker):
    """A function in a forked process, which starts quickly because Celery is imported already."""

    def __init__(self, work: Callable[[], object], log: Path, *, from_server: bool = False) -> None:
        """`from_server` uses multiprocessing's fork server, so that the worker inherits no connection."""
        self.log = log
        self.restarts = 0
        self._work = work
        self._from_server = from_server
        self._start()

    def _start(self) -> None:
        context = multiprocessing.get_context
        forks = context("forkserver") if self._from_server else context("fork")
        self._child = forks.Process(target=_run_forked, args=(self._work, self.log))
        self._child.start()
        assert self._child.pid is not None
        self.pid = self._child.pid

    @property
    def status(self) -> int | None:
        return self._child.exitcode

    def _reap(self) -> None:
        self._child.kill()  # it may not have its group yet
        self._child.join()


def _run_forked(work: Callable[[], object], log: Path) -> None:
    os.setpgid(0, 0)
    with log.open("ab") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    work()


def note_run(path: str | Path, *words: object) -> None:
    """Append a line to a file, which no fault of the database can touch."""
    with open(path, "ab", buffering=0) as file:
        file.write(f"{' '.join(map(str, words))}\n".encode())


def noted_runs(path: str | Path) -> list[str]:
    """Return the complete lines of that file."""
    return Path(path).read_text().split("\n")[:-1] if os.path.exists(path) else []
