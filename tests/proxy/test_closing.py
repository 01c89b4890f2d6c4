"""How the proxy closes the socket of a client that is still writing."""

import asyncio
import socket

import pytest

from balsadb.proxy import server
from balsadb.util.address import parse_address
from proxy.wire import encoded

pytestmark = pytest.mark.slow


def test_a_client_with_unread_replies_gets_no_write_error(cluster, node_port, monkeypatch):
    monkeypatch.setattr(server, "CLOSING_SECONDS", 600.0)

    async def converse(ours, theirs):
        proxy = server.Proxy(server.ProxyConfig([parse_address(cluster.servers[0], "--servers")], "./unused"))
        _, served = await proxy.loop.connect_accepted_socket(lambda: server.ClientSocket(proxy), theirs)
        reader, writer = await asyncio.open_connection(sock=ours)
        served.data_received(encoded("INCR n"))
        served.client.stop()
        assert await reader.read() == b":1\r\n"
        ours.send(encoded("INCR n"))
        writer.close()
        await proxy._drain()
        assert proxy.clients.commands == 1

    asyncio.run(converse(*socket.socketpair()))
