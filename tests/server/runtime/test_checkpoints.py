"""Checkpoints on their way to a real RocksDB, beside a running event loop (rule C1)."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from balsadb.errors import StorageError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.store import checkpoint as checkpoint_module
from balsadb.kv.store import lazy_free, read_cache
from balsadb.server.runtime import checkpoints as checkpoints_module
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.storage.state.rocksdb import StateStore
from kit.waiting import until
from kv.some_log import MEMBERS, SomeLog

LOG = SomeLog(60)


class Stopped(BaseException):
    """The process was told to stop; the loop's exception handler sees it."""


@pytest.fixture(autouse=True)
def small_slices(monkeypatch):
    """Many slices for few keys; and a stop that a test can see."""
    monkeypatch.setattr(checkpoint_module, "SLICE_KEYS", 2)

    def stop(sentence):
        raise Stopped(sentence)

    monkeypatch.setattr(checkpoints_module, "stop_process", stop)


class FakeWal:
    def __init__(self) -> None:
        self.collect_due = False
        self.collected = 0
        self.failing = False

    def first_within(self, bytes_max):
        return bytes_max

    def collect(self):
        self.collected += 1
        self.collect_due = False
        if self.failing:
            raise StorageError("no")


class Writing:
    """A checkpoint writer with a machine that makes checkpoints for it."""

    def __init__(self, path) -> None:
        self.path = str(path)
        self.store = StateStore(self.path)
        self.machine = StateMachine(MEMBERS, self.store, None, 500)
        self.told: list[tuple[int, int]] = []
        self.wakes = 0
        self.wal = FakeWal()
        replica = SimpleNamespace(
            store=self.machine.store,
            checkpoint_written=self._told,
            checkpoint_near=False,
            waits_for_checkpoints=False,
            is_busy=False,
        )
        loop = asyncio.get_running_loop()
        self.faults: list[BaseException] = []
        loop.set_exception_handler(lambda _, context: self.faults.append(context["exception"]))
        self.writer = CheckpointWriter(replica, self.wal, self.store, 77, loop, self._wake)

    def _told(self, checkpoint, tail_first):
        self.machine.store.written(checkpoint)
        self.told.append((checkpoint.index, tail_first))

    def _wake(self):
        self.wakes += 1

    def checkpoint(self, index: int):
        return LOG.apply(self.machine, index).freeze()

    async def until(self, count: int) -> None:
        """Wait for so many checkpoints to be written."""
        await until(lambda: len(self.told) >= count or self.faults, 20)

    async def close(self) -> None:
        await self.writer.stop()
        self.store.close()


def writing(tmp_path, act) -> None:
    async def run() -> None:
        made = Writing(tmp_path / "state")
        try:
            await act(made)
        finally:
            await made.close()

    asyncio.run(run())


def test_checkpoints_are_written_one_after_another_in_order(tmp_path):
    async def act(made):
        made.writer.add([made.checkpoint(10), made.checkpoint(25)])
        made.writer.add([made.checkpoint(40)])
        await made.until(3)
        assert made.told == [(10, 77), (25, 77), (40, 77)]
        assert (made.writer.written, made.wakes) == (3, 3)
        again = StateMachine((), made.store, made.store.metadata)
        assert again.digest() == LOG.digest(40)

    writing(tmp_path, act)


def test_the_machine_goes_on_while_a_checkpoint_is_written(tmp_path):
    async def act(made):
        made.writer.add([made.checkpoint(20)])
        for index in range(21, 40):
            LOG.apply(made.machine, index)
            await asyncio.sleep(0)
        await made.until(1)
        assert StateMachine((), made.store, made.store.metadata).digest() == LOG.digest(20)
        assert made.machine.digest() == LOG.digest(39)

    writing(tmp_path, act)


def test_the_loop_goes_round_between_two_slices(tmp_path):
    """No client waits for the sorting of thousands of keys."""

    async def act(made):
        rounds = 0
        made.writer.add([made.checkpoint(50)])
        while not made.told:
            await asyncio.sleep(0)
            rounds += 1
        assert rounds >= len(made.machine) // 2

    writing(tmp_path, act)


@pytest.mark.parametrize("hurry", ["nothing waits", "another checkpoint waits", "entries wait"])
def test_a_checkpoint_takes_its_time_unless_other_work_waits_for_it(tmp_path, monkeypatch, hurry):
    """All nodes make theirs at the same entry, so clients would notice."""
    monkeypatch.setattr(checkpoints_module, "PATIENCE_SECONDS", 1e9)

    async def act(made):
        made.writer._replica.waits_for_checkpoints = hurry == "entries wait"
        made.writer.add(
            [made.checkpoint(index) for index in ((10, 20) if hurry == "another checkpoint waits" else (10,))]
        )
        if hurry == "nothing waits":
            for _ in range(1_000):
                await asyncio.sleep(0)
            assert made.writer._write is None
        else:
            await made.until(1)

    writing(tmp_path, act)


