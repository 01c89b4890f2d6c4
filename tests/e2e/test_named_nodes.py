"""Nodes with `--name` get their ids from the cluster, and replace their predecessors by themselves."""

from __future__ import annotations

import contextlib
import os
import resource
import shutil
import socket
import subprocess
import sys
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis

from balsadb.testing import EXIT_WITH_STDIN, free_ports
from e2e.browser import expect
from kit.waiting import wait_until

pytestmark = [
    pytest.mark.needs("127.0.0.2"),
    pytest.mark.extra,
]
A, B, C, D = (f"127.0.0.{number}" for number in range(2, 6))
CLEAN = {name: value for name, value in os.environ.items() if not name.startswith("BALSADB_")}
BALSADB = [sys.executable, "-P", "-m", "balsadb"]


class Nodes:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.port, self._peer_port = free_ports(2)
        self.processes: dict[str, subprocess.Popen] = {}

    def start(self, *names: str, more: str = "", http: str = "off", limit=None) -> None:
        for name in names:
            flags = (
                f"serve --name {name} --peers {','.join(sorted({A, B, C, name}))} {more} "
                f"--data-dir {self.directory / name} "
                f"--http-listen {http} --listen {name}:{self.port} --peer-listen {name}:{self._peer_port}"
            )
            with open(self.directory / f"{name}.log", "ab") as log:
                self.processes[name] = subprocess.Popen(
                    [*BALSADB, *flags.split()],
                    stdin=subprocess.PIPE,
                    stderr=log,
                    stdout=log,
                    preexec_fn=limit,
                    env=CLEAN | {EXIT_WITH_STDIN: "1"},
                )

    def kill(self, *names: str, lose: bool = False) -> None:
        for name in names:
            self.processes[name].kill()
            self.processes.pop(name).communicate()
            if lose:
                shutil.rmtree(self.directory / name)

    def log(self, name: str) -> str:
        return (self.directory / f"{name}.log").read_text()

    def call(self, name: str, *words: str):
        with redis.Redis(name, self.port, socket_timeout=10, protocol=2) as client:
            return client.execute_command(*words)

    def wait_for(self, ids: dict[str, int]) -> None:
        def has_settled(name: str) -> bool:
            with contextlib.suppress(redis.RedisError):
                reply = self.call(name, "RAFT", "STATUS")
                status = dict(zip(reply[::2], reply[1::2], strict=True))
                found = [status[field] for field in (b"id", b"voters", b"outgoing_voters", b"ready")]
                return found == [ids[name], sorted(ids.values()), [], 1]
            return False

        wait_until(lambda: all(map(has_settled, ids)), 60, f"the voters are {ids}")


@pytest.fixture
def nodes(tmp_path):
    nodes = Nodes(tmp_path)
    try:
        nodes.start(A, B, C)
        nodes.wait_for({A: 1, B: 2, C: 3})
        nodes.call(A, "SET", "key", "kept")
        yield nodes
    finally:
        nodes.kill(*nodes.processes)


def test_a_node_that_lost_its_disk_or_was_removed_comes_back_under_a_new_id(nodes):
    nodes.kill(B, lose=True)
    nodes.start(B)
    nodes.wait_for({A: 1, B: 4, C: 3})
    keep = [*BALSADB, "member", "keep", A, B, "--servers", f"{A}:{nodes.port}"]
    assert subprocess.check_output(keep, env=CLEAN, text=True) == "done; the voters are 1, 4\n"
    nodes.kill(C)
    nodes.start(C)
    nodes.wait_for({A: 1, B: 4, C: 5})
    assert (nodes.directory / C / "former/META").exists()
    assert nodes.call(B, "GET", "key") == nodes.call(C, "GET", "key") == b"kept"


def test_an_empty_node_with_another_peer_port_replaces_the_member_of_its_name(nodes):
    nodes.kill(B, lose=True)
    (nodes._peer_port,) = free_ports(1)
    nodes.start(B)
    nodes.wait_for({A: 1, B: 4, C: 3})


