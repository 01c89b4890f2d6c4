"""A short soak test, from its command line."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from installed import require_package


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_short_run_checks_every_load_and_finds_nothing(tmp_path):
    for package in ("celery", "rq", "psutil", "matplotlib"):
        require_package(package)
    flags = ["--minutes", "0.25", "--fault-seconds", "5", "--seed", "3", "--out", os.fspath(tmp_path)]
    flags += ["--only", "faults"]
    environment = {**os.environ, "PYTHONPATH": os.fspath(Path(__file__).parents[1])}
    run = subprocess.run(
        [sys.executable, "-m", "soak", *flags], env=environment, capture_output=True, text=True
    )
    assert run.returncode == 0, run.stdout + run.stderr
    assert re.search(r"^faults +[1-9]", run.stdout, re.MULTILINE)
    assert re.search(r"^Celery \(proxy\) +[1-9]", run.stdout, re.MULTILINE)
    assert re.search(r"^longest stall of the event loop.*\nnode 1 +[1-9]", run.stdout, re.MULTILINE)
    assert {"report.txt", "processes.svg", "files.svg"} <= set(os.listdir(tmp_path))
    assert "event=started" in (tmp_path / "logs" / "node-1.log").read_text()
