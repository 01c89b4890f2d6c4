"""A node under uvloop leaves no garbage that only a full collection would find, so it needs none."""

from __future__ import annotations

import asyncio
import gc

import pytest
import uvloop

from balsadb.server.runtime.memory import NEVER
from server.lone_node import lone_node

CLIENTS = 50
QUESTIONS = {
    "listen": b"SET a 1\r\n",
    "http_listen": b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n",
    "peer_listen": b"?",
}


@pytest.mark.slow
def test_a_long_lived_connection_leaves_no_garbage_when_it_closes(tmp_path):
    """With four million records in memory a full collection stops the node for two seconds."""

    async def come_and_go(node) -> int:
        writers = []
        for port, question in QUESTIONS.items():
            address = getattr(node.config, port).split(":")
            for _ in range(CLIENTS):
                reader, writer = await asyncio.open_connection(*address)
                writer.write(question)
                if port != "peer_listen":
                    await reader.readline()
                writers.append(writer)
        gc.collect()  # what is there now is old
        for writer in writers:
            writer.close()
            await writer.wait_closed()
        while node._registry.clients():  # noqa: ASYNC110
            await asyncio.sleep(0.005)
        return gc.collect()

    async def play() -> int:
        async with lone_node(tmp_path) as node:
            assert gc.get_threshold()[2] == NEVER
            await come_and_go(node)  # the first time makes more than it needs again
            return await come_and_go(node)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        assert runner.run(play()) < CLIENTS
