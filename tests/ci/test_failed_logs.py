"""The logs of a failed test's servers are kept, and no others."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
CONFTEST = """
from failed_logs import FailedLogs

def pytest_configure(config):
    config.pluginmanager.register(FailedLogs(config.rootpath / "kept"))
"""
SAMPLE = """
import contextlib, pytest
from balsadb.testing import LocalCluster

@contextlib.contextmanager
def logging(text):
    with contextlib.closing(LocalCluster(nodes=1)) as cluster:
        cluster.nodes[1].log_path.write_text(text)
        yield

@pytest.fixture(scope="module")
def shared():
    with logging("shared"):
        yield

def test_passes(shared):
    with logging("of a test that passed"):
        pass

def test_fails(shared, tmp_path):
    (tmp_path / "other.log").write_text("started by hand")
    with logging("closed before the report"):
        assert False

def test_closes_the_shared_cluster(shared):
    pass
"""


@pytest.mark.slow
def test_own_shared_and_other_servers_logs_are_kept(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", f"--basetemp={tmp_path}/temporary"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(TESTS)},
        capture_output=True,
        text=True,
    )
    assert "1 failed, 2 passed" in done.stdout, done.stdout + done.stderr
    assert f"servers are in {tmp_path / 'kept'}" in done.stdout
    assert "node-1.log: closed before the report" in done.stdout
    assert "other.log: started by hand" in done.stdout
    kept = {log.read_text() for log in (tmp_path / "kept").rglob("*.log")}
    assert kept == {"shared", "started by hand", "closed before the report"}
