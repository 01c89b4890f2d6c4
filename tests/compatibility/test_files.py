"""Rule 1 of docs/compatibility.md: what every version has written is read by this one, nothing is missing."""

from __future__ import annotations

import asyncio
import json
import shutil
from pathlib import Path

import pytest
from rocksdict import Options, Rdict

import installed
from balsadb.client.tools.ask import ask
from balsadb.kv.store.databases import keys_among
from balsadb.kv.store.key_encoding import is_patch
from balsadb.replica.recovery.appliers import decode_appliers
from balsadb.storage.backup.file import verify_backup
from balsadb.storage.backup.restore import restore
from balsadb.storage.io.files import OsFiles
from balsadb.storage.repair.inspect import inspect
from balsadb.storage.state.checkpoint_batch import stored_name
from balsadb.util.address import parse_address
from compatibility.make import SCRIPT, as_json, make
from server.lone_node import lone_node

HERE = Path(__file__).parent
LOG_BYTES = 4 * 1024 * 1024
FIXTURES = sorted(path for path in HERE.iterdir() if (path / "expected.json").exists())
FIXTURE_BYTES_MAX = 48 * 1024


@pytest.fixture(params=FIXTURES, ids=lambda path: path.name)
def fixture(request) -> Path:
    return request.param


def expected_of(fixture: Path) -> dict:
    return json.loads((fixture / "expected.json").read_text())


def unpack(fixture: Path, target: Path) -> Path:
    installed.unpack(fixture / "node.tar.xz", target)
    return target / "data"


def serving(data: Path, expected: dict, **settings):
    member = expected["member"]
    return lone_node(data, cluster={1: member}, snapshot_log_bytes=LOG_BYTES, **settings)


class Client:
    """Asks a node inside this event loop."""

    def __init__(self, node) -> None:
        self._address = parse_address(node.config.listen)

    async def __call__(self, *words):
        return await asyncio.to_thread(ask, self._address, words, 10.0)


async def check_keys(do: Client, expected: dict) -> None:
    for key, value in expected["keys"].items():
        assert await do("GET", key) == value.encode(), key
    assert await do("DBSIZE") == len(expected["keys"]) + expected.get("other_keys", 0)
    for key, deadline_ms in expected["deadlines"].items():
        assert await do("PEXPIRETIME", key) == deadline_ms
    for name, value in expected.get("settings", {}).items():
        assert as_json(await do("CONFIG", "GET", name)) in ([name, value], {name: value})
    for command, answer in expected.get("collections", ()):
        assert as_json(await do(*command)) == answer, command


def test_there_is_a_fixture_and_each_is_small():
    assert FIXTURES
    for fixture in FIXTURES:
        assert sum(path.stat().st_size for path in fixture.iterdir()) < FIXTURE_BYTES_MAX
        assert {path.name for path in fixture.iterdir()} == {
            "backup.balsa",
            "expected.json",
            "greetings.json",
            "node.tar.xz",
        }


@pytest.mark.slow
def test_this_version_can_make_one(tmp_path):
    make(tmp_path / "new")
    assert inspect(str(unpack(tmp_path / "new", tmp_path))).sound


@pytest.mark.slow
def test_a_data_directory_is_served_with_everything_that_was_in_it(fixture, tmp_path):
    expected = expected_of(fixture)
    data = unpack(fixture, tmp_path)

    async def scenario() -> None:
        async with serving(data, expected) as node:
            assert node.status().alarms == 0
            do = Client(node)
            await check_keys(do, expected)
            index, digest = expected["digest"]
            assert await do("RAFT", "DIGEST", index) == [index, digest.encode()]

    asyncio.run(scenario())


@pytest.mark.slow
def test_what_a_clerk_sends_again_is_not_done_twice_by_another_version(fixture, tmp_path):
    expected = expected_of(fixture)
    data = unpack(fixture, tmp_path)

    async def scenario() -> None:
        async with serving(data, expected) as node:
            do = Client(node)
            for sequence, command, reply in expected["replies"]:
                assert await do("ONCE", expected["session"], sequence, 1, *command) == reply
            await check_keys(do, expected)

    asyncio.run(scenario())


@pytest.mark.slow
def test_what_this_version_adds_to_it_is_there_after_the_next_start(fixture, tmp_path):
    expected = expected_of(fixture)
    data = unpack(fixture, tmp_path)

    async def scenario() -> None:
        async with serving(data, expected) as node:
            do = Client(node)
            await do("SET", "new", "value")
            await do("RAFT", "SNAPSHOT")
        async with serving(data, expected) as node:
            await check_keys(Client(node), {**expected, "keys": expected["keys"] | {"new": "value"}})

    asyncio.run(scenario())


def test_a_state_with_patches_is_among_them(tmp_path):
    data = unpack(HERE / "v0.3.0", tmp_path)
    state = Rdict(str(next(data.rglob("*.sst")).parent), Options(raw_mode=True))
    try:
        assert any(is_patch(stored_name(key)) for key, _ in state.items())
    finally:
        state.close()


@pytest.mark.parametrize(("name", "level", "version"), [("v0.4.0", 4, 7), ("v0.5.0", 5, 8)])
def test_a_state_with_a_checksum_and_appliers_is_among_them(tmp_path, name, level, version):
    held = inspect(str(unpack(HERE / name, tmp_path))).state.bookkeeping
    assert (held.version, held.level) == (version, level)
    assert held.checksum != 0
    assert [one.node for one in decode_appliers(held.appliers).admitted] == [1]


def test_inspect_finds_nothing_wrong_with_it(fixture, tmp_path):
    report = inspect(str(unpack(fixture, tmp_path)))
    assert report.sound


@pytest.mark.slow
def test_a_backup_is_verified_and_restored(fixture, tmp_path):
    expected = expected_of(fixture)
    file = tmp_path / "backup"
    shutil.copy(fixture / "backup.balsa", file)
    info = verify_backup(str(file)).info
    elsewhere = sum(keys for _, keys, _ in info.databases)
    assert (
        keys_among(info.keys, info.databases)
        == len(expected["keys"]) + expected.get("other_keys", 0) + elsewhere
    )
    restore(OsFiles(), str(file), str(tmp_path / "data"), 1, f"1={expected['member']}", [1])

    async def scenario() -> None:
        async with serving(tmp_path / "data", expected) as node:
            if "collections" in expected:
                await Client(node)("SCRIPT", "LOAD", SCRIPT)  # scripts are in no backup
            await check_keys(Client(node), expected)

    asyncio.run(scenario())
