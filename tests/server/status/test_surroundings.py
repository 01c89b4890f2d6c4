"""What a node says about the libraries and the memory that it depends on."""

import asyncio

import msgspec
import pytest

from balsadb.server.telemetry.event_log import event_log
from balsadb.util import crc32c
from server.lone_node import get, lone_node, redis


async def status(node):
    return msgspec.json.decode((await get(node, "/status"))[2])


@pytest.mark.patches
@pytest.mark.parametrize("is_slow", [False, True])
def test_slow_checksums_are_told_at_the_start_and_in_the_status(tmp_path, monkeypatch, is_slow):
    cautions = []
    monkeypatch.setattr(type(event_log), "caution", lambda _, text: cautions.append(text))
    monkeypatch.setattr(crc32c, "IS_SLOW", is_slow)

    async def run():
        async with lone_node(tmp_path / "data") as node:
            return await status(node)

    assert asyncio.run(run())["slow_checksums"] == is_slow
    assert sum("fastcrc" in text for text in cautions) == is_slow


def test_the_vector_cache_counts_while_there_is_an_index(tmp_path):
    async def run():
        async with lone_node(tmp_path / "data", vector_cache_bytes=2**28) as node:
            found = [await status(node)]
            await redis(node, b"FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2")
            found.append(await status(node))
            await redis(node, b"FT.DROPINDEX i")
            return [*found, await status(node)]

    assert [facts["memory_vectors_bytes"] for facts in asyncio.run(run())] == [0, 2**28, 0]
