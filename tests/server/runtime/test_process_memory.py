"""What the memory budget learns from the operating system."""

import asyncio
import contextlib
import mmap
import os
import resource
import sys

import pytest

from balsadb.kv.state.memory_budget import MemoryBudget
from balsadb.server.runtime import memory, process_memory
from balsadb.server.runtime.process_memory import ProcessMemory

MIB = 1 << 20
MACHINE = os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE


@contextlib.contextmanager
def measured(setting=0, sharers=1):
    budget = MemoryBudget()
    process = ProcessMemory(budget, setting, int, sharers)
    with asyncio.Runner() as runner:
        runner.get_loop().call_soon(process.start)
        runner.run(asyncio.sleep(0))
        try:
            yield budget, process
        finally:
            process.stop()


@pytest.mark.parametrize(
    ("setting", "cgroup", "limit"),
    [(0, 0, MACHINE), (0, MIB, MIB), (0, 2 * MACHINE, MACHINE), (MIB, 0, MIB), (2 * MIB, MIB, 2 * MIB)],
    ids=["machine", "cgroup", "cgroup above machine", "setting", "setting above cgroup"],
)
def test_the_limit_is_the_setting_or_the_lowest_of_the_system(monkeypatch, setting, cgroup, limit):
    monkeypatch.setattr(memory, "cgroup_limit", lambda: cgroup)
    with measured(setting) as (budget, _):
        assert budget.limit == limit


@pytest.mark.parametrize(("setting", "limit"), [(0, 2028 * MIB), (8192 * MIB, 4096 * MIB)])
def test_the_nodes_of_a_service_divide_the_limit_of_their_cgroup_like_the_budget(monkeypatch, setting, limit):
    monkeypatch.setattr(memory, "cgroup_limit", lambda: 4096 * MIB)
    monkeypatch.setattr(memory, "machine_bytes", lambda: 16384 * MIB)
    with measured(setting, sharers=2) as (budget, process):
        assert (budget.limit, process.cgroup_bytes) == (limit, 2048 * MIB)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux counts the nodes")
@pytest.mark.parametrize(("setting", "sharers", "parts"), [(0, 1, 3), (0, 3, 1), (3072 * MIB, 1, 1)])
def test_nodes_on_one_machine_divide_a_default_budget_for_their_caches(monkeypatch, setting, sharers, parts):
    monkeypatch.setattr(process_memory, "FIRST_BYTE", os.getpid() << 33)  # apart from other tests' nodes
    with measured(), measured(), measured(setting, sharers) as (budget, process):
        assert process.own_bytes == budget.limit // parts
    with measured() as (budget, process):
        assert process.own_bytes == budget.limit


def test_the_limit_follows_a_container_that_is_resized(monkeypatch):
    monkeypatch.setattr(process_memory, "LIMIT_SECONDS", 0.001)
    with measured() as (budget, _):
        monkeypatch.setattr(memory, "cgroup_limit", lambda: MIB)
        asyncio.get_event_loop().run_until_complete(asyncio.sleep(0.01))
        assert budget.limit == MIB


@pytest.mark.parametrize("flags", [mmap.MAP_PRIVATE, mmap.MAP_SHARED], ids=["private", "shared"])
def test_the_measure_rises_and_falls_and_leaves_mapped_files_out(tmp_path, flags):
    size = 64 * MIB
    with measured() as (budget, _), (tmp_path / "file").open("w+b") as file:
        before = budget.measure()
        with mmap.mmap(-1, size, flags) as pages:
            pages[:: mmap.PAGESIZE] = b"x" * (size // mmap.PAGESIZE)
            assert budget.measure() - before > size // 2
        file.truncate(size)
        with mmap.mmap(file.fileno(), size, access=mmap.ACCESS_READ) as pages:
            assert pages.find(b"x") == -1
            assert budget.measure() - before < size // 2


@pytest.mark.needs("/proc")
def test_the_budget_holds_when_no_descriptor_is_free():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with measured() as (budget, process):
        process.cgroup_bytes = MIB
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            process.update_limit()
            held = budget.measure()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert held > MIB
    assert budget.limit == MIB
