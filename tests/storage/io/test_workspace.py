"""Temporary directories of commands: those of killed ones go, and no others."""

import os

from balsadb.storage.io.workspace import workspace


def test_an_abandoned_directory_goes_and_one_in_use_stays(tmp_path):
    for name in (".balsadb-backup-0123456789abcdef/incoming", ".balsadb-mine", "kept/inner"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / ".balsadb-backup-ffffffffffffffff").symlink_to(tmp_path / "kept")
    others = {".balsadb-mine", "kept", ".balsadb-backup-ffffffffffffffff"}
    with workspace(str(tmp_path), "backup") as first, workspace(str(tmp_path), "restore") as second:
        assert set(os.listdir(tmp_path)) == others | {os.path.basename(first), os.path.basename(second)}
    assert set(os.listdir(tmp_path)) == others
    assert os.listdir(tmp_path / "kept") == ["inner"]
