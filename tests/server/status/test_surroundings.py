"""What a node says about the libraries and the memory that it depends on."""

import asyncio

import msgspec
import pytest

from balsadb.server.telemetry.event_log import event_log
from balsadb.util import crc32c
from server.lone_node import get, lone_node, redis


async def status(node):
    return msgspec.json.decode((await get(node, "/status"))[2])


@pytest.mark.patches
@pytest.mark.parametrize("is_slow", [False, True])
def test_slow_checksums_are_told_at_the_start_and_in_the_status(tmp_path, monkeypatch, is_slow):
    cautions = []
    monkeypatch.setattr(type(event_log), "caution", lambda _, text: cautions.append(text))
    monkeypatch.setattr(crc32c, "IS_SLOW", is_slow)

    async def run():
        async with lone_node(tmp_path / "data") as node:
            return await status(node)

    assert asyncio.run(run())["slow_checksums"] == is_slow
    assert sum("fastcrc" in text for text in cautions) == is_slow
