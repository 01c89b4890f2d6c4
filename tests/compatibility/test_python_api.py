"""A program that was written against the first release runs unchanged."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from balsadb.testing import LocalCluster
from certificates import certificates, client_tls, server_settings
from kit.waiting import until
from server.lone_node import lone_node

pytestmark = pytest.mark.extra

__all__ = ["certificates"]

PROGRAM = Path(__file__).with_name("program_of_0_1_0.py")


@pytest.mark.slow
def test_a_program_of_the_first_release_runs(certificates):
    settings = {name.replace("_", "-"): value for name, value in server_settings(certificates).items()}
    with LocalCluster(1, settings=settings, tls=client_tls(certificates)) as secured:
        command = [sys.executable, "-P", str(PROGRAM), secured.servers[0]]
        done = subprocess.run(command, cwd=certificates, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "b'hello world'\n"), done.stderr


def test_a_node_gives_its_open_connections_oldest_first(tmp_path):
    async def play() -> None:
        async with lone_node(tmp_path) as node:
            assert not node.clients()
            writers = []
            for name in (b"first", b"second"):
                reader, writer = await asyncio.open_connection(*node.config.listen.split(":"))
                writer.write(b"CLIENT SETNAME %b\r\n" % name)
                assert await reader.readline() == b"+OK\r\n"
                writers.append(writer)
            addresses = ["{}:{}".format(*writer.get_extra_info("sockname")) for writer in writers]
            assert [client.address for client in node.clients()] == addresses
            assert [client.name for client in node.clients()] == [b"first", b"second"]
            for writer in writers:
                writer.close()
                await writer.wait_closed()
            await until(lambda: not node.clients())

    asyncio.run(play())
