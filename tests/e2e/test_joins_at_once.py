"""Nodes that are started together, as by a script, and find their ids and ports by themselves.

They run in a network of their own, where the usual ports are free.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
import time

import pytest

from e2e.network import Namespace
from installed import lacks, require

THROUGH = (7001, 7001, 7001, 7002, 7003)
"""Which server each joins. The last two are joining themselves."""


@pytest.mark.alone  # a node waits 10 s for the server that it joins
def test_a_first_node_and_five_that_join_are_started_together_and_all_vote(tmp_path):
    require("ip")
    if os.geteuid() != 0:
        lacks("root")
    password = tmp_path / "password"
    password.write_text("a word that all of them know\n")
    password.chmod(0o600)
    with contextlib.ExitStack() as stack:
        place = stack.enter_context(contextlib.closing(Namespace()))

        def serve(name: str, *flags: str) -> subprocess.Popen[bytes]:
            line = [sys.executable, "-P", "-m", "balsadb", "serve", "--password-file", str(password)]
            line += ["--data-dir", str(tmp_path / name), *flags]
            with open(tmp_path / f"{name}.log", "w") as log:
                node = stack.enter_context(subprocess.Popen(place.inside(*line), stderr=log))
            stack.callback(node.kill)
            return node

        nodes = {"first": serve("first")}
        for number, port in enumerate(THROUGH):
            nodes[f"joining-{number}"] = serve(f"joining-{number}", "--join", f"127.0.0.1:{port}")

        def log_of(name: str) -> str:
            return (tmp_path / f"{name}.log").read_text()

        while "voters=1,2,3,4,5,6 cluster_id" not in log_of("first"):
            for name, node in nodes.items():
                assert node.poll() is None, log_of(name)
            time.sleep(0.05)
        ports = [re.findall(r" http_listen=127\.0\.0\.1:(\d+)", log_of(name))[0] for name in nodes]
        assert sorted(map(int, ports)) == list(range(9001, 9007))
