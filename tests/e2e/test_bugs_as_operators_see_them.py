"""Real processes with a bug in a command: what doctor, /status and /metrics say, and what helps."""

from __future__ import annotations

import contextlib
import json
import re
import urllib.request

import pytest
import redis
from rocksdict import AccessType, Options, Rdict

from balsadb.cli.failing import sentences
from balsadb.cli.main import app
from balsadb.testing import LocalCluster
from e2e.buggy import buggy_command
from e2e.test_bugs_in_commands import SECRET, assert_equal, at, logged, until

pytestmark = pytest.mark.extra


@pytest.fixture(scope="module")
def command(tmp_path_factory):
    return buggy_command(tmp_path_factory.mktemp("buggy"))


@pytest.fixture
def says(capsys):
    """Wait until doctor prints a pattern; return the match."""

    def doctor(cluster) -> str:
        with contextlib.suppress(SystemExit), sentences():
            app(["doctor", "--servers", ",".join(node.client_address for node in cluster.nodes.values())])
        out = capsys.readouterr().out
        assert SECRET.decode() not in out
        return out

    return lambda cluster, pattern: until(lambda: re.search(pattern, doctor(cluster), re.DOTALL))


def page(cluster, node: int, path: str) -> str:
    facts = at(cluster, node).execute_command("RAFT", "STATUS")
    facts = facts if isinstance(facts, dict) else dict(zip(facts[::2], facts[1::2], strict=True))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{facts[b'http_address'].decode()}{path}", timeout=30) as response:
        return response.read().decode()


@contextlib.contextmanager
def serving(command, nodes: int, timeout_ms: int):
    settings = {"request-timeout-ms": timeout_ms}
    with LocalCluster(nodes, command=command, settings=settings) as cluster:
        # Unlike SET, HSET waits until a new cluster has raised its feature level, and verdicts need that.
        until(lambda: at(cluster, 1).hset("all nodes", "are", "admitted"))
        for node in cluster.nodes:  # a node that answers a write is admitted
            until(lambda node=node: at(cluster, node).set("kept", "yes"))
        yield cluster


def test_a_failed_command_is_shown_without_values_and_its_traceback_not_over_http(command, says):
    with serving(command, 1, 20_000) as cluster:
        with pytest.raises(redis.ResponseError, match="was undone") as raised:
            at(cluster, 1).append("raises:1", SECRET)
        index = int(re.search(r"log entry (\d+)", str(raised.value))[1])
        says(cluster, rf"warning: .*APPEND in log entry {index} raised KeyError.*values.py.*in _bug\n")
        says(cluster, f"note: commands of log entry {index} were skipped")
        status, metrics = page(cluster, 1, "/status"), page(cluster, 1, "/metrics")
        facts = json.loads(status)
        assert (facts["failure_index"], facts["failure_command"]) == (index, "APPEND")
        assert (facts["stuck_index"], facts["waits_for"]) == (0, "")
        assert f'balsadb_failure_index{{command="APPEND",error="KeyError"}} {index}.0\n' in metrics
        assert "balsadb_failed_commands_total 1.0\n" in metrics
        assert "balsadb_skipped_entries_total 1.0\n" in metrics
        assert not [word for word in ("values.py", "raises:1", SECRET.decode()) if word in status + metrics]


def test_two_nodes_that_differ_are_shown_and_the_trusted_one_wins(command, says):
    with serving(command, 2, 20_000) as cluster:
        at(cluster, 1).append("drifts:2", SECRET)
        index = says(cluster, r"broken: the states differ since log entry (\d+).*--trust-node")[1]
        until(lambda: f"balsadb_disputed_index {index}.0\n" in page(cluster, 2, "/metrics"))
        with pytest.raises(redis.ResponseError, match="no majority agrees"):
            at(cluster, 2).get("drifts:2")
        cluster.kill(2)
        cluster.settings["trust-node"] = 1
        cluster.start(2)
        says(cluster, r"warning: node 2 was repaired by a snapshot .* ago: it had diverged at log entry")
        assert_equal(cluster, "drifts:2", SECRET)
        metrics = page(cluster, 2, "/metrics")
        assert "balsadb_divergences_total 1.0\n" in metrics
        assert "balsadb_repairs_total 1.0\n" in metrics
        (kept,) = (cluster.nodes[2].data_dir / "group-0/diverged").iterdir()
        state = Rdict(str(kept), Options(raw_mode=True), access_type=AccessType.read_only())
        assert state[b"ddrifts:2"].endswith(b"another")
        state.close()


@pytest.mark.long
def test_nodes_that_wait_name_the_silent_one_then_ask_for_an_operator_who_skips_the_entry(command, says):
    with serving(command, 3, 2_000) as cluster:
        leader = cluster.wait_leader()
        gone = next(node for node in cluster.nodes if node != leader)
        cluster.pause(gone)
        with pytest.raises(redis.ResponseError, match="UNKNOWN"):
            at(cluster, leader).append("raises:123", SECRET)
        index = says(cluster, rf"broken: .* past log entry (\d+): no report has come from node {gone},")[1]
        assert f"balsadb_stuck_index {index}.0\n" in page(cluster, leader, "/metrics")
        cluster.kill(gone)
        cluster.start(gone)
        says(cluster, rf"broken: nodes 1, 2, 3 can't .* an operator has to decide.*--skip-entry {index},")
        cluster.kill()
        cluster.settings["skip-entry"] = int(index)
        cluster.start()
        logged(cluster, leader, "command-skipped")
        assert_equal(cluster, "kept", b"yes")
