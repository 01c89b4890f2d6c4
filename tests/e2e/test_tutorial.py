"""The steps of docs/tutorial.md. A `LocalCluster` on free ports stands in for `balsadb demo`."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from balsadb import BlockingClerk, ClerkOptions
from balsadb.testing import LocalCluster
from operations_page import Block, Step, read, steps

pytestmark = pytest.mark.extra

TEXT = (Path(__file__).parents[2] / "docs" / "tutorial.md").read_text()
PROGRAMS = {"balsadb": [sys.executable, "-m", "balsadb"], "python": [sys.executable]}


def start(step: Step, directory: Path, **variables: str) -> subprocess.Popen[str]:
    program, *arguments = shlex.split(step.command)
    return subprocess.Popen(
        [*PROGRAMS[program], *arguments],
        cwd=directory,
        env=os.environ | variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def run(step: Step, directory: Path, servers: str, **variables: str) -> None:
    """Run a command, which must succeed and print what the page shows."""
    with start(step, directory, BALSADB_SERVERS=servers, **variables) as process:
        printed = process.communicate()[0].splitlines()
    assert process.returncode == 0, step.command
    assert not step.shown or printed == step.shown, step.command


@pytest.mark.timeout(600)  # it starts 14 Python processes, which takes minutes on an overloaded machine
def test_the_queue_survives_the_leader_and_the_backup_survives_the_cluster(tmp_path):
    demo, put, get, status, produce, kill, work, backup, verify, restore, serve, *reads = steps(TEXT)
    assert (demo.command, kill.command) == ("balsadb demo", "kill -9 PID")
    programs = [block for block in read(TEXT) if isinstance(block, Block) and block.language == "python"]
    for step, program in zip((produce, work), programs, strict=True):
        # The producer waits for its input to close instead of sleeping, so the kill follows job 1.
        source = "\n".join(program.lines).replace("time.sleep(1)", "__import__('sys').stdin.read()")
        (tmp_path / step.command.split()[-1]).write_text(source)

    with LocalCluster(nodes=3) as cluster:
        servers = ",".join(cluster.servers)
        for step in (put, get, status):
            run(step, tmp_path, servers)
        with start(produce, tmp_path, BALSADB_SERVERS=servers) as producer:
            assert producer.stdout.readline() == "queued 1\n"
            cluster.kill(cluster.wait_leader())
            assert producer.communicate()[0].splitlines()[-1] == "queued 30"
        for step in (work, backup, verify):
            run(step, tmp_path, servers)

    # The restored node gets reserved ports, since tests beside this one may take the default ones.
    with closing(LocalCluster(nodes=1, directory=tmp_path / "ports")) as ports:
        address, peer_address = ports.nodes[1].client_address, ports.nodes[1].peer_address
        identity = {"BALSADB_ID": "1", "BALSADB_CLUSTER": f"1={peer_address}"}
        run(restore, tmp_path, servers, **identity)
        serve_restored(serve, reads, tmp_path, address, identity)


def serve_restored(serve: Step, reads: list[Step], tmp_path: Path, address: str, identity: dict) -> None:
    with start(serve, tmp_path, BALSADB_LISTEN=address, BALSADB_HTTP_LISTEN="off", **identity) as node:
        try:
            with BlockingClerk(address, timeout=60, options=ClerkOptions(fail_fast=False)) as clerk:
                clerk.exists("greeting")  # waits until the node serves
            for step in reads:
                run(step, tmp_path, address)
        finally:
            node.terminate()
