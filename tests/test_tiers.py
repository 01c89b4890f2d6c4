"""`make test` and `make test-rest` together run every short test, and none twice."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).parent
SAMPLE = """
import pytest

def test_fast(): pass

@pytest.mark.slow
def test_slow(): pass

@pytest.mark.parametrize("size", [1, 2])
@pytest.mark.parametrize("seed", [7, 8])
def test_repeated(seed, size): pass

@pytest.mark.oracle
@pytest.mark.extra
@pytest.mark.parametrize("seed", [pytest.param(1, marks=pytest.mark.long), 2, 3])
def test_oracle(seed): pass
"""


@pytest.mark.slow
def test_the_first_tier_has_one_seed_and_the_rest_has_the_others(tmp_path):
    def selected(*options):
        line = [sys.executable, "-m", "pytest", "-p", "conftest", "--collect-only", "-q", *options]
        variables = os.environ | {"PYTHONPATH": str(TESTS)}
        done = subprocess.run(line, cwd=tmp_path, env=variables, capture_output=True, text=True, check=True)
        return {one.partition("::test_")[2] for one in done.stdout.splitlines() if "::test_" in one}

    (tmp_path / "test_sample.py").write_text(SAMPLE)
    assert selected("-m", "first") == {"fast", "repeated[7-1]", "repeated[7-2]", "oracle[2]"}
    assert selected("-m", "not long", "--rest") == {"slow", "repeated[8-1]", "repeated[8-2]", "oracle[3]"}
