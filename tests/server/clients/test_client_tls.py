"""Clients with TLS, whose connections end in other ways than plain ones."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
import uvloop

from balsadb.client.config.tls import client_context
from balsadb.server.clients.net import flow_control
from certificates import client_tls
from kit.waiting import until
from server.lone_node import lone_node

LOOPS = [uvloop.new_event_loop, asyncio.new_event_loop]


@pytest.mark.slow
@pytest.mark.parametrize("make_loop", LOOPS)
def test_one_that_leaves_while_it_is_not_read_does_not_keep_its_place(
    make_loop, certificates, tmp_path, monkeypatch
):
    """asyncio never ends such a connection: it waits for a reader, and closing is no reading."""
    monkeypatch.setattr(flow_control, "STUCK_MS_MAX", 100)
    names = {"tls_cert": "server.pem", "tls_key": "server.key", "tls_ca": "ca.pem"}
    files = {setting: str(certificates / name) for setting, name in names.items()}

    async def play() -> None:
        async with lone_node(tmp_path, **files) as node:
            clients = node._registry._connections
            host, port = node.config.listen.split(":")
            context = client_context(client_tls(certificates))
            _, writer = await asyncio.open_connection(host, int(port), ssl=context)
            await until(lambda: clients, 10)
            [client] = clients.values()
            # Nothing is answered for now.
            node._driver.clients = SimpleNamespace(finished=node._registry.finished, flush=lambda: None)
            writer.write(b"SET a 1\r\nQUIT\r\n")
            await until(lambda: client._flow.closing, 10)
            writer.transport.abort()
            for _ in range(50):
                await asyncio.sleep(0)  # the loop hears of it
            node._driver.clients = node._registry
            node._driver.wake()
            await until(lambda: not clients, 10)

    with asyncio.Runner(loop_factory=make_loop) as runner:
        runner.run(play())
