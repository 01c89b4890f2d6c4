"""What runs other projects' suites: it sees a server stop, and lets a suite reach nothing else."""

from __future__ import annotations

import contextlib
import shlex
import signal
import socket
import sys

import pytest

from balsadb.testing import LocalCluster
from suites import session
from suites.catalogue import Suite
from suites.differences import reason_for
from suites.install import INSIDE
from suites.session import BrokenSuite, Result, run_tests

HEAD = """
import os, socket, pytest, suite_network

def ping(port):
    with socket.create_connection(("localhost", port)) as connection:
        connection.sendall(b"PING\\r\\n")
        assert connection.recv(64) == b"+PONG\\r\\n"
"""


@pytest.fixture
def run(tmp_path):
    """Run a file of tests as a suite, on nodes whose process id is in the file `pid`."""
    source, python = tmp_path / "source", tmp_path / "venv/bin/python"
    source.mkdir()
    python.parent.mkdir(parents=True)
    inside, ours = shlex.quote(str(INSIDE)), shlex.quote(sys.executable)
    plugins = "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 PYTEST_PLUGINS=pytest_timeout"
    python.write_text(f'#!/bin/sh\nPYTHONPATH={inside} {plugins} exec {ours} "$@"\n')
    python.chmod(0o755)

    @contextlib.contextmanager
    def node():
        with LocalCluster(nodes=1) as cluster:
            (source / "pid").write_text(str(cluster.nodes[1].pid))
            yield [int(cluster.servers[0].rpartition(":")[2])]

    def run(text: str, fixed_port: int = 0) -> dict[str, Result]:
        (source / "test_it.py").write_text(HEAD + text)
        suite = Suite("it", "it", "1", "", ("test_it.py",), fixed_ports=str(fixed_port))
        results = run_tests(suite, tmp_path, node, tmp_path / "log")
        return {test.removeprefix("test_it.py::test_"): result for test, result in results.items()}

    return run


@pytest.mark.long
@pytest.mark.parametrize("stop", [signal.SIGKILL, signal.SIGSTOP])
def test_the_test_that_stops_the_server_is_named_and_the_rest_get_a_new_one(run, monkeypatch, stop):
    monkeypatch.setattr(session, "ANSWER_SECONDS", 3)
    results = run(f"""
def test_wrong(): assert 1 == 2
def test_stop(): os.kill(int(open("pid").read()), {int(stop)})
def test_exit(): os._exit(1)
def test_ping(): ping(suite_network.PORT)
def test_skip(): pytest.skip("too old")
""")
    assert {test: result.outcome for test, result in results.items()} == {
        "wrong": "failed",
        "stop": "stopped",
        "exit": "failed",
        "ping": "passed",
        "skip": "skipped",
    }


@pytest.mark.slow
def test_a_suite_reaches_the_server_and_its_own_sockets_and_nothing_else(run):
    with socket.create_server(("127.0.0.1", 0)) as fixed, socket.create_server(("127.0.0.1", 0)) as other:
        results = run(
            f"""
def test_fixed(): ping({fixed.getsockname()[1]})
def test_other():
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection({other.getsockname()})
def test_own():
    with socket.create_server(("127.0.0.1", 0)) as own:
        socket.create_connection(own.getsockname()).close()
""",
            fixed.getsockname()[1],
        )
        assert [result.outcome for result in results.values()] == ["passed"] * 3
        for listener in (fixed, other):
            listener.setblocking(False)
            with pytest.raises(BlockingIOError):
                listener.accept()


@pytest.mark.slow
def test_a_suite_that_can_not_be_collected_is_an_error(run):
    with pytest.raises(BrokenSuite):
        run("import a_package_that_is_missing")


def test_no_reason_excuses_a_test_that_stops_the_node():
    known = {"::test_a": "no such command"}
    assert reason_for("t.py::test_a[pool]", Result("failed"), known) == "no such command"
    assert reason_for("t.py::test_ab", Result("failed"), known) is None
    assert reason_for("t.py::test_a", Result("stopped"), known) is None
