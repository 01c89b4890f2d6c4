"""The programs of docs/client.md and docs/recipes.md, run as they stand."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from balsadb.testing import LocalCluster
from operations_page import Block, read

pytestmark = pytest.mark.long

DOCS = Path(__file__).parents[2] / "docs"
PROGRAMS = [
    "\n".join(block.lines)
    for page in ("client.md", "recipes.md")
    for block in read((DOCS / page).read_text())
    if isinstance(block, Block)
    and block.language == "python"
    and not any(line.startswith("def test_") for line in block.lines)
]
"""tests/test_pytest_plugin.py runs the examples for pytest."""
SERVERS = "127.0.0.1:7001-7003"


def test_the_programs_of_the_page():
    assert len(PROGRAMS) >= 3
    with LocalCluster(1) as cluster:
        cluster.wait_ready()
        for program in PROGRAMS:
            text = program.replace(SERVERS, cluster.servers[0])
            assert text != program or "LocalCluster" in program
            done = subprocess.run([sys.executable, "-c", text], capture_output=True, text=True, timeout=60)
            assert (done.returncode, done.stderr) == (0, "")
