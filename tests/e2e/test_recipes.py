"""Locks and jobs whose holders are paused past their leases, while leaders are killed.

What the locks protect takes a write only with the greatest token that it has seen. Each holder reads a number
and writes the next one; were there ever two whose tokens are taken, one number would be lost. Every job is
done, some of them by two.

BALSADB_LOCK_ACQUISITIONS says how many there must be at least, BALSADB_LOCKS and BALSADB_LOCK_TASKS among how
many locks and by how many tasks of each process.
"""

from __future__ import annotations

import os
import signal
import socketserver
import subprocess
import sys
import threading
import time
from collections import Counter
from pathlib import Path
from queue import SimpleQueue

import pytest

from balsadb import BlockingClerk
from kit.waiting import comes_true

pytestmark = pytest.mark.long

ACQUISITIONS = int(os.environ.get("BALSADB_LOCK_ACQUISITIONS", "100"))
LOCKS = int(os.environ.get("BALSADB_LOCKS", "4"))
TASKS = int(os.environ.get("BALSADB_LOCK_TASKS", "2"))
PROCESSES = 3
TTL = 1.0
JOBS = 200
FAULTS = 2
"""Leaders that are killed, at least."""


class Protected(socketserver.ThreadingTCPServer):
    """What the locks protect: a number for each of them."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.lock = threading.Lock()
        self.seen: Counter[str] = Counter()
        """The greatest token for each."""
        self.numbers: Counter[str] = Counter()
        self.done: Counter[str] = Counter()
        """How often each job was."""
        self.holders = 0
        self.written = 0
        self.refused = 0
        self.wants_pause = threading.Event()
        self.paused: SimpleQueue[tuple[int, str, int]] = SimpleQueue()
        """A process that stands still, and the lock that it has with its token."""

    def answer(self, what: str, name: str, token: int, value: int) -> int:
        with self.lock:
            if what == "done":
                self.done[name] += 1
                return 0
            if token < self.seen[name]:
                self.refused += 1
                return -1
            if what == "read":
                if self.wants_pause.is_set():
                    self.wants_pause.clear()
                    os.kill(value, signal.SIGSTOP)  # while it has the lock, and before it writes
                    self.paused.put((value, name, token))
                assert token > self.seen[name], "two holders had the same token"
                self.seen[name] = token
                self.holders += 1
            else:
                self.numbers[name] = value
                self.written += 1
            return self.numbers[name]


class Request(socketserver.StreamRequestHandler):
    """Those of one task."""

    server: Protected

    def handle(self) -> None:
        for line in self.rfile:
            what, name, token, value = line.decode().split()
            self.wfile.write(b"%d\n" % self.server.answer(what, name, int(token), int(value)))


def disturb(cluster, protected: Protected) -> int:
    """Kill leaders and pause holders until there were enough acquisitions; return how many leaders."""
    killed = leader = 0
    while protected.holders < ACQUISITIONS or killed < FAULTS:
        if killed:
            cluster.start(leader)
            cluster.wait_ready(120)
            time.sleep(0 if ACQUISITIONS < 1000 else 20)
        protected.wants_pause.set()
        process, name, token = protected.paused.get(timeout=120)
        leader = cluster.wait_leader(120)
        cluster.kill(leader)
        killed += 1
        comes_true(
            lambda name=name, token=token: protected.seen[name] != token, 60
        )  # until another one has the lock
        os.kill(process, signal.SIGCONT)
    return killed


@pytest.mark.timeout(300 + ACQUISITIONS // 20)
def test_no_two_holders_have_tokens_that_are_taken_and_every_job_is_done(cluster):
    with Protected() as protected, BlockingClerk(cluster.servers, timeout=60) as clerk:
        queue = clerk.queue("jobs", visibility=TTL, attempts=100)
        queue.put(*range(JOBS))
        threading.Thread(target=protected.serve_forever, daemon=True).start()
        port, servers = str(protected.server_address[1]), ",".join(cluster.servers)
        command = [sys.executable, str(Path(__file__).parent / "contender.py"), port]
        command += [str(LOCKS), str(TASKS), str(TTL), servers]
        processes = [
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            for _ in range(PROCESSES)
        ]
        begin = time.monotonic()
        try:
            killed = disturb(cluster, protected)
            told = [process.communicate(timeout=60)[0].strip() for process in processes]
        finally:
            for process in processes:
                process.kill()
                process.communicate()
        protected.shutdown()
        while job := queue.get(timeout=2 * TTL):
            with job:
                protected.done[job.value.decode()] += 1
    print(
        f"\n{protected.holders:,} holders in {time.monotonic() - begin:.0f} s, {killed} leaders killed: "
        f"{protected.written:,} writes taken, {protected.refused:,} requests refused; "
        f"{protected.done.total() - JOBS} of {JOBS} jobs done twice; {'; '.join(told)}"
    )
    assert [process.returncode for process in processes] == [0] * PROCESSES
    assert protected.refused >= killed
    assert set(protected.done) == {str(job) for job in range(JOBS)}
    assert sum(protected.numbers.values()) == protected.written
