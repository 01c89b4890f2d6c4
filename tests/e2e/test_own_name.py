"""Nodes with fixed ids on machines whose own name is 127.0.1.1. The tests of the guides cover named nodes."""

import contextlib
import os
import subprocess
import sys

import pytest

from balsadb.testing import EXIT_WITH_STDIN
from e2e.network import Network
from installed import require

pytestmark = [pytest.mark.slow, pytest.mark.extra]

FLAGS = {
    "db1": "--id 1 --listen db1:7001 --cluster 1=db1:8001",
    "db2": "--id 2 --listen db2:7001 --peer-listen db2:8001 --http-listen db2:9001 --join db1:7001",
}


def test_one_node_joins_another_and_each_reaches_the_ports_of_the_other(tmp_path):
    require("curl")
    secret = tmp_path / "secret"
    secret.write_text("0123456789abcdef" * 4)
    secret.chmod(0o600)
    with Network(list(FLAGS), tmp_path, like_debian=True) as network, contextlib.ExitStack() as stack:
        for name, flags in FLAGS.items():
            command = [sys.executable, "-m", "balsadb", "serve", *flags.split()]
            command += [f"--data-dir={tmp_path / name}", f"--password-file={secret}"]
            node = subprocess.Popen(
                network.machines[name].inside(*command, f"--peer-secret-file={secret}"),
                stdin=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
                env=os.environ | {EXIT_WITH_STDIN: "1"},
            )
            stack.enter_context(node)
            stack.callback(node.kill)
            awaited = "role=leader" if name == "db1" else "voters=1,2 cluster_id"
            assert any(awaited in line for line in node.stderr)
        for here, there in ("db1", "db2"), ("db2", "db1"):
            network.machines[here].run(f"curl --noproxy '*' -fsS http://{there}:9001/livez")
