"""A subscriber whose node has missed messages loses its connection, and others keep theirs."""

from __future__ import annotations

import asyncio

from server.lone_node import lone_node


def test_subscribers_learn_that_messages_have_passed_them_by(tmp_path):
    async def test():
        async with lone_node(tmp_path) as node, asyncio.timeout(10):
            host, port = node.config.listen.split(":")
            (listener, says), (other, asks) = [await asyncio.open_connection(host, int(port)) for _ in "ab"]
            says.write(b"SUBSCRIBE news\r\n")
            assert await listener.readuntil(b":1\r\n")
            asks.write(b"PING\r\n")
            assert await other.readline() == b"+PONG\r\n"
            node._registry.drop_subscribers()  # as after the install of another node's state
            assert await listener.read() == b""
            asks.write(b"PING\r\n")
            assert await other.readline() == b"+PONG\r\n"
            node.replica.membership.removed = True
            node._registry.drop_subscribers()
            asks.write(b"SUBSCRIBE news\r\n")
            assert (await other.readline()).startswith(b"-CLUSTERDOWN node 1 was removed from this cluster")
            says.close()
            asks.close()

    asyncio.run(test())
