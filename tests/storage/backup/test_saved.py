"""Backups in a directory: how they are called, which ones go, and what is found there."""

from __future__ import annotations

import json
import os
import subprocess
import time
from itertools import count
from types import SimpleNamespace

import pytest
from state_kit import RECORDS, make_state, metadata

from balsadb.errors import StorageError
from balsadb.storage.backup import places, saved
from balsadb.storage.backup.file import BLOCK_BYTES
from balsadb.storage.backup.listing import find_saved
from balsadb.storage.backup.saved import check, main, save
from balsadb.storage.state.rocksdb import StateStore

CLUSTER = "5f3a91bc"


@pytest.fixture
def state(tmp_path):
    return str(make_state(tmp_path / "state", RECORDS))


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "backups").mkdir()
    return str(tmp_path / "backups")


def names(directory: str) -> list[str]:
    return sorted(os.listdir(directory))


def at(monkeypatch, seconds: int) -> None:
    clock = SimpleNamespace(
        time_ns=lambda: seconds * 10**9, time=time.time, monotonic=time.monotonic, sleep=time.sleep
    )
    monkeypatch.setattr(saved, "time", clock)


def test_names_sort_by_time_and_the_oldest_go(state, directory, monkeypatch):
    for other in ("monday.balsa", "20200101T000000Z-00000000-1.balsa"):
        open(f"{directory}/{other}", "w").close()
    for second in range(5):
        at(monkeypatch, 1_700_000_000 + second)
        outcome = save(state, directory, CLUSTER, 2)
    assert names(directory) == [
        "20200101T000000Z-00000000-1.balsa",  # of another cluster
        "20231114T221323Z-5f3a91bc-9.balsa",
        "20231114T221324Z-5f3a91bc-9.balsa",
        "monday.balsa",
    ]
    assert outcome.path.endswith("24Z-5f3a91bc-9.balsa")
    assert check(directory, CLUSTER, 1).newest_ms == 1_700_000_004_000
    assert check(directory, "ffffffff", 1).newest_ms == 0


def test_a_new_backup_stays_when_the_clock_was_set_back(state, directory, monkeypatch):
    paths = []
    for second in (9, 8, 1, 2):
        at(monkeypatch, 1_700_000_000 + second)
        paths.append(save(state, directory, CLUSTER, 2).path)
        assert os.path.exists(paths[-1])
    assert [path for path in paths if os.path.exists(path)] == [paths[0], paths[-1]]


def test_no_backup_goes_before_the_next_one_is_whole(state, directory, monkeypatch):
    save(state, directory, CLUSTER, 1)
    before = names(directory)

    def fill(path, *arguments):
        open(path, "w").close()
        raise StorageError(f"{path}: could not write the backup: No space left on device")

    monkeypatch.setattr(places, "write_backup", fill)
    with pytest.raises(StorageError, match=f"^{directory}: could not write the backup: No space left"):
        save(state, directory, CLUSTER, 1)
    monkeypatch.undo()
    monkeypatch.setattr(places, "read_backup", lambda file, path, after_block: None)
    with pytest.raises(StorageError, match="not what is there"):
        save(state, directory, CLUSTER, 1)
    assert names(directory) == before


def test_what_a_killed_process_has_left_goes_with_the_next_backup(state, directory):
    ended = subprocess.Popen(["/bin/sh", "-c", ":"])
    ended.wait()
    parts = [f".{CLUSTER}-{node}-{process}.part" for node in (1, 2) for process in (os.getpid(), ended.pid)]
    parts.append(f".{CLUSTER}-1-{os.getppid()}.part")
    for name in parts:
        open(f"{directory}/{name}", "w").close()
    save(state, directory, CLUSTER, 1, 1)
    assert names(directory)[:-1] == sorted(parts[2:])


def test_the_disk_of_the_data_is_never_filled(state, directory, monkeypatch):
    usage = SimpleNamespace(total=100 * 2**30, free=2**30 - 1)
    monkeypatch.setattr(places.shutil, "disk_usage", lambda path: usage)
    with pytest.raises(StorageError, match="which the node needs for its data"):
        save(state, directory, CLUSTER, 1)
    assert names(directory) == []


