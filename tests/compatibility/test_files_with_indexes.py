"""The documents and indexes that each release has written give the answers that it gave."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from balsadb.storage.backup.file import verify_backup
from balsadb.storage.backup.restore import restore
from balsadb.storage.io.files import OsFiles
from compatibility.make_indexes import figures, make_indexes
from compatibility.recording import Client, as_json, expected_of, serving
from installed import unpack

pytestmark = pytest.mark.slow
FIXTURES = sorted(Path(__file__).parent.glob("*/indexes"))
each_fixture = pytest.mark.parametrize("fixture", FIXTURES, ids=lambda path: path.parent.name)


async def check(do: Client, rows: list) -> None:
    for command, answer in rows:
        assert as_json(await do(*command)) == answer, command


async def search_and_change(data: Path, expected: dict, digest: list | None = None) -> None:
    async with serving(data, expected["member"]) as node:
        do = Client(node)
        if digest is not None:
            assert as_json(await do("RAFT", "DIGEST", digest[0])) == digest
        await check(do, expected["answers"])
        assert await figures(do) == expected["figures"]
        await check(do, expected["afterwards"])
        assert node.status().alarms == 0
        await do.checkpoint()
    async with serving(data, expected["member"]) as node:
        await check(Client(node), expected["afterwards"][-len(expected["answers"]) :])


@each_fixture
def test_a_data_directory_is_searched_and_changed(fixture, tmp_path):
    expected = expected_of(fixture)
    unpack(fixture / "node.tar.xz", tmp_path)
    asyncio.run(search_and_change(tmp_path / "data", expected, expected["digest"]))


@each_fixture
def test_a_backup_is_restored_searched_and_changed(fixture, tmp_path):
    expected = expected_of(fixture)
    file = str(fixture / "backup.balsa")
    verify_backup(file)
    restore(OsFiles(), file, str(tmp_path / "data"), 1, f"1={expected['member']}", [1])
    asyncio.run(search_and_change(tmp_path / "data", expected))


async def convert(data: Path, expected: dict) -> None:
    async with serving(data, expected["member"]) as node:
        do = Client(node)
        await check(do, expected["answers"])
        async with asyncio.timeout(60):
            while node.replica.machine.databases.has_unsettled_index:
                await check(do, expected["answers"])
    await search_and_change(data, expected)


@pytest.mark.parametrize("source", ["node.tar.xz", "backup.balsa"])
def test_the_indexes_of_0_5_0_are_converted(source, tmp_path):
    file = Path(__file__).parent / "v0.5.0/indexes" / source
    expected = expected_of(file.parent)
    if source == "node.tar.xz":
        unpack(file, tmp_path)
    else:
        restore(OsFiles(), str(file), str(tmp_path / "data"), 1, f"1={expected['member']}", [1])
    asyncio.run(convert(tmp_path / "data", expected))


@pytest.mark.extra
def test_this_version_can_make_one(tmp_path):
    make_indexes(tmp_path / "new")
    test_a_data_directory_is_searched_and_changed(tmp_path / "new", tmp_path)