def test_a_slice_is_done_when_others_are_waited_for_but_not_at_every_such_moment(tmp_path, monkeypatch):
    """At any other moment it would delay what has just arrived."""
    monkeypatch.setattr(checkpoints_module, "PATIENCE_SECONDS", 1e9)

    async def act(made):
        monkeypatch.setattr(checkpoints_module, "REST_SECONDS", 1e9)
        made.writer.add([made.checkpoint(10)])
        made.writer.pause()
        assert made.writer._write is None
        made.writer._next_from = 0.0  # the rest is over
        monkeypatch.setattr(checkpoints_module, "REST_SECONDS", 0.0)
        while not made.told:
            made.writer.pause()
            await asyncio.sleep(0)

    writing(tmp_path, act)


def test_a_checkpoint_waits_while_rocksdb_is_behind_and_a_stop_does_not(tmp_path, monkeypatch):
    """Rule C1: the queue pushes back."""
    monkeypatch.setattr(checkpoints_module, "STALL_SECONDS", 0)

    async def act(made):
        monkeypatch.setattr(StateStore, "is_behind", True)
        made.writer.add([made.checkpoint(10)])
        while made.writer._write is None:  # noqa: ASYNC110
            await asyncio.sleep(0)
        for _ in range(500):
            await asyncio.sleep(0)
        assert made.told == []
        monkeypatch.setattr(StateStore, "is_behind", False)
        await made.until(1)

    writing(tmp_path, act)


def test_a_checkpoint_is_told_of_only_when_it_is_written(tmp_path):
    """Rule C1: the log before it goes then."""

    async def act(made):
        order = []
        write, told = made.store.write, made.writer._replica.checkpoint_written
        made.store.write = lambda batch: (write(batch), order.append("written"))[0]
        made.writer._replica.checkpoint_written = lambda checkpoint, first: (
            order.append("told"),
            told(checkpoint, first),
        )
        made.writer.add([made.checkpoint(10)])
        await made.until(1)
        assert order == ["written", "told"]

    writing(tmp_path, act)


def test_a_failure_stops_the_process_and_nothing_is_told(tmp_path):
    """Rule W4."""

    async def act(made):
        def fail(*_):
            raise StorageError("the disk is gone")

        made.store.write = fail
        made.writer.add([made.checkpoint(10)])
        await made.until(1)
        assert made.told == []
        assert [repr(fault) for fault in made.faults] == [repr(Stopped("the disk is gone"))]

    writing(tmp_path, act)


def test_stopping_finishes_the_write_under_way_and_begins_no_other(tmp_path):
    async def act(made):
        begun, usual = [], made.store.write

        def write(file):
            begun.append(file)
            return usual(file)

        made.store.write = write
        made.writer.add([made.checkpoint(10), made.checkpoint(20)])
        while not begun:  # noqa: ASYNC110
            await asyncio.sleep(0)
        await made.writer.stop()
        assert made.store.metadata.index == 10
        for _ in range(50):
            await asyncio.sleep(0)
        assert (made.store.metadata.index, made.told) == (10, [])

    writing(tmp_path, act)


@pytest.mark.long
def test_no_checkpoint_waits_until_what_was_flushed_has_left_memory(tmp_path, monkeypatch):
    """After a FLUSHALL of three million keys no client got an answer for seconds."""
    monkeypatch.setattr(read_cache, "SLICE_KEYS", 2)
    monkeypatch.setattr(lazy_free, "WHOLE_KEYS", 2)
    spared: list[int] = []
    monkeypatch.setattr(checkpoints_module, "owns_process", SimpleNamespace(is_set=lambda: True))
    monkeypatch.setattr(checkpoints_module, "freeze_live_objects", lambda: spared.append(1))

    async def act(made):
        store = made.machine.store
        for number in range(2_000):
            store.put(b"%d" % number, (b"", 1, number))
        store.clear()
        made.writer.add([made.machine.freeze()])
        await made.until(1)
        assert store.discarded.leaving
        assert spared == [1]  # else the new memory would be searched for garbage
        await until(lambda: not store.discarded.leaving, 20)

    writing(tmp_path, act)


def test_old_files_are_collected_in_a_worker_once_at_a_time(tmp_path):
    async def act(made):
        made.writer.collect()
        assert made.wal.collected == 0
        made.wal.collect_due = True
        made.writer.collect()
        made.writer.collect()
        await until(lambda: not made.writer._collecting, 10)
        assert made.wal.collected == 1
        made.wal.collect_due = True
        made.writer.collect()
        await until(lambda: made.wal.collected >= 2, 10)

    writing(tmp_path, act)


@pytest.mark.parametrize(("queued", "slices"), [(1, 1), (2, 10)])
def test_checkpoints_that_queue_up_keep_pace_with_the_keys_that_change(tmp_path, monkeypatch, queued, slices):
    done = []
    monkeypatch.setattr(CheckpointWriter, "_step_checkpoint", lambda *_: done.append(True))

    async def act(made):
        made.writer.add([made.checkpoint(10 * number) for number in range(1, queued + 1)])
        for number in range(10 * checkpoints_module.KEYS_A_SLICE):
            made.machine.store.put(b"new:%d" % number, (b"v", 99, 0))
        made.writer._step()
        assert len(done) == slices
        made.writer._step()
        assert len(done) == slices + 1, "no key has changed since"

    writing(tmp_path, act)