def test_a_node_that_cant_use_its_directory_or_a_port_changes_no_member(nodes):
    nodes.kill(B)
    volume = (nodes.directory / B).rename(nodes.directory / "unmounted")

    def start_in_vain(status: int, more: str = "", limit=None) -> None:
        nodes.start(B, more=more, limit=limit)
        assert nodes.processes[B].wait(60) == status
        nodes.kill(B)
        assert [member[1] for member in nodes.call(A, "RAFT", "MEMBERS")] == [1, 2, 3]

    (nodes.directory / B).symlink_to(nodes.directory / "missing/data")
    start_in_vain(3)
    (nodes.directory / B).unlink()
    with socket.create_server((B, nodes.port)):
        start_in_vain(2)
    start_in_vain(2, f"--unix-socket {nodes.directory}/missing/socket")
    for limit, most, status in (resource.RLIMIT_NOFILE, 256, 2), (resource.RLIMIT_FSIZE, 65_536, 3):
        start_in_vain(status, limit=partial(resource.setrlimit, limit, (most, most)))
    shutil.rmtree(nodes.directory / B)
    volume.rename(nodes.directory / B)
    nodes.start(B)
    nodes.wait_for({A: 1, B: 2, C: 3})


@pytest.mark.long
def test_a_node_with_a_wrong_secret_changes_no_member(nodes):
    secret = nodes.directory / "secret"
    secret.write_text("0123456789abcdef" * 4)
    secret.chmod(0o600)
    nodes.kill(B, lose=True)
    nodes.start(B, more=f"--peer-secret-file {secret}")
    wait_until(lambda: "don't let this node in" in nodes.log(B), 60, "the log says why")
    assert [member[1] for member in nodes.call(A, "RAFT", "MEMBERS")] == [1, 2, 3]


@pytest.mark.long
def test_a_stuck_learner_is_removed_with_a_voter_that_may_join_again(nodes):
    nodes.start(D, more="--rejoin-after 3s")
    nodes.wait_for({A: 1, B: 2, C: 3, D: 4})
    nodes.call(A, "RAFT", "ADD", "5", "127.0.0.9:1", "127.0.0.9:2")
    keep = [*BALSADB, "member", "keep", A, B, C, "--servers", f"{A}:{nodes.port}", "--timeout", "20"]
    subprocess.run(keep, env=CLEAN, check=True)
    nodes.wait_for({A: 1, B: 2, C: 3, D: 6})


@pytest.mark.long
def test_an_empty_majority_founds_no_second_cluster(nodes):
    nodes.kill(A)
    nodes.kill(B, C, lose=True)
    nodes.start(B, C, A)
    wait_until(lambda: "run balsadb recover" in nodes.log(B), 60, "the log says what to do")
    for name in (A, B, C):
        with pytest.raises(redis.RedisError):
            nodes.call(name, "SET", "key", "lost")


@pytest.mark.long
def test_an_empty_node_that_starts_first_joins_when_the_others_are_back(nodes):
    nodes.kill(B, C)
    nodes.kill(A, lose=True)
    nodes.start(A)
    wait_until(lambda: nodes.log(A).count("event=started") == 2, 60, "it starts as an initial member")
    nodes.start(B, C)
    nodes.wait_for({A: 4, B: 2, C: 3})
    nodes.start(D)
    nodes.wait_for({A: 4, B: 2, C: 3, D: 5})
    assert nodes.call(A, "GET", "key") == b"kept"


def test_the_dashboard_calls_named_nodes_by_their_names(nodes, opened):
    [port] = free_ports(1)
    nodes.kill(A)
    nodes.start(A, http=f"{A}:{port}")
    nodes.wait_for({A: 1, B: 2, C: 3})
    page = opened(SimpleNamespace(http_address=f"{A}:{port}"))
    expect(page.locator(".node h2 .key")).to_have_text([A, B, C])
    expect(page.locator("#node-2 .where")).to_contain_text("node 2")
