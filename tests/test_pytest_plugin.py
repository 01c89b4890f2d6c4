"""The fixtures that users' tests get."""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
SECOND = """
import redis

def test_the_next_test_has_an_empty_and_whole_cluster(balsadb_redis_url, balsadb_cluster):
    assert redis.Redis.from_url(balsadb_redis_url).dbsize() == 0
    assert all(node.pid for node in balsadb_cluster.nodes.values())
"""


@pytest.mark.slow
def test_the_example_of_the_manual_passes(tmp_path):
    text = (ROOT / "docs" / "client.md").read_text()
    example = next(block for block in text.split("```") if "balsadb_kill_leader):" in block)
    (tmp_path / "test_shop.py").write_text(example.partition("\n")[2] + SECOND)
    plugin = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]["pytest11"][
        "balsadb"
    ]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", plugin]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=300)
    assert "2 passed" in done.stdout, done.stdout
