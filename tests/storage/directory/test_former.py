"""A data directory that is set aside opens as a new one, wherever the move was interrupted."""

import pytest
from msgspec.structs import replace

from balsadb.errors import StorageError, UsageError
from balsadb.storage.directory import former
from balsadb.storage.directory.datadir import DataDirectory
from balsadb.storage.io.files import OsFiles


class Interrupted(OsFiles):
    def __init__(self, renames: int) -> None:
        super().__init__()
        self.renames = renames

    def rename(self, old: str, new: str) -> None:
        if not self.renames:
            raise StorageError("interrupted")
        self.renames -= 1
        super().rename(old, new)


def make(path, node: int, admitted: bool = True) -> None:
    directory = DataDirectory.open(str(path), OsFiles(), node, "")
    directory.update_meta(replace(directory.meta, admitted=admitted))
    directory.close()
    (path / "group-0").mkdir()
    (path / "group-0/data").write_text(str(node))


@pytest.mark.parametrize("renames", [0, 1])
def test_an_interrupted_move_is_completed_or_has_no_effect(tmp_path, renames):
    make(tmp_path, 1)
    former.set_aside(str(tmp_path), OsFiles())
    make(tmp_path, 2)
    with pytest.raises(StorageError):
        former.set_aside(str(tmp_path), Interrupted(renames))
    meta = former.read_identity(str(tmp_path), OsFiles())
    assert (meta is None) == bool(renames)
    assert (tmp_path / ("former" if renames else "") / "group-0/data").read_text() == "2"
    assert (tmp_path / "group-0").exists() != bool(renames)


def test_a_node_that_never_voted_does_not_displace_the_data_that_was_kept(tmp_path):
    make(tmp_path, 1)
    former.set_aside(str(tmp_path), OsFiles())
    make(tmp_path, 2, admitted=False)
    assert former.set_aside(str(tmp_path), OsFiles()) is None
    assert sorted(path.name for path in tmp_path.iterdir()) == ["LOCK", "former"]
    assert (tmp_path / "former/group-0/data").read_text() == "1"


def test_the_directory_of_a_running_node_stays(tmp_path):
    directory = DataDirectory.open(str(tmp_path), OsFiles(), 1, "")
    with pytest.raises(UsageError):
        former.set_aside(str(tmp_path), OsFiles())
    directory.close()
    assert former.read_identity(str(tmp_path), OsFiles()).node_id == 1
