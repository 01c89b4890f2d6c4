"""A node under uvloop leaves no garbage that only a full collection would find, so it needs none."""

from __future__ import annotations

import asyncio
import gc
import weakref

import pytest
import uvloop

from balsadb.server.runtime.memory import NEVER, cgroup_limit, freeze_long_work, machine_bytes, owns_process
from kit.waiting import until
from server.lone_node import lone_node, redis

CLIENTS = 50
QUESTIONS = {
    "listen": b"SET a 1\r\n",
    "http_listen": b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n",
    "peer_listen": b"?",
}
V1 = {"memory/memory.limit_in_bytes": 2**63 - 4096}
"""The topmost visible cgroup of v1, without a limit of its own."""


@pytest.fixture(autouse=True)
def as_in_a_server():
    thresholds = gc.get_threshold()
    owns_process.set()
    yield
    owns_process.clear()
    gc.set_threshold(*thresholds)


@pytest.mark.slow
def test_a_long_lived_connection_leaves_no_garbage_when_it_closes(tmp_path):
    """With four million records in memory a full collection stops the node for two seconds."""

    async def come_and_go(node) -> int:
        writers = []
        for port, question in QUESTIONS.items():
            address = getattr(node.config, port).split(":")
            for _ in range(CLIENTS):
                reader, writer = await asyncio.open_connection(*address)
                writer.write(question)
                if port != "peer_listen":
                    await reader.readline()
                writers.append(writer)
        gc.collect()  # what is there now is old
        for writer in writers:
            writer.close()
            await writer.wait_closed()
        await until(lambda: not node._registry.clients())
        return gc.collect()

    async def play() -> int:
        async with lone_node(tmp_path) as node:
            assert gc.get_threshold()[2] == NEVER
            await come_and_go(node)  # the first time makes more than it needs again
            return await come_and_go(node)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        assert runner.run(play()) < CLIENTS


class Cycle:
    def __init__(self) -> None:
        self.itself = self


@pytest.mark.parametrize("in_script", [False, True])
def test_freezing_long_work_loses_no_garbage(in_script):
    """A script's cycles are alive while it is suspended; those of other clients are already dead."""
    gc.collect(0)
    (gc.disable if in_script else gc.enable)()
    try:
        cycle = Cycle()
        alive = weakref.ref(cycle)
        kept = [cycle] if in_script else []
        del cycle
        freeze_long_work()
        kept.clear()
        gc.collect(0)
        assert alive() is None
    finally:
        gc.enable()


@pytest.mark.slow
def test_the_objects_of_a_long_command_are_frozen_and_those_of_short_ones_are_not(tmp_path):
    async def play() -> None:
        async with lone_node(tmp_path) as node:
            frozen = []
            assert node._driver.ticker.on_long_work is freeze_long_work
            node._driver.ticker.on_long_work = lambda: frozen.append(node.replica.is_busy)
            await redis(node, *[b"RPUSH list" + b" 1" * 100] * 1_000)
            assert not frozen
            assert await redis(node, b"SORT list STORE sorted") == [b":100000"]
            assert set(frozen) == {True}

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(play())


@pytest.mark.parametrize(
    ("groups", "files", "limit"),
    [
        ("0::/", {"memory.max": 100}, 100),
        ("0::/a/b", {"a/b/memory.max": "max", "a/memory.max": 100, "memory.max": 200}, 100),
        ("0::/a", {"a/memory.max": "max"}, 0),
        ("5:cpu:/b\n4:memory:/a\n0::/", {"memory/a/memory.limit_in_bytes": 100}, 100),
        ("4:memory:/docker/a", {"memory/memory.limit_in_bytes": 100}, 100),
        ("4:memory:/", {"memory/memory.limit_in_bytes": 2**63 - 4096}, 0),
        ("0::/a", {"a/memory.max": 200, "a/memory.high": 100}, 100),
        ("0::/a", {"a/memory.max": 200, "a/memory.high": "max", "a/memory.stat": "anon 5"}, 200),
        ("4:memory:/task/a", V1 | {"memory/memory.stat": "rss 5\nhierarchical_memory_limit 100"}, 100),
        ("4:memory:/", V1 | {"memory/memory.stat": "hierarchical_memory_limit 100"}, 100),
        ("4:memory:/", V1 | {"memory/memory.stat": f"hierarchical_memory_limit {2**63 - 4096}"}, 0),
        ("", {}, 0),
    ],
)
def test_the_memory_limit_is_the_lowest_of_the_cgroup_and_its_parents(tmp_path, groups, files, limit):
    make_cgroups(tmp_path, groups, files)
    assert cgroup_limit(tmp_path) == limit


@pytest.mark.parametrize(
    ("groups", "files", "statistics"),
    [
        ("0::/a", {"a/memory.max": 100}, "a/memory.stat"),
        ("4:memory:/a/b", V1 | {"memory/a/b/memory.limit_in_bytes": 100}, "memory/a/memory.stat"),
        ("4:memory:/a/b", V1 | {"memory/a/b/memory.limit_in_bytes": 100}, "memory/memory.stat"),
        ("4:memory:/", V1 | {"memory/release_agent": ""}, "memory/memory.stat"),
    ],
    ids=["v2", "a parent", "the root as a parent", "the root"],
)
def test_statistics_that_may_be_slow_and_tell_nothing_are_not_read(tmp_path, groups, files, statistics):
    make_cgroups(tmp_path, groups, files | {statistics: "hierarchical_memory_limit 1"})
    assert cgroup_limit(tmp_path) != 1


def make_cgroups(root, groups: str, files: dict[str, object]) -> None:
    texts = {"proc/self/cgroup": groups} | {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in texts.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")


@pytest.mark.parametrize(("shown", "limit"), [(1 << 20, 1 << 20), (machine_bytes(), 0)], ids=["LXC", "host"])
def test_less_memory_in_meminfo_than_the_machine_has_is_the_limit_of_a_hidden_cgroup(tmp_path, shown, limit):
    (tmp_path / "proc").mkdir()
    (tmp_path / "proc/meminfo").write_text(f"MemTotal:    {shown >> 10} kB\nMemFree:    4 kB\n")
    assert cgroup_limit(tmp_path) == limit
