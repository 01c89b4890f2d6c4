"""At feature level 5, an index has the bytes, checksums and step counts that 0.5.0 gives it."""

import os
import subprocess
import sys

import pytest

from compatibility import indexes_log
from compatibility.releases import sources


@pytest.mark.slow
def test_level_5_indexes_documents_as_0_5_0_does(tmp_path):
    paths = sources("0.5.0", tmp_path, "tests/kv", ":(glob)tests/*.py"), tmp_path / "tests"
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, paths))}
    theirs = subprocess.check_output([sys.executable, "-P", indexes_log.__file__], env=environment, text=True)
    assert list(indexes_log.transcript()) == theirs.splitlines()
