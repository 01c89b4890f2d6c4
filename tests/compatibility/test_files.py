"""Rule 1 of docs/compatibility.md: what every version has written is read by this one, nothing is missing."""

from __future__ import annotations

import asyncio
import re
import shutil
import tarfile
from contextlib import closing
from pathlib import Path

import pytest
from rocksdict import Options, Rdict

import installed
from balsadb.kv.protocol.features import OLDEST_SERVED
from balsadb.kv.store.databases import keys_among
from balsadb.kv.store.key_encoding import is_patch
from balsadb.replica.recovery.appliers import decode_appliers
from balsadb.storage.backup.file import verify_backup
from balsadb.storage.backup.restore import restore
from balsadb.storage.io.files import OsFiles
from balsadb.storage.repair.inspect import inspect
from balsadb.storage.state.checkpoint_batch import stored_name
from compatibility.make import SCRIPT, make
from compatibility.recording import Client, as_json, expected_of, serving

HERE = Path(__file__).parent
FIXTURES = sorted(path for path in HERE.iterdir() if (path / "expected.json").exists())
FIXTURE_BYTES_MAX = 48 * 1024
BEFORE_INDEXES = {"v0.1.0", "v0.2.0", "v0.3.0", "v0.4.0"}
"""These have neither indexes nor shards."""
BEFORE_ANCESTORS = {*BEFORE_INDEXES, "v0.5.0"}


@pytest.fixture(params=FIXTURES, ids=lambda path: path.name)
def fixture(request) -> Path:
    return request.param


def unpack(fixture: Path, target: Path) -> Path:
    installed.unpack(fixture / "node.tar.xz", target)
    return target / "data"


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
        parts = {fixture: {"greetings.json", "node.tar.xz"}}
        if fixture.name not in BEFORE_INDEXES:
            parts[fixture] |= {"indexes", "shards"}
            parts |= {fixture / "indexes": {"node.tar.xz"}, fixture / "shards": {"nodes.tar.xz"}}
        if fixture.name not in BEFORE_ANCESTORS:
            parts[fixture].add("ancestors")
            parts[fixture / "shards"].add("partial.balsa")
            parts[fixture / "ancestors"] = {"node.tar.xz"}
        for part, names in parts.items():
            assert sum(path.stat().st_size for path in part.iterdir() if path.is_file()) < FIXTURE_BYTES_MAX
            assert {path.name for path in part.iterdir()} == {"backup.balsa", "expected.json", *names}


def test_no_fixture_names_a_path_of_the_machine_that_made_it():
    files = [path for fixture in FIXTURES for path in fixture.rglob("*") if path.is_file()]
    contents = {str(path): path.read_bytes() for path in files}
    for path in HERE.rglob("*.tar.xz"):
        with tarfile.open(path) as archive:
            contents |= {
                f"{path}:{one.name}": archive.extractfile(one).read() for one in archive if one.isfile()
            }
    paths = re.compile(rb"/(tmp|home|root|var|work|Users|private)/")
    assert [name for name, content in contents.items() if paths.search(content)] == []


@pytest.mark.slow
@pytest.mark.parametrize("name", [path.name for path in FIXTURES if path.name not in BEFORE_INDEXES])
def test_every_data_directory_has_a_state_and_later_writes_in_its_log(name, tmp_path):
    for archive in (HERE / name).rglob("*.tar.xz"):
        installed.unpack(archive, tmp_path / archive.parent.name)
        for data in (tmp_path / archive.parent.name).iterdir():
            report = inspect(str(data))
            assert report.sound
            assert report.state.bookkeeping.index + 5 <= report.log.last_index, data


@pytest.mark.slow
def test_this_version_can_make_one(tmp_path):
    make(tmp_path / "new")
    assert inspect(str(unpack(tmp_path / "new", tmp_path))).sound


@pytest.mark.oracle
def test_a_data_directory_is_served_with_everything_that_was_in_it(fixture, tmp_path):
    expected = expected_of(fixture)
    data = unpack(fixture, tmp_path)

    async def scenario() -> None:
        async with serving(data, expected["member"]) as node:
            assert node.status().alarms == 0
            do = Client(node)
            await check_keys(do, expected)
            assert node.replica.machine.level >= OLDEST_SERVED
            index, digest = expected["digest"]
            assert await do("RAFT", "DIGEST", index) == [index, digest.encode()]

    asyncio.run(scenario())


@pytest.mark.slow
def test_what_a_clerk_sends_again_is_not_done_twice_by_another_version(fixture, tmp_path):
    expected = expected_of(fixture)
    data = unpack(fixture, tmp_path)

    async def scenario() -> None:
        async with serving(data, expected["member"]) as node:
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
        async with serving(data, expected["member"]) as node:
            do = Client(node)
            await do("SET", "new", "value")
            await do("RAFT", "SNAPSHOT")
        async with serving(data, expected["member"]) as node:
            await check_keys(Client(node), {**expected, "keys": expected["keys"] | {"new": "value"}})

    asyncio.run(scenario())


def test_a_state_with_patches_is_among_them(tmp_path):
    data = unpack(HERE / "v0.3.0", tmp_path)
    state = Rdict(str(next(data.rglob("*.sst")).parent), Options(raw_mode=True))
    try:
        assert any(is_patch(stored_name(key)) for key, _ in state.items())
    finally:
        state.close()


def test_large_values_are_apart_from_their_keys_in_a_state_and_after_a_restore(tmp_path):
    fixture = HERE / "v0.6.0"
    restore(OsFiles(), str(fixture / "backup.balsa"), str(tmp_path / "restored"), 1, "1=host:1", [1])
    for data in unpack(fixture, tmp_path), tmp_path / "restored":
        with closing(Rdict(str(next(data.rglob("*.sst")).parent), Options(raw_mode=True))) as state:
            assert state[b"cdlarge string"] == b"0123456789" * 500
            assert len(state[b"dlarge hash"]) < 100


@pytest.mark.parametrize(
    ("name", "level", "version"), [("v0.4.0", 4, 7), ("v0.5.0", 5, 8), ("v0.6.0", 6, 9), ("v0.7.0", 7, 10)]
)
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
        async with serving(tmp_path / "data", expected["member"]) as node:
            if "collections" in expected:
                await Client(node)("SCRIPT", "LOAD", SCRIPT)  # scripts are in no backup
            await check_keys(Client(node), expected)
            assert node.replica.machine.level >= OLDEST_SERVED

    asyncio.run(scenario())
