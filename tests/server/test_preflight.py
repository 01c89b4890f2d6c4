"""The check of a new node's ports leaves no client waiting."""

import asyncio

import uvloop

from balsadb.server import preflight
from balsadb.server.config.making import make_config
from balsadb.storage.io.files import OsFiles
from balsadb.testing import free_ports
from balsadb.util.address import parse_address


def test_a_client_that_connects_during_the_check_is_disconnected(tmp_path, monkeypatch):
    clients, peers = [f"127.0.0.1:{port}" for port in free_ports(2, "127.0.0.1")]
    flags = {"id": 1, "cluster": f"1={peers}", "listen": clients, "peer_listen": peers}
    config = make_config({**flags, "data_dir": str(tmp_path)})
    listen, closed = preflight.listen, []

    async def listen_and_connect(start, address, flag, config):
        await listen(start, address, flag, config)
        reader, writer = await asyncio.open_connection(*parse_address(address))
        try:
            async with asyncio.timeout(30):
                assert await reader.read() == b""
        finally:
            writer.close()
        closed.append(address)

    monkeypatch.setattr(preflight, "listen", listen_and_connect)
    uvloop.run(preflight.preflight(config, OsFiles()))
    assert closed == [peers, clients]
