"""The shards that each release has written find each other again, and their backup has all their data."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from balsadb.kv.protocol.features import OLDEST_SERVED
from balsadb.storage.backup.file import verify_backup, write_backup
from balsadb.storage.backup.of_directories import join_directories
from balsadb.storage.backup.restore import restore
from balsadb.storage.io.files import OsFiles
from compatibility.make_shards import at_a_shard, back_up_all, make_shards, start, through_a_clerk
from compatibility.named_shards import HOME, address_of, named_shards
from compatibility.recording import LOG_BYTES, MEMBER, expected_of, serving
from installed import unpack

pytestmark = pytest.mark.slow
FIXTURES = sorted(Path(__file__).parent.glob("*/shards"))
each_fixture = pytest.mark.parametrize("fixture", FIXTURES, ids=lambda path: path.parent.name)


def check(server: str, rows: list) -> None:
    for database in {row[0] for row in rows}:
        wanted = [row for row in rows if row[0] == database]
        assert through_a_clerk(server, database, [command for _, command, _ in wanted]) == wanted


def check_backup(file: Path, data: Path, rows: list) -> None:
    verify_backup(str(file))
    restore(OsFiles(), str(file), str(data), 1, f"1={MEMBER}", [1])

    async def scenario() -> None:
        async with serving(data) as node:
            await asyncio.to_thread(check, node.config.listen, rows)

    asyncio.run(scenario())


@each_fixture
def test_the_data_directories_serve_together(fixture, tmp_path):
    expected = expected_of(fixture)
    unpack(fixture / "nodes.tar.xz", tmp_path)
    with named_shards(tmp_path, expected["shards"], LOG_BYTES) as shards:
        start(*shards.values())
        for shard, digest in expected["digests"].items():
            assert at_a_shard(shard, 0, "RAFT", "DIGEST", str(digest[0])) == digest
        # These include writes that sessions repeat, which must not change the answers below.
        for shard, database, command, reply in expected["direct"]:
            assert at_a_shard(shard, database, *command.split()) == reply, (shard, database, command)
        check(address_of(expected["shards"][-1]), expected["answers"])

        assert at_a_shard(HOME, 0, "ACL", "SETUSER", "new") == "OK"
        for shard in shards:
            status = at_a_shard(shard, 0, "RAFT", "STATUS")
            assert dict(zip(status[::2], status[1::2], strict=True))["feature_level"] >= OLDEST_SERVED
            assert "new" in at_a_shard(shard, 0, "ACL", "USERS")
        back_up_all(tmp_path / "backup", shards)
    check_backup(tmp_path / "backup", tmp_path / "restored", expected["answers"])


@each_fixture
def test_the_backup_is_restored_as_one_cluster(fixture, tmp_path):
    expected = expected_of(fixture)
    check_backup(fixture / "backup.balsa", tmp_path / "data", expected["answers"] + expected["restored"])


@each_fixture
def test_the_data_directories_are_restored_as_one_cluster(fixture, tmp_path):
    expected = expected_of(fixture)
    unpack(fixture / "nodes.tar.xz", tmp_path)
    directories = [str(meta.parent) for meta in tmp_path.rglob("META")]
    with join_directories(directories, (), str(tmp_path), pytest.fail) as joined:
        assert joined.doubts == []
        write_backup(str(tmp_path / "backup"), joined.state, 0)
    check_backup(tmp_path / "backup", tmp_path / "data", expected["answers"] + expected["restored"])


@pytest.mark.parametrize("fixture", [path for path in FIXTURES if path.parent.name != "v0.5.0"])
def test_the_partial_backup_has_the_other_shards(fixture, tmp_path):
    file = fixture / "partial.balsa"
    assert [shard.name for shard in verify_backup(str(file)).info.missing] == ["split"]
    rows = [row for row in expected_of(fixture)["answers"] if row[0] != 1]
    check_backup(file, tmp_path / "data", [*rows, [1, "DBSIZE", 0]])


@pytest.mark.extra
def test_this_version_can_make_one(tmp_path):
    make_shards(tmp_path / "new")
    test_the_data_directories_serve_together(tmp_path / "new", tmp_path)
    test_the_backup_is_restored_as_one_cluster(tmp_path / "new", tmp_path)
