"""The memory budget and the long reads of a real node, wherever they are shown."""

import asyncio
import json
import sys
from pathlib import Path

import msgspec
import pytest
import redis.asyncio

from balsadb.server.status.memory_facts import USES
from server.lone_node import get, lone_node
from server.status.test_metrics import scrape, value

MIB = 1 << 20
BUDGET = 64 << 30
COUNTS = {"running": 1, "waiting": 2, "finished": 3, "refused": 4, "abandoned": 5, "out_of_memory": 6}


def connect(node):
    return redis.asyncio.from_url(f"redis://{node.config.listen}", protocol=2)


async def status_of(node):
    return json.loads((await get(node, "/status"))[2])


def test_every_use_is_documented():
    page = (Path(__file__).parents[3] / "docs/monitoring.md").read_text()
    assert [use.field for use in USES if f"`{use.field}`" not in page] == []


def test_all_places_show_the_same_budget_and_uses(tmp_path):
    async def run():
        async with lone_node(tmp_path / "data", memory_bytes=BUDGET) as node, connect(node) as client:
            await client.execute_command("FT.CREATE", "i", "SCHEMA", "t", "TAG")
            for number in range(20):
                await client.hset(f"k{number}", "t", number)
            await client.execute_command("FT.AGGREGATE", "i", "*", "LOAD", 1, "@t", "WITHCURSOR", "COUNT", 1)
            return await client.info(), await client.memory_stats(), await status_of(node), await scrape(node)

    info, stats, status, metrics = asyncio.run(run())
    assert info["mem_budget"] == stats["budget"] == status["memory_budget_bytes"] == BUDGET
    assert value(metrics, "balsadb_memory_budget_bytes") == BUDGET
    uses = {use["name"]: use["bytes"] for use in status["memory_uses"]}
    assert info["mem_search_cursors"] == stats["search.cursors"] == uses["search_cursors"] > 0
    assert value(metrics, "balsadb_memory_by_use_bytes", use="search_cursors") == uses["search_cursors"]
    assert sum(uses.values()) == pytest.approx(status["memory_used_bytes"], abs=8 * MIB)
    assert uses["other"] > 8 * MIB


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells the size of shared mappings")
def test_the_existence_filter_counts_as_far_as_it_is_filled(tmp_path):
    async def run():
        async with lone_node(tmp_path / "data") as node:
            before = node.memory()["existence-filter"]
            for number in range(2000):
                node.replica.store._on_disk.add(b"%d" % number)
            return node.memory()["existence-filter"] - before

    assert asyncio.run(run()) > 2 * MIB


@pytest.mark.patches
def test_long_reads_are_counted_and_their_estimate_is_bounded_by_the_process(tmp_path, monkeypatch):
    async def run():
        async with lone_node(tmp_path / "data") as node, connect(node) as client:
            reads = node.replica.long_reads.queue
            counts = msgspec.structs.replace(reads.counts(), reserved_bytes=BUDGET, **COUNTS)
            monkeypatch.setattr(type(reads), "counts", lambda _: counts)
            before = await client.info()
            await client.config_resetstat()
            return before, await client.info(), await status_of(node), await scrape(node)

    before, after, status, metrics = asyncio.run(run())
    for name, number in COUNTS.items():
        assert before[f"long_reads_{name}"] == status[f"long_reads_{name}"] == number
    assert (after["long_reads_waiting"], after["long_reads_refused"]) == (2, 0)
    assert value(metrics, "balsadb_long_reads", state="waiting") == 2
    assert value(metrics, "balsadb_long_reads_ended_total", outcome="refused") == 4
    assert 0 < before["mem_long_reads"] < BUDGET
    assert before["mem_other"] == 0
