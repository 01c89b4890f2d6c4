"""The space of removed files goes back bit by bit, never while they may be wanted."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

import pytest

from balsadb.storage.io import space
from balsadb.storage.io.files import OsFiles
from balsadb.storage.io.space import STEP_BYTES, SpaceKeeper, open_whole, remove_gently
from kit.waiting import wait_until

CONTENT = os.urandom(3 * STEP_BYTES + 7)


@pytest.fixture
def freed(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The lengths that files were cut to."""
    lengths: list[int] = []
    truncate = os.ftruncate

    def note(descriptor: int, length: int) -> None:
        assert os.fstat(descriptor).st_nlink == 0, "a file that has a name must stay whole"
        lengths.append(length)
        truncate(descriptor, length)

    monkeypatch.setattr(os, "ftruncate", note)
    monkeypatch.setattr(space, "LOOK_SECONDS", 0.005)
    return lengths


IN_STEPS = [2 * STEP_BYTES + 7, STEP_BYTES + 7, 7]


@pytest.mark.needs("Linux")
def test_a_removed_file_shrinks_step_by_step_when_its_name_is_durably_gone(
    tmp_path: Path, freed: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "old").write_bytes(CONTENT)
    freed_at_sync: list[int] = []
    sync = OsFiles.sync_directory

    def note(files: OsFiles, path: str) -> None:
        assert not os.path.exists(tmp_path / "old")
        freed_at_sync.append(len(freed))
        sync(files, path)

    monkeypatch.setattr(OsFiles, "sync_directory", note)
    remove_gently(OsFiles(), f"{tmp_path}/old")
    assert freed == IN_STEPS
    assert freed_at_sync == [0]


def test_a_file_that_other_code_removes_is_freed_in_steps(tmp_path: Path, freed: list[int]) -> None:
    (tmp_path / "1.sst").write_bytes(CONTENT)
    (tmp_path / "other").write_bytes(CONTENT)
    keeper = SpaceKeeper(str(tmp_path), ".sst", 10)
    wait_until(lambda: "1.sst" in keeper.names, 20)
    (tmp_path / "1.sst").unlink()
    (tmp_path / "other").unlink()
    wait_until(lambda: freed == IN_STEPS and not keeper.names, 20)
    keeper.close()


def test_a_file_with_another_name_stays_whole(tmp_path: Path, freed: list[int]) -> None:
    (tmp_path / "1.sst").write_bytes(CONTENT)
    keeper = SpaceKeeper(str(tmp_path), ".sst", 10)
    wait_until(lambda: "1.sst" in keeper.names, 20)
    os.link(tmp_path / "1.sst", tmp_path / "copy")
    (tmp_path / "1.sst").unlink()
    wait_until(lambda: not keeper.names, 20)
    keeper.close()
    assert (tmp_path / "copy").read_bytes() == CONTENT
    assert not freed


def test_a_file_that_another_process_reads_stays_whole(tmp_path: Path, freed: list[int]) -> None:
    path = tmp_path / "1.sst"
    path.write_bytes(CONTENT)
    with open_whole(str(path)) as file:
        remove_gently(OsFiles(), str(path))
        assert file.read() == CONTENT
    assert not freed


def test_a_file_that_is_being_freed_is_gone_for_a_new_reader(tmp_path: Path) -> None:
    """Its name may be there for a moment after it was opened."""
    path = tmp_path / "1.sst"
    path.write_bytes(CONTENT)
    with open(path, "r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        with pytest.raises(FileNotFoundError):
            open_whole(str(path))
    open_whole(str(path)).close()


@pytest.mark.slow
def test_no_more_files_are_held_than_allowed_and_none_after_the_end(tmp_path: Path) -> None:
    for number in range(5):
        (tmp_path / f"{number}.sst").write_bytes(b"x")
    before = set(os.listdir("/dev/fd"))
    keeper = SpaceKeeper(str(tmp_path), ".sst", 3)
    wait_until(lambda: len(keeper.names) == 3, 20)
    keeper.close()
    assert not keeper.names
    assert set(os.listdir("/dev/fd")) <= before