def test_a_process_says_what_came_of_it(state, directory, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(os, "nice", lambda number: 0)
    main(["save", state, directory, CLUSTER, "3", "1"])
    made = json.loads(capsys.readouterr().out)
    assert (made["index"], os.path.getsize(made["path"])) == (9, made["length"])
    main(["check", str(tmp_path / "gone"), CLUSTER, "0"])
    assert json.loads(capsys.readouterr().out) == {
        "problem": f"{tmp_path}/gone is no directory; make it, or mount it"
    }
    main(["check", directory, CLUSTER, str(2**60)])
    assert "less is free than" in json.loads(capsys.readouterr().out)["problem"]


def test_a_read_only_directory_is_not_blamed_on_its_owner(directory, capsys, monkeypatch):
    monkeypatch.setattr(os, "nice", lambda number: 0)
    monkeypatch.setattr(os, "statvfs", lambda path: os.statvfs_result((*[4096] * 8, os.ST_RDONLY, 255)))
    main(["check", directory, CLUSTER, "0"])
    assert "ReadWritePaths=" in json.loads(capsys.readouterr().out)["problem"]


def test_all_backups_are_found_the_newest_first(state, directory, monkeypatch):
    for second in (2, 1):
        at(monkeypatch, 1_700_000_000 + second)
        save(state, directory, CLUSTER, 5)
    newest = names(directory)[-1]
    os.rename(f"{directory}/{newest}", f"{directory}/monday")
    open(f"{directory}/torn.balsa", "w").close()
    open(f"{directory}/README", "w").close()
    found = find_saved(directory)
    assert [os.path.basename(one.path) for one in found] == ["monday", names(directory)[0], "torn.balsa"]
    assert [one.info is None for one in found] == [False, False, True]


def test_the_state_is_left_as_it_was(state, directory):
    save(state, directory, CLUSTER, 1)
    store = StateStore(state, read_only=True)
    assert store.metadata is not None
    store.close()


def test_a_backup_that_may_not_be_read_is_not_taken_for_a_damaged_one(state, directory, monkeypatch):
    save(state, directory, CLUSTER, 2)

    def refuse(*_):
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr("balsadb.storage.backup.file.open", refuse, raising=False)
    (found,) = find_saved(directory)
    assert isinstance(found.failure, StorageError)
    assert "could not open: Permission denied" in str(found.failure)


def test_a_backup_that_is_not_whole_does_not_count_as_the_newest(state, directory, monkeypatch):
    for second in (1, 2, 9):
        at(monkeypatch, 1_700_000_000 + second)
        save(state, directory, CLUSTER, 5)
    at(monkeypatch, 1_700_000_003)  # the last one is of the future
    path = f"{directory}/{names(directory)[1]}"
    os.truncate(path, os.path.getsize(path) - 1)
    assert check(directory, CLUSTER, 0).newest_ms == 1_700_000_001_000
    assert check(directory, CLUSTER, 0, 1, 1_700_000_001_000).newest_ms == 0


def test_a_backup_of_another_cluster_stays_whatever_its_name(state, directory, tmp_path, monkeypatch):
    other = make_state(tmp_path / "other", RECORDS, metadata(len(RECORDS), configuration=b""))
    paths = []
    for second, copy in enumerate((str(other), state, state)):
        at(monkeypatch, 1_700_000_000 + second)
        paths.append(save(copy, directory, CLUSTER, 1).path)
    assert [os.path.exists(path) for path in paths] == [True, False, True]


def test_parts_go_before_the_free_space_is_judged(directory):
    open(f"{directory}/.{CLUSTER}-1-{os.getpid()}.part", "w").close()
    with pytest.raises(StorageError, match="less is free"):
        check(directory, CLUSTER, 2**60, 1)
    assert names(directory) == []


def test_a_backup_rests_three_times_as_long_as_it_works(tmp_path, directory, monkeypatch):
    """For each block, when it is written and when it is read again."""
    records = {b"%d" % number: bytes(BLOCK_BYTES) for number in range(5)}
    state = str(make_state(tmp_path / "large", records))
    rests: list[float] = []
    clock = SimpleNamespace(process_time=count().__next__, sleep=rests.append, time=time.time)
    monkeypatch.setattr(places, "time", clock)
    save(state, directory, CLUSTER, 1)
    assert set(rests) == {3}
    assert len(rests) >= 2 * len(records)
