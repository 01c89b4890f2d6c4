"""What a node says about the memory that it depends on."""

import asyncio

import msgspec

from server.lone_node import get, lone_node, redis


async def status(node):
    return msgspec.json.decode((await get(node, "/status"))[2])


def test_the_vector_cache_counts_while_there_is_an_index(tmp_path):
    async def run():
        async with lone_node(tmp_path / "data", vector_cache_bytes=2**28) as node:
            found = [await status(node)]
            await redis(node, b"FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2")
            found.append(await status(node))
            await redis(node, b"FT.DROPINDEX i")
            return [*found, await status(node)]

    assert [facts["memory_vectors_bytes"] for facts in asyncio.run(run())] == [0, 2**28, 0]
