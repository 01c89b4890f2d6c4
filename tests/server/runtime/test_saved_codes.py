"""A node keeps the codes of its vectors across a restart, and deletes them with their index."""

import asyncio
import json

import numpy as np
import pytest

from balsadb.kv.search.queries.vectors import calibration, preparation
from balsadb.storage.directory import search_files
from kit.waiting import until
from server.lone_node import get, lone_node, redis

SEARCH = b'FT.SEARCH i "*=>[KNN 1 @v $q]" NOCONTENT PARAMS 2 q '


async def checkpoint(node):
    applied = node.replica.machine.applied_index
    node.replica.take_snapshot()
    async with asyncio.timeout(30):
        while json.loads((await get(node, "/status"))[2])["snapshot_index"] < applied:  # noqa: ASYNC110
            await asyncio.sleep(0.01)


@pytest.mark.slow
def test_codes_outlive_the_process_but_not_the_index(tmp_path, monkeypatch):
    monkeypatch.setattr(preparation, "APPROXIMATE_MIN", 20)
    monkeypatch.setattr(preparation, "TAIL_MIN", 1)
    monkeypatch.setattr(calibration, "_RESCORED_SHARE", 1)
    vectors = [row.tobytes() for row in np.random.default_rng(1).integers(97, 123, (20, 64), np.uint8)]
    folder = tmp_path / "data/group-0/search"

    async def run():
        async with lone_node(tmp_path / "data") as node:
            await redis(node, b"FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE UINT8 DIM 64 DISTANCE_METRIC L2")
            for pair in enumerate(vectors):
                await redis(node, b"HSET key%d v %b" % pair)
            await checkpoint(node)
            assert await redis(node, SEARCH + vectors[7]) == [b"*2"]
        [file] = folder.iterdir()
        monkeypatch.delattr(preparation, "train")
        monkeypatch.setattr(search_files, "SWEEP_SECONDS", 0)
        same = {"cluster": node.config.cluster, "peer_listen": node.config.peer_listen}
        async with lone_node(tmp_path / "data", **same) as node:
            assert await redis(node, SEARCH + vectors[7]) == [b"*2"]
            await redis(node, b"FLUSHALL")
            await checkpoint(node)
            await until(lambda: not file.exists(), 60)

    asyncio.run(run())
