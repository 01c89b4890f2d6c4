"""The thread that writes the log in C: what it reports is in the log, and after a failure it reports none."""

from __future__ import annotations

import asyncio
import importlib.util
import os
import resource
import struct
import subprocess
import sys
import sysconfig
import threading
from pathlib import Path

import pytest

import installed
from balsadb.errors import StorageError
from balsadb.raft.entry import encode_entry
from balsadb.raft.ready import WriteBatch
from balsadb.raft.types import EntryKind
from balsadb.server.runtime import disk as python_disk
from balsadb.server.runtime.native_disk import COPIED_BYTES_MAX, NativeLogDisk, fastest_disk
from balsadb.storage.io.files import OsFiles
from balsadb.storage.wal.log import Wal, WalOptions
from balsadb.version import is_compiled

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="eventfd")

SECONDS_MAX = 10


class Stopped(BaseException):
    """Stands for the end of the process."""


@pytest.fixture(scope="module")
def serve(tmp_path_factory):
    source = Path(python_disk.__file__).with_name("sync_loop.c")
    library = tmp_path_factory.mktemp("native") / "sync_loop.so"
    headers = Path(sysconfig.get_path("include"))
    if not (headers / "Python.h").exists():
        installed.lacks("Python's headers (apt install python3-dev)")
    flags = ["-Wall", "-Werror", "-shared", "-fPIC", f"-I{headers}"]
    subprocess.run([installed.require("gcc"), *flags, "-o", library, source], check=True)
    return importlib.util.module_from_spec(importlib.util.spec_from_file_location("sync_loop", library)).serve


def open_wal(directory: Path):
    return Wal.open(OsFiles(), str(directory / "wal"), bytes(16), WalOptions(segment_bytes=2**20))


def entry(index: int, size: int):
    return encode_entry(1, index, 0, EntryKind.COMMANDS, bytes([index % 256]) * size)


def run(serve, wal, scene):
    """Play a scene with a disk, and return the numbers of the writes that it has reported."""
    reported = []

    async def play():
        ended = asyncio.Semaphore(0)

        def done(write):
            wal.complete(write)
            reported.append(write.number)
            ended.release()

        disk = NativeLogDisk(serve, wal, asyncio.get_running_loop(), done)
        disk.start()
        await scene(disk, ended)
        await disk.stop()

    asyncio.run(asyncio.wait_for(play(), SECONDS_MAX))
    wal.close()
    return reported


def test_small_and_large_writes_and_new_segments_are_all_in_the_log(serve, tmp_path):
    sizes = [1, 500, 100_000, COPIED_BYTES_MAX - 200, COPIED_BYTES_MAX, 2 * COPIED_BYTES_MAX, 7] * 4
    entries = [entry(index, size) for index, size in enumerate(sizes, 1)]
    wal, _ = open_wal(tmp_path)

    async def scene(disk, ended):
        for one in entries:
            disk.submit(wal.plan(WriteBatch(one.index, (one,), None)))
            await ended.acquire()

    assert run(serve, wal, scene) == [one.index for one in entries]
    assert len(list(tmp_path.glob("wal/*.wal"))) > 2
    wal, _ = open_wal(tmp_path)
    assert [wal.read(one.index, one.index, 2**30)[0] for one in entries] == entries
    wal.close()


@pytest.mark.parametrize("size", [1, COPIED_BYTES_MAX])
def test_a_stop_finishes_the_write_under_way_and_leaves_no_file_open(serve, tmp_path, size):
    before = len(os.listdir("/proc/self/fd"))
    wal, _ = open_wal(tmp_path)

    async def scene(disk, ended):
        disk.submit(wal.plan(WriteBatch(1, (entry(1, size),), None)))

    assert run(serve, wal, scene) == [1]
    assert len(os.listdir("/proc/self/fd")) <= before


@pytest.mark.patches
@pytest.mark.parametrize(
    ("device", "cause"),
    [("/dev/full", "No space left on device; make room"), ("/dev/null", "Invalid argument")],
    ids=["the write fails", "the sync fails"],
)
def test_nothing_counts_after_a_failure(serve, tmp_path, monkeypatch, device, cause):
    """Rule W4."""
    sentences, told = [], threading.Event()

    def stop(sentence):
        sentences.append(sentence)
        told.set()
        raise Stopped

    monkeypatch.setattr(python_disk, "stop_process", stop)
    monkeypatch.setattr(threading, "excepthook", lambda args: None)
    wal, _ = open_wal(tmp_path)

    async def scene(disk, ended):
        write = wal.plan(WriteBatch(1, (entry(1, 1),), None))
        broken = os.open(device, os.O_WRONLY)
        os.dup2(broken, wal.descriptor(write))
        os.close(broken)
        disk.submit(write)
        assert await asyncio.to_thread(told.wait, SECONDS_MAX)
        with pytest.raises(StorageError, match="nothing more is written"):
            wal.complete(write)

    assert run(serve, wal, scene) == []
    (segment,) = tmp_path.glob("wal/*.wal")
    assert f"log can't be written: {segment}: could not write or sync: {cause}" in sentences[0]


def test_a_short_write_has_failed_and_says_why(serve, tmp_path):
    """Rule W4."""
    asked, told = os.eventfd(1 + 2), os.eventfd(0, os.EFD_NONBLOCK)  # a write, and then the end
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)
    with open(tmp_path / "file", "wb") as file:
        resource.setrlimit(resource.RLIMIT_FSIZE, (512, limit[1]))
        try:
            with pytest.raises(OSError, match="File too large"):
                serve(asked, told, struct.pack("qqq", file.fileno(), 0, 1024) + bytes(1024))
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limit)
    with pytest.raises(BlockingIOError):
        os.eventfd_read(told)
    os.close(asked)
    os.close(told)


@pytest.mark.parametrize("allowed", [True, False])
def test_the_thread_asks_for_a_higher_priority_and_works_without_it(serve, tmp_path, monkeypatch, allowed):
    asked = []

    def setpriority(which, thread_id, nice):
        asked.extend((thread.name, nice) for thread in threading.enumerate() if thread.native_id == thread_id)
        if not allowed:
            raise PermissionError

    monkeypatch.setattr(os, "setpriority", setpriority)
    wal, _ = open_wal(tmp_path)

    async def scene(disk, ended):
        disk.submit(wal.plan(WriteBatch(1, (entry(1, 1),), None)))

    assert run(serve, wal, scene) == [1]
    assert asked == [("wal-sync", min(os.nice(0), -15))]


def test_only_the_compiled_package_has_it():
    assert (fastest_disk() is not python_disk.LogDisk) is is_compiled()
