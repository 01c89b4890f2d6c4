"""The files with a node's derived search data are a cache, which harms nothing when it fails."""

import errno

import pytest

from balsadb.storage.directory import search_files
from balsadb.storage.directory.search_files import SearchDirectory

RECORDS = [b"one", b"other"]


def opened(path, spare=1_000):
    directory = SearchDirectory(str(path))
    directory.limit(spare, lambda roots: [None if root == b"b" else 1 for root in roots])
    return directory


def write(path, root, records=RECORDS, size=8):
    directory = opened(path)
    directory.write(root, 0, size, records)
    directory.close()
    return directory


def names(path):
    return sorted(file.name for file in path.iterdir())


def test_a_damaged_file_has_no_records(tmp_path):
    directory = write(tmp_path, b"a")
    assert (directory.read(b"a", 0), directory.read(b"a", 1)) == (RECORDS, [])
    [file] = tmp_path.iterdir()
    data = file.read_bytes()
    flipped = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in range(len(data))]
    for damaged in *flipped, data[:-1], data[:13], bytes(len(data)):
        file.write_bytes(damaged)
        assert directory.read(b"a", 0) == []


def test_a_write_that_fails_or_does_not_fit_leaves_the_old_file(tmp_path):
    def failing():
        yield b"new"
        raise OSError(errno.ENOSPC, "no space")

    write(tmp_path, b"a")
    write(tmp_path, b"a", [b"large"], 500)
    assert write(tmp_path, b"a", failing()).read(b"a", 0) == RECORDS
    assert names(tmp_path) == ["61-0"]


@pytest.mark.parametrize(("spare", "left"), [(1_000, ["61-0"]), (0, [])])
def test_files_go_with_their_index_or_when_space_is_low(tmp_path, monkeypatch, spare, left):
    monkeypatch.setattr(search_files, "SWEEP_SECONDS", 0)
    write(tmp_path, b"a")
    write(tmp_path, b"b")
    (tmp_path / "new.tmp").touch()
    opened(tmp_path, spare).close()
    assert names(tmp_path) == left
