"""Only a checksum or a contradiction proves damage; everything else names its cause and removes nothing."""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
import sys

import pytest
from state_kit import make_state

from balsadb.errors import DataError, StorageError
from balsadb.storage.io.failures import failure, state_failure
from balsadb.storage.state.rocksdb import StateStore

STATE = "/d/group-0/state/1"
FILE = f"{STATE}/8.sst"
REFUSED = {
    "No space left on device": f"IO error: No space left on device: While appending: {FILE}: "
    "No space left on device",
    "Disk quota exceeded": f"IO error: While fsync: {FILE}: Disk quota exceeded",
    "File too large": "File too large (os error 27)",
    "Permission denied": f"IO error: While open a file for random read: {FILE}: Permission denied",
    "Too many open files": "Invalid argument: Found options incompatible with filesystem: IO error: "
    "While open a file for random read: /d/group-0/state/1/CURRENT: Too many open files",
    "Read-only file system": f"IO error: while open a file for lock: {FILE}: Read-only file system",
    "Input/output error": f"Corruption: IO error: While pread offset 8 len 5: {FILE}: Input/output error  "
    f"The file {STATE}/MANIFEST-000005 may be corrupted.",
    "Cannot allocate memory": f"IO error: While mmap: {FILE}: Cannot allocate memory",
    "Stall": "Incomplete: Write stall",
}
"""What RocksDB says, by the cause that must reach the operator."""
DAMAGED = [
    f"Corruption: block checksum mismatch: stored = 2, computed = 3, type = 4  in {FILE} offset 4 size 39",
    f"Corruption: Bad table magic number: expected 1, found 2 in {FILE}",
    "Corruption: BlockBasedTable: unlocked block is broken",
    f"Corruption: Sst file size mismatch: {FILE}. Expected 100139, actual size 0",
]


@pytest.mark.parametrize("cause", REFUSED)
def test_what_the_system_refuses_is_no_damage(cause):
    error = state_failure("open", STATE, REFUSED[cause])
    assert type(error) is StorageError
    assert cause.lower() in str(error).lower()
    assert "damaged" not in str(error)
    assert "Move" not in str(error)


@pytest.mark.parametrize("said", DAMAGED)
def test_what_a_checksum_or_a_contradiction_proves_is_damage(said):
    error = state_failure("open", STATE, said)
    assert isinstance(error, DataError)
    assert "Move the directory /d/group-0/state away, but keep it" in error.remedy


def test_the_name_of_a_directory_proves_nothing():
    """Users choose it."""
    path = "/d/Corruption: while lock file/state/1"
    assert "in use" not in str(
        state_failure("open", path, f"IO error: While fsync: {path}/1.sst: Disk quota exceeded")
    )
    path = "/d/No space left on device/state/1"
    assert isinstance(state_failure("open", path, f"Corruption: bad block in {path}/1.sst"), DataError)


def test_a_table_of_a_later_version_is_no_damage():
    error = state_failure(
        "open", "/d/state/1", f"Corruption: Corrupt or unsupported format_version: 9 in {FILE}"
    )
    assert isinstance(error, DataError)
    assert error.remedy == "Start the version of BalsaDB that wrote it"


@pytest.mark.parametrize(
    "number", [errno.ENOSPC, errno.EDQUOT, errno.EACCES, errno.EMFILE, errno.EROFS, errno.EIO]
)
def test_a_refused_file_operation_says_what_to_do(number):
    said = str(failure("write", "/d/META", OSError(number, os.strerror(number))))
    assert said.startswith(f"/d/META: could not write: {os.strerror(number)}; ")


def test_a_read_only_directory_is_first_blamed_on_the_unit():
    said = str(failure("write", "/d/META", OSError(errno.EROFS, os.strerror(errno.EROFS))))
    assert said.index("ReadWritePaths=") < said.index("disk")


def test_an_unknown_cause_is_named():
    assert str(failure("read", "/d", OSError(errno.ELOOP, "loops"))) == "/d: could not read: loops"


LIMITS = {
    "a full disk": ("resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))", "File too large"),
    "no descriptor left": (
        "n = os.dup(0); resource.setrlimit(resource.RLIMIT_NOFILE, (n + 5, n + 5))",
        "Too many open files",
    ),
    "another user's files": (
        "os.setgid(65534); os.setuid(65534)" if os.geteuid() == 0 else "os.chmod(path, 0o500)",
        "Permission denied",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("situation", LIMITS)
def test_a_sound_state_that_can_t_be_opened_is_opened_once_the_cause_is_gone(situation, tmp_path):
    limit, cause = LIMITS[situation]
    path = make_state(tmp_path / "state", {b"a": b"1"})
    script = f"""
import encodings.idna, os, pickle, resource, sys
from balsadb.errors import StorageError
from balsadb.storage.state.rocksdb import StateStore
path = sys.argv[1]
{limit}
try:
    StateStore(path)
except StorageError as error:
    print(error)
"""
    told = subprocess.run([sys.executable, "-c", script, path], capture_output=True, text=True, timeout=60)
    assert cause in told.stdout, told
    os.chmod(path, 0o700)
    again = StateStore(str(path))
    assert again.get(b"a") == (b"1", 7, 0)
    again.close()


def test_a_table_that_another_file_names_and_that_is_gone_is_damage(tmp_path):
    path = make_state(tmp_path / "state", {b"a": b"1"})
    for name in path.glob("*.sst"):
        name.unlink()
    with pytest.raises(DataError, match="the state is damaged"):
        StateStore(str(path))
    shutil.rmtree(path)
