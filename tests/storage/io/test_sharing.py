"""How processes count each other on a file system."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from balsadb.storage.io.sharing import DiskShare, top_directory

pytestmark = pytest.mark.needs("Linux")

HOLDER = """
import sys
from balsadb.storage.io.sharing import DiskShare
DiskShare(sys.argv[1]).look(True)
print(flush=True)
sys.stdin.read()
"""


def count(*shares: DiskShare) -> list[int]:
    for share in 2 * shares:
        share.look(True)
    return [share.sharers for share in shares]


def test_those_that_take_part_count_each_other_and_no_others(tmp_path):
    (tmp_path / "other").mkdir()
    shares, elsewhere = [DiskShare(str(tmp_path)) for _ in range(7)], DiskShare(str(tmp_path / "other"))
    assert count(*shares, elsewhere) == [7] * 7 + [1]
    os.close(os.open(tmp_path, os.O_RDONLY))  # as a sync of the directory does
    shares[0].look(False)
    shares[1].close()
    assert (shares[0].sharers, count(*shares[2:])) == (1, [5] * 5)
    for share in (*shares, elsewhere):
        share.close()


@pytest.mark.slow
def test_a_killed_process_counts_no_more(tmp_path):
    share, line = DiskShare(str(tmp_path)), [sys.executable, "-c", HOLDER, tmp_path]
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        other.stdout.readline()
        assert count(share) == [2]
        other.kill()
    assert count(share) == [1]
    share.close()


def test_without_a_lock_a_process_has_the_whole_disk(tmp_path):
    assert count(DiskShare(str(tmp_path / "missing"))) == [1]


def test_directories_of_one_file_system_have_one_top(tmp_path):
    (tmp_path / "a/b").mkdir(parents=True)
    (tmp_path / "link").symlink_to("/proc/sys")
    assert top_directory(str(tmp_path / "a/b")) == top_directory(str(tmp_path))
    assert top_directory(str(tmp_path / "link")) == "/proc"
