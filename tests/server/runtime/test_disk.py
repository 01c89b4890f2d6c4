"""Writes of the log are reported when they are on disk, in their order, and never after a failure."""

from __future__ import annotations

import asyncio
import threading
from types import SimpleNamespace

from balsadb.server.runtime import disk
from balsadb.server.runtime.disk import LogDisk

SECONDS_MAX = 10


class Stopped(BaseException):
    """Stands for the end of the process."""


class Log:
    """A log that notes which thread does what, and whose writes end when they are let go."""

    def __init__(self) -> None:
        self.did: list[int] = []
        self.error: Exception | None = None
        self.threads: set[str] = set()
        self.begun: list[int] = []
        self.may_begin = threading.Event()
        self.may_begin.set()
        self.may_end = threading.Event()
        self.may_end.set()

    def execute(self, write, before_sync):
        self.threads.add(threading.current_thread().name)
        self.may_begin.wait(SECONDS_MAX)
        self.begun.append(write.number)
        before_sync()
        self.may_end.wait(SECONDS_MAX)
        if self.error is not None:
            raise self.error
        self.did.append(write.number)


def run(log, scene):
    """Play a scene with a disk, and stop the disk."""

    async def play():
        done: asyncio.Queue[int] = asyncio.Queue()
        disk = LogDisk(log, asyncio.get_running_loop(), lambda write: done.put_nowait(write.number))
        disk.start()
        await scene(disk, done)
        await disk.stop()

    asyncio.run(asyncio.wait_for(play(), SECONDS_MAX))


def test_a_thread_does_the_writes():
    log = Log()

    async def scene(disk, done):
        for number in range(1, 101):
            disk.submit(SimpleNamespace(number=number))
            assert await done.get() == number

    run(log, scene)
    assert (log.did, log.threads) == ([*range(1, 101)], {"wal-sync"})


def test_a_write_counts_only_when_it_is_on_disk():
    log = Log()
    log.may_end.clear()

    async def scene(disk, done):
        disk.submit(SimpleNamespace(number=1))
        await asyncio.sleep(0.05)
        assert done.empty()
        log.may_end.set()
        assert await done.get() == 1

    run(log, scene)


def test_the_loop_waits_until_a_sync_has_begun_and_not_until_it_ends(monkeypatch):
    monkeypatch.setattr(disk, "BEGIN_SECONDS_MAX", SECONDS_MAX)
    log = Log()

    async def scene(disk_, done):
        disk_.submit(SimpleNamespace(number=1))
        await done.get()  # without a wait for its begin
        log.may_begin.clear()
        log.may_end.clear()
        disk_.submit(SimpleNamespace(number=2))
        threading.Timer(0.05, log.may_begin.set).start()
        disk_.let_begin()
        assert (log.begun, log.did) == ([1, 2], [1])
        log.may_end.set()

    run(log, scene)


def test_a_disk_that_hangs_does_not_stop_the_loop():
    log = Log()
    log.may_begin.clear()

    async def scene(disk, done):
        disk.submit(SimpleNamespace(number=1))
        for _ in range(100_000):
            disk.let_begin()
        assert not log.begun
        log.may_begin.set()

    run(log, scene)


def test_nothing_counts_after_a_write_that_failed(monkeypatch):
    """Rule W4."""
    told = threading.Event()

    def stop(sentence):
        assert sentence == "the write-ahead log can't be written: the disk is full"
        told.set()
        raise Stopped

    monkeypatch.setattr(disk, "stop_process", stop)
    monkeypatch.setattr(threading, "excepthook", lambda args: None)
    log = Log()
    log.error = OSError("the disk is full")

    async def scene(disk_, done):
        disk_.submit(SimpleNamespace(number=1))
        assert await asyncio.to_thread(told.wait, SECONDS_MAX)
        await asyncio.sleep(0.05)
        assert done.empty()

    run(log, scene)


def test_a_stop_waits_for_the_write_that_is_under_way():
    log = Log()
    log.may_end.clear()

    async def scene(disk, done):
        disk.submit(SimpleNamespace(number=1))
        stopping = asyncio.ensure_future(disk.stop())
        await asyncio.sleep(0.05)
        assert not stopping.done()
        log.may_end.set()
        await stopping
        assert log.did == [1]

    run(log, scene)
