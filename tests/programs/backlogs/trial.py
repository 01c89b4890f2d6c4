"""A cluster for one program, and the steps that all programs have: fill, run a worker, kill the leader."""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import redis

from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from kit.waiting import comes_true, wait_until
from kit.workers import Worker, noted_runs
from programs.backlogs.connection import PATIENCE_SECONDS, connect

ABANDONED = 1_000
"""Jobs of a dead worker, in the programs whose workers hold only as many as they prefetch."""
WORKED = 100
"""A worker runs at least this many jobs before the leader is killed, and as many afterwards."""
KILL_AFTER_SECONDS = 0.5
_BATCH = 2_000
_ATTEMPTS = 30
_PASSING = re.compile(r"connection|UNKNOWN|TRYAGAIN|CLUSTERDOWN|LOADING|No master|ECONN", re.IGNORECASE)
"""Errors that a failover causes. A step is repeated after one, as an operator would do."""


def expect(what: str, found: object, wanted: object) -> None:
    """Fail unless a count is as expected."""
    if found != wanted:
        raise AssertionError(f"{what}: {found!r} instead of {wanted!r}")


class Trial:
    """Three nodes and a backlog of `jobs` jobs."""

    def __init__(self, directory: Path, python: str, jobs: int) -> None:
        self.jobs = jobs
        self._directory = directory
        command = [os.path.abspath(python), "-I", "-m", "balsadb.cli.serve"]
        self._cluster = LocalCluster(directory=directory / "nodes", command=command)
        self._kills = self._peak_mib = 0
        self._ran = directory / "ran"

    def __enter__(self) -> Trial:
        self._cluster.__enter__()
        os.environ.update(SENTINELS=",".join(self._cluster.servers), RAN=str(self._ran))
        self.redis = connect()
        wait_until(lambda: self.redis.config_get("script-max-steps"), 20)  # appears at feature level 4
        self._first_term = self._term()
        return self

    def __exit__(self, *_: object) -> None:
        self._cluster.close()

    def fill(self, what: str, count: int, commands: Callable[[range], Iterable[Iterable[Any]]]) -> None:
        """Send the commands that create jobs 0 to `count`, pipelined for a range of them at a time."""
        with self._timed(f"fill: {count:,} {what}"):
            for start in range(0, count, _BATCH):
                pipeline = self.redis.pipeline(transaction=False)
                for command in commands(range(start, min(start + _BATCH, count))):
                    pipeline.execute_command(*command)
                pipeline.execute()

    def step(self, what: str, action: Callable[[], object]) -> None:
        """Run an action, and kill the leader meanwhile, or right after it if it is quick."""
        with self._timed(what) as notes, ThreadPoolExecutor(1) as pool:
            running = pool.submit(_repeat, action)
            with contextlib.suppress(TimeoutError):
                running.result(KILL_AFTER_SECONDS)
            notes.append("leader killed " + ("afterwards" if running.done() else "meanwhile"))
            self._kill_leader()
            notes.append(f"attempts: {running.result()}")
        self._cluster.wait_ready(PATIENCE_SECONDS)

    def work(self, what: str, command: list[str], is_done: Callable[[], object] = lambda: True) -> int:
        """Run a worker until `is_done` and across a kill of the leader; return how many jobs have run."""
        with self._timed(what) as notes, Worker(command, self._directory / "worker.log") as worker:
            _supervise(worker, lambda: len(self._jobs_run()) >= WORKED and is_done())
            self._kill_leader()
            goal = len(self._jobs_run()) + WORKED
            _supervise(worker, lambda: len(self._jobs_run()) >= goal)
            notes.append(f"leader killed meanwhile, worker starts: {worker.restarts + 1}")
            worker.terminate()  # a warm shutdown returns prefetched jobs to the queue
            worker.wait(60)
        self._cluster.wait_ready(PATIENCE_SECONDS)
        return len(self._jobs_run())

    def account(self, total: int, ran: int, left: int) -> None:
        """Check that every job has run or is left, except one that was in flight when the leader died."""
        print(f"  {total:,} jobs: {ran:,} ran, {left:,} are left", flush=True)
        if abs(total - ran - left) > 1:
            raise AssertionError(f"{total - ran - left} jobs are missing")

    def compare_nodes(self) -> None:
        """Check that all nodes have the same state, and print how the cluster fared."""
        index, digest = self.redis.execute_command("RAFT", "DIGEST")
        for address in self._cluster.servers:
            with redis.Redis(*parse_address(address), socket_timeout=PATIENCE_SECONDS) as node:
                expect(f"the digest of {address}", node.execute_command("RAFT", "DIGEST", index)[1], digest)
        self._note_memory()
        terms = self._term() - self._first_term
        print(
            f"  equal digests; {self._kills} kills, {terms} new terms; peak of a node: {self._peak_mib} MiB"
        )

    def _jobs_run(self) -> set[str]:
        return set(noted_runs(self._ran))

    def _term(self) -> int:
        return self.redis.info("raft")["raft_term"]

    def _kill_leader(self) -> None:
        leader = self._cluster.wait_leader(PATIENCE_SECONDS)
        self._note_memory()
        self._cluster.kill(leader)
        self._kills += 1
        self._cluster.wait_leader(PATIENCE_SECONDS, other_than=leader)
        self._cluster.start(leader)

    def _note_memory(self) -> None:
        for node in self._cluster.running:
            with contextlib.suppress(OSError):  # only Linux has this file
                peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text())
                self._peak_mib = max(self._peak_mib, int(peak[1]) // 1024)

    @contextlib.contextmanager
    def _timed(self, what: str) -> Iterator[list[str]]:
        began, notes = time.monotonic(), []
        yield notes
        print(f"  {time.monotonic() - began:6.1f} s  {'; '.join([what, *notes])}", flush=True)
        self.redis.connection_pool.disconnect()  # its node may have been killed


def _repeat(action: Callable[[], object]) -> int:
    """Run an action until no failover disturbs it, and return the number of attempts."""
    for attempt in range(1, _ATTEMPTS):
        try:
            action()
            return attempt
        except Exception as error:
            if not _PASSING.search(repr(error)):
                raise
            time.sleep(1)
    action()
    return _ATTEMPTS


def _supervise(worker: Worker, condition: Callable[[], object]) -> None:
    """Wait for a condition, and restart the worker when it exits, as systemd does."""

    def is_over() -> bool:
        if condition():
            return True
        assert worker.restarts < 5, f"the worker keeps exiting:\n{worker.log.read_text()[-3_000:]}"
        worker.revive()
        return False

    has_worked = comes_true(is_over, PATIENCE_SECONDS, every=0.2)
    assert has_worked, f"the worker does not work:\n{worker.log.read_text()[-3_000:]}"
