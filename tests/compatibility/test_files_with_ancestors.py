"""The ancestors in `META`, in the configuration and in a backup are read as they were written."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from balsadb.storage.directory.meta import decode_meta
from compatibility.make_ancestors import lineage, make_ancestors
from compatibility.recording import Client, as_json, expected_of, serving
from installed import unpack

FIXTURES = sorted(Path(__file__).parent.glob("*/ancestors"))
pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("fixture", FIXTURES, ids=lambda path: path.parent.name),
]


def test_a_data_directory_keeps_its_ancestors(fixture, tmp_path):
    expected = expected_of(fixture)
    unpack(fixture / "node.tar.xz", tmp_path)
    meta = decode_meta("META", (tmp_path / "data/META").read_bytes())
    assert meta.inherited
    assert [one.hex() for one in meta.inherited] == expected["lineage"][1:]

    async def scenario() -> None:
        async with serving(tmp_path / "data", expected["member"]) as node:
            do = Client(node)
            assert await lineage(do) == expected["lineage"]
            assert as_json(await do("RAFT", "DIGEST", expected["digest"][0])) == expected["digest"]

    asyncio.run(scenario())


def test_a_backup_passes_its_cluster_and_its_ancestors_on(fixture, tmp_path):
    make_ancestors(tmp_path / "new", fixture / "backup.balsa")
    assert expected_of(tmp_path / "new")["lineage"][1:] == expected_of(fixture)["lineage"]
