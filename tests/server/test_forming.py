"""Until a new cluster has its feature level, a command takes lasting effect or asks to be repeated."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from balsadb.client.tools.ask import ask
from balsadb.errors import ClientError
from balsadb.server.config import ServeConfig
from balsadb.server.node import Node
from balsadb.testing import _choose_ports

pytestmark = pytest.mark.slow

COMMANDS = [
    "CONFIG SET maxmemory-policy allkeys-lru",
    "CONFIG SET maxmemory 41943040",
    "ACL SETUSER shop on nopass resetchannels &orders +json.get",
]


def test_settings_and_users_are_refused_for_now_and_then_last(tmp_path):
    ports = _choose_ports(2, None, "127.0.0.1")
    cluster = {number + 1: f"127.0.0.1:{own[1]}" for number, own in enumerate(ports)}

    def node(id: int) -> Node:
        listen = f"127.0.0.1:{ports[id - 1][0]}"
        return Node(
            ServeConfig(
                id=id,
                data_dir=str(tmp_path / str(id)),
                listen=listen,
                peer_listen=cluster[id],
                cluster=cluster,
            )
        )

    async def do(command: str):
        return await asyncio.to_thread(ask, ("127.0.0.1", ports[0][0]), command.split(), 30.0)

    async def until_done(command: str) -> None:
        while True:
            try:
                await do(command)
                return
            except ClientError as error:
                assert "TRYAGAIN" in str(error) or "CLUSTERDOWN" in str(error)  # noqa: PT017
            await asyncio.sleep(0.005)

    async def scenario() -> None:
        async with asyncio.timeout(60), contextlib.AsyncExitStack() as stack:
            await stack.enter_async_context(node(1))
            refusals = await asyncio.gather(*map(do, COMMANDS), return_exceptions=True)
            assert {str(one).split()[0] for one in refusals} <= {"TRYAGAIN", "CLUSTERDOWN"}
            await do("CONFIG SET slowlog-max-len 7")
            setting = asyncio.gather(*map(until_done, COMMANDS))
            await stack.enter_async_context(node(2))
            await setting
            assert "allkeys-lru" in str(await do("CONFIG GET maxmemory-policy"))
            assert "41943040" in str(await do("CONFIG GET maxmemory"))
            assert "&orders" in str(await do("ACL LIST"))

    asyncio.run(scenario())
