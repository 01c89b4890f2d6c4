"""The fixtures that users' tests get."""

import os
import shutil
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
UNRELATED = """
import sys, pytest

def test_the_loaded_modules():
    loaded = {name for name in sys.modules if name.startswith("balsadb")}
    assert loaded == {"balsadb", "balsadb.errors", "balsadb.pytest_plugin", "balsadb.version"}

@pytest.mark.parametrize("balsadb_cluster", ["db1:7001"])
def test_a_fixture_of_the_same_name(balsadb_cluster):
    assert balsadb_cluster == "db1:7001"
"""
OWN_CLUSTER = """
import pytest, redis
from balsadb.testing import LocalCluster

@pytest.fixture(scope="session")
def balsadb_cluster():
    with LocalCluster(1, password="a long enough password") as cluster:
        yield cluster

@pytest.mark.parametrize("turn", [1, 2])
def test_a_setting(balsadb_cluster, turn):
    client = redis.Redis.from_url("redis://" + balsadb_cluster.servers[0], password="a long enough password")
    assert client.config_get("hz") == {"hz": "10"}
    assert client.set("key", turn)
    client.config_set("hz", 20)
    client.client_pause(1_000_000)

@pytest.fixture(scope="module")
def outage(balsadb_cluster):
    balsadb_cluster.kill()

def test_during_an_outage(outage, balsadb_cluster):
    assert not balsadb_cluster.running
"""
MORE_FAILURES = """
import redis

def test_another_node_dies_too(balsadb_cluster, balsadb_kill_leader):
    balsadb_cluster.kill(balsadb_kill_leader() % 3 + 1)
    balsadb_kill_leader()

def test_a_late_request(request):
    killed = request.getfixturevalue("balsadb_kill_leader")()
    request.getfixturevalue("balsadb_cluster").kill(killed % 3 + 1)

def test_all_nodes_serve(balsadb_cluster):
    assert [redis.Redis.from_url("redis://" + one).dbsize() for one in balsadb_cluster.servers] == [0, 0, 0]
"""


def run_pytest(directory: Path, *options: str) -> str:
    """Run the tests in a directory with no other plugin than ours, and return the output."""
    plugins = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]["pytest11"]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", plugins["balsadb"], *options]
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.extra
@pytest.mark.slow
def test_the_example_of_the_manual_passes(tmp_path):
    text = (ROOT / "docs" / "client.md").read_text()
    example = next(block for block in text.split("```") if "balsadb_kill_leader):" in block)
    (tmp_path / "test_shop.py").write_text(example.partition("\n")[2] + SECOND)
    assert "2 passed" in run_pytest(tmp_path)


@pytest.mark.slow
def test_a_run_without_our_fixtures_imports_neither_client_nor_server(tmp_path):
    (tmp_path / "test_other.py").write_text(UNRELATED)
    assert "2 passed" in run_pytest(tmp_path)


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("chosen", "count"), [("not member", 6), pytest.param("member or whole", 3, marks=pytest.mark.long)]
)
def test_what_a_test_leaves_does_not_reach_the_next(chosen, count, tmp_path):
    shutil.copy(Path(__file__).with_name("untidy_suite.py"), tmp_path / "test_untidy.py")
    assert f"{count} passed" in run_pytest(tmp_path, "-k", chosen)


@pytest.mark.slow
def test_a_cluster_of_the_projects_own_is_isolated_too(tmp_path):
    (tmp_path / "test_own.py").write_text(OWN_CLUSTER)
    assert "3 passed" in run_pytest(tmp_path)


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_test_may_kill_other_nodes_besides_the_leader(tmp_path):
    (tmp_path / "test_failures.py").write_text(MORE_FAILURES)
    assert "3 passed" in run_pytest(tmp_path)
