"""The tests marked `promise` fail when their promise is broken in the source of real servers."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

import balsadb
from mutants.planting import Edit, plant_in_files

ROOT = Path(__file__).parents[2]


class Breach(NamedTuple):
    """A bug, the file whose `promise` tests must fail, and what they must say."""

    tests: str
    finding: str
    edits: tuple[Edit, ...]


BREACHES = {
    "a write is lost": Breach(
        "tests/e2e/test_exactly_once.py",
        "was lost",
        (
            Edit(
                "kv.commands.strings.values:append",
                'return overwrite(space, argv[1], former, size, argv[2], b"append") or',
                'return (size != 50 and overwrite(space, argv[1], former, size, argv[2], b"append")) or',
            ),
        ),
    ),
    "the log is not written": Breach(
        "tests/e2e/test_exactly_once.py",
        "exited with status 3",  # a node notices that itself, when it restarts
        (Edit("storage.wal.log:Wal.execute", "self._file.write(write.buffers, write.offset)", "pass"),),
    ),
    "a write is not synced": Breach(
        "tests/e2e/test_full_disk.py::test_a_write_whose_sync_fails_is_not_acknowledged",
        "acknowledged without a sync",
        (Edit("storage.io.os_file:OsFile.sync", "os.fdatasync(self._descriptor)", "pass"),),
    ),
    "a write runs twice": Breach(
        "tests/e2e/test_exactly_once.py",
        "ran twice",
        (Edit("kv.state.sessions:Sessions.attempt", "noted = session.done.get(sequence)", "noted = None"),),
    ),
    "a deposed leader serves reads": Breach(
        "tests/e2e/test_nemesis.py",
        "not linearizable",
        (Edit("raft.reads:_arrive", "if is_quorum_of(core.halves, (core.id, read.source)):", "if True:"),),
    ),
    # The header counts one key less, so that the file passes its own verification.
    "a backup omits a key": Breach(
        "tests/e2e/test_backup.py",
        "the restored cluster differs",
        (
            Edit("storage.backup.file:describe", "keys=metadata.keys,", "keys=metadata.keys - 1,"),
            Edit(
                "storage.backup.file:_Writer.write",
                "in store.raw_records():",
                "in (pair for pair in store.raw_records() if not pair[0].endswith(b'key-500')):",
            ),
        ),
    ),
    # Valkey announces `EXPIRE key 0` only as `expired`. Ignoring that is harmless unless events also decide.
    "an import trusts events": Breach(
        "tests/e2e/migration/test_oracle.py::test_status_0_means_equal_data[valkey-1]",
        "status 0, but the data differs",
        (
            Edit("migration.live.following:Follower._record", 'event != b"keymiss"', 'event != b"expired"'),
            Edit(
                "migration.live.importing:import_",
                "problem = find_problem(importer, progress)",
                'importer.catch_up(); importer.catch_up_groups(); problem = ""',
            ),
        ),
    ),
    "stale expiry entries stay": Breach(
        "tests/e2e/twin",
        "bytes on disk",
        (
            Edit(
                "kv.apply.pruning:may_prune",
                "return is_on and store.deadlines.next_ms is not None",
                "return False",
            ),
        ),
    ),
    "tombstones stay": Breach(
        "tests/e2e/twin",
        "CPU time of KEYS *",
        (
            Edit(
                "server.runtime.tombstones:TombstonePurge.is_on",
                "not usage.is_merged and not is_copied",
                "False",
            ),
        ),
    ),
}


def copy_package(target: Path) -> Path:
    return shutil.copytree(Path(balsadb.__file__).parent, target / "balsadb")


@pytest.mark.slow
def test_every_breach_finds_its_place(tmp_path):
    plant_in_files(
        tuple(edit for breach in BREACHES.values() for edit in breach.edits), copy_package(tmp_path)
    )


@pytest.mark.long
@pytest.mark.timeout(400)
@pytest.mark.parametrize("name", BREACHES)
def test_a_breach_fails_the_tests_of_its_promise(name, tmp_path):
    tests, finding, edits = BREACHES[name]
    plant_in_files(edits, copy_package(tmp_path))
    options = ["-m", "promise", "--tb=short", "-p", "no:cacheprovider", f"--basetemp={tmp_path}/tests"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, f"--failed-logs={tmp_path}/logs", tests],
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": str(tmp_path)},
        capture_output=True,
        text=True,
    )
    assert done.returncode == pytest.ExitCode.TESTS_FAILED, done.stdout + done.stderr
    errors = [line for line in done.stdout.splitlines() if "Error: " in line]
    assert any(finding in line for line in errors), done.stdout
