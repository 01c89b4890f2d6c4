"""docs/architecture/README.md names the files through which a SET comes."""

from __future__ import annotations

import asyncio
import re
import sys
from pathlib import Path

import pytest

import balsadb
from server.lone_node import lone_node

PACKAGE = Path(balsadb.__file__).parent
PAGE = PACKAGE.parent.parent / "docs" / "architecture" / "README.md"
SET = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"
PEERS = "server/peers/connections.py"
"""Of no use to a node alone."""


def named() -> list[str]:
    (section,) = re.findall(r"^### A `SET` .*?\n(.*?)^A `GET`", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    return re.findall(r"`([\w/]+\.py)`", section)


@pytest.mark.slow
def test_a_set_comes_through_every_file_that_the_page_names(tmp_path):
    called: set[str] = set()

    def note(frame, event, _) -> None:
        if event == "call" and frame.f_code.co_filename.startswith(str(PACKAGE)):
            called.add(Path(frame.f_code.co_filename).relative_to(PACKAGE).as_posix())

    async def scenario() -> None:
        async with lone_node(tmp_path) as node:
            reader, writer = await asyncio.open_connection(*node.config.listen.split(":"))
            writer.write(SET)
            assert await reader.readline() == b"+OK\r\n"
            sys.setprofile(note)
            try:
                writer.write(SET)
                assert await reader.readline() == b"+OK\r\n"
            finally:
                sys.setprofile(None)
            writer.close()

    asyncio.run(scenario())
    files = named()
    print(f"{len(called)} files have code that runs")
    assert 10 < len(files) <= 20
    assert set(files) - called <= {PEERS}
