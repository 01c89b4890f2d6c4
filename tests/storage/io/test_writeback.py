"""What others write goes to the disk bit by bit while it grows; afterwards nothing is held or looked at."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from balsadb.storage.io import writeback
from balsadb.storage.io.writeback import FOLLOWED_MAX, HANDED_BYTES, Writeback
from kit.waiting import wait_until


class Merging:
    """A writer of files, and what of them was handed over: name, first byte, length."""

    follower: Writeback

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.goes_on = threading.Event()
        self.handed: list[tuple[str, int, int]] = []

    def hand_over(self, descriptor: int, begin: int, length: int, flags: int) -> int:
        name = os.path.basename(os.readlink(f"/proc/self/fd/{descriptor}"))
        self.handed.append((name, begin, length))
        return 0

    def write(self, name: str, length: int) -> None:
        with open(self.directory / name, "ab") as file:
            file.write(bytes(length))

    @property
    def open_files(self) -> int:
        links = []
        for descriptor in os.listdir("/proc/self/fd"):
            try:
                links.append(os.readlink(f"/proc/self/fd/{descriptor}"))
            except FileNotFoundError:  # the one that listed them
                continue
        return sum(link.startswith(str(self.directory)) for link in links)


@pytest.fixture
def merging(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Merging]:
    merging = Merging(tmp_path)
    merging.write("before.sst", HANDED_BYTES)
    monkeypatch.setattr(writeback, "sync_file_range", lambda: merging.hand_over)
    merging.follower = Writeback(str(tmp_path), ".sst", merging.goes_on.is_set)
    merging.goes_on.set()
    merging.follower.look()
    yield merging
    merging.follower.close()
    assert merging.open_files == 0


@pytest.mark.needs("/proc")
def test_a_file_that_grows_is_handed_over_piece_by_piece_and_each_byte_once(merging: Merging) -> None:
    for piece in range(3):
        merging.write("new.sst", HANDED_BYTES)
        wait_until(lambda piece=piece: len(merging.handed) == piece + 1, 20)  # type: ignore[misc]
    assert merging.handed == [("new.sst", piece * HANDED_BYTES, HANDED_BYTES) for piece in range(3)]


@pytest.mark.needs("/proc")
def test_other_files_are_left_alone(merging: Merging) -> None:
    merging.write("before.sst", 1)
    merging.write("LOG", 1)
    merging.write("new.sst", 1)
    wait_until(lambda: bool(merging.handed), 20)
    assert merging.handed == [("new.sst", 0, 1)]


@pytest.mark.needs("/proc")
def test_few_files_are_held_open_however_many_are_written(merging: Merging) -> None:
    for number in range(3 * FOLLOWED_MAX):
        merging.write(f"{number}.sst", 1)
        wait_until(lambda number=number: len(merging.handed) == number + 1, 20)  # type: ignore[misc]
        assert merging.open_files <= FOLLOWED_MAX + 1


@pytest.mark.needs("/proc")
def test_no_file_is_held_open_after_the_writing_has_ended(merging: Merging) -> None:
    merging.write("new.sst", 1)
    wait_until(lambda: merging.open_files == 1, 20)
    merging.goes_on.clear()
    wait_until(lambda: merging.open_files == 0, 20)


@pytest.mark.needs("/proc")
def test_a_file_that_vanishes_is_no_reason_to_end(
    merging: Merging, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    gone: list[str] = []
    open_ = os.open

    def fail_once(path: str, flags: int) -> int:
        if path.startswith(str(tmp_path)) and not gone:
            gone.append(path)
            raise FileNotFoundError(path)
        return open_(path, flags)

    monkeypatch.setattr(os, "open", fail_once)
    merging.write("new.sst", 1)
    wait_until(lambda: bool(gone), 20)
    merging.follower.look()
    merging.write("newer.sst", 1)
    wait_until(lambda: bool(merging.handed), 20)


@pytest.mark.needs("Linux")
def test_the_system_takes_what_is_handed_over(tmp_path: Path) -> None:
    call = writeback.sync_file_range()
    assert call is not None
    with open(tmp_path / "file", "wb") as file:
        file.write(bytes(HANDED_BYTES))
        file.flush()
        assert call(file.fileno(), 0, HANDED_BYTES, writeback.WRITE) == 0
