"""Clients whose command waits: they get their messages, and if they go away they take nothing."""

from __future__ import annotations

import asyncio

import pytest

from kit.waiting import until
from server.lone_node import lone_node, redis


async def leave(node, *inputs: bytes, pause: float) -> None:
    """Send inputs over a connection and close it."""
    host, port = node.config.listen.split(":")
    _, writer = await asyncio.open_connection(host, int(port))
    for data in inputs:
        writer.write(data)
        await asyncio.sleep(pause)
    writer.close()
    await writer.wait_closed()


@pytest.mark.slow
@pytest.mark.parametrize(
    "inputs",
    [
        (b"BLPOP q 0\r\n",),
        (b"BLPOP q 0\r\nPING\r\n",),
        (b"BLPOP q 0\r\n", b"PING\r\n"),
        (b"BLPOP q 0\r\n", b"*1\r\n$4\r\nPI"),
        (b"BLPOP q 0\r\nBLPOP q 0\r\nPING\r\n",),
        (b"WAIT 5 0\r\nPING\r\n",),
    ],
)
@pytest.mark.parametrize("pause", [0.05, 0])
def test_a_client_that_leaves_while_it_waits_takes_nothing(tmp_path, inputs, pause):
    async def scenario() -> None:
        async with lone_node(tmp_path) as node:
            for _ in range(5):
                await leave(node, *inputs, pause=pause)
            await until(lambda: not (node.replica.queues.waiting or len(node.registry.clients())), 10)
            assert await redis(node, b"RPUSH q a", b"LLEN q") == [b":1", b":1"]

    asyncio.run(scenario())


def test_what_follows_a_command_that_waits_is_answered_behind_it_however_much_it_is(tmp_path):
    async def scenario() -> None:
        async with lone_node(tmp_path) as node:
            host, port = node.config.listen.split(":")
            reader, writer = await asyncio.open_connection(host, int(port), limit=1 << 22)
            writer.write(b"BLPOP q 0\r\nSET a 1\r\n")
            await asyncio.sleep(0.05)
            value = b"x" * 40_000
            for _ in range(50):  # more than is read ahead
                writer.write(b"*2\r\n$4\r\nECHO\r\n$%d\r\n%b\r\n" % (len(value), value))
            await asyncio.sleep(0.05)
            assert await redis(node, b"EXISTS a", b"RPUSH q b") == [b":0", b":1"]
            expected = b"*2\r\n$1\r\nq\r\n$1\r\nb\r\n+OK\r\n" + 50 * (b"$%d\r\n%b\r\n" % (len(value), value))
            assert await asyncio.wait_for(reader.readexactly(len(expected)), 10) == expected
            writer.close()

    asyncio.run(scenario())


@pytest.mark.slow
@pytest.mark.parametrize("blocked", [b"BLPOP q 0", b"XREAD BLOCK 0 STREAMS s $"])
def test_invalidations_and_messages_reach_a_client_while_it_is_blocked(tmp_path, blocked):
    async def scenario() -> None:
        async with lone_node(tmp_path) as node, asyncio.timeout(30):
            host, port = node.config.listen.split(":")
            reader, writer = await asyncio.open_connection(host, int(port))
            writer.write(b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET k\r\nSUBSCRIBE news\r\n")
            await reader.readuntil(b"news\r\n:1\r\n")
            writer.write(blocked + b"\r\nECHO last\r\n")
            await until(lambda: node.replica.queues.waiting)
            await redis(node, b"SET k v")
            assert await reader.readuntil(b"k\r\n") == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"
            await redis(node, b"PUBLISH news a", b"PUBLISH news b")
            message = b">3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\n%b\r\n"
            assert await reader.readuntil(b"b\r\n") == message % b"a" + message % b"b"
            await redis(node, b"RPUSH q job", b"XADD s 1 f job")
            assert b"job\r\n" in await reader.readuntil(b"last\r\n")
            writer.close()
            await writer.wait_closed()

    asyncio.run(scenario())
