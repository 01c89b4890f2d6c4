"""Every published benchmark runs on nodes that have started from a checkpoint, and keeps them so."""

from __future__ import annotations

import ast
import re
import sys
from contextlib import closing
from pathlib import Path

import pytest
import redis

import eviction
from balsadb.testing import LocalCluster
from commands import Target
from harness import BenchError, resp_call, split_address
from kit.waiting import wait_until
from restarted import restart
from systems import Ours
from tables import ROOT

TELLING_NODE = """
import gc, os, pathlib, runpy, sys, threading, time
from balsadb.kv.store.cached_store import CachedStore

def tell(question):
    while True:
        if question.exists():
            gc.unfreeze()
            stores = [one for one in gc.get_objects() if type(one) is CachedStore]
            question.write_text(" ".join({"new" if one.table.complete else "old" for one in stores}))
            question.rename(question.with_suffix(".answer"))
        time.sleep(0.02)

threading.Thread(target=tell, args=[pathlib.Path(sys.argv[-1]).with_suffix(".question")], daemon=True).start()
runpy.run_module("balsadb.cli.serve", run_name="__main__")
"""
"""A node that tells whether it believes that all its keys are in memory, which no command shows."""


def ages(ours: Ours) -> list[str]:
    found = []
    for node in ours.cluster.nodes.values():
        resp_call(node.client_address, "RAFT", "DIGEST", seconds=30)  # waits for all earlier writes
        answer = node.config_path.with_suffix(".answer")
        answer.with_suffix(".question").touch()
        wait_until(answer.exists, 30, "the node's answer")
        found.append(answer.read_text())
        answer.unlink()
    return found


@pytest.mark.slow
@pytest.mark.needs("/proc")
def test_nodes_are_old_from_the_start_and_after_each_way_of_emptying_them(tmp_path):
    with Ours(tmp_path, command=[sys.executable, "-P", "-c", TELLING_NODE]) as ours:
        address = ours.leader_address()
        assert ages(ours) == ["old"] * 3
        with closing(Target(address, ours.pids()["leader"][0])) as target:
            target.load([])
        assert ages(ours) == ["old"] * 3
        with redis.Redis(*split_address(address)) as client, redis.Redis(*split_address(address), 15) as last:
            client.set("key", "value")
            assert last.delete("kept")  # as an eviction may
            eviction.empty(client)
            assert (client.dbsize(), ages(ours)) == (0, ["old"] * 3)
            client.flushall()
        assert ages(ours) == ["new"] * 3


@pytest.mark.slow
def test_a_restart_without_a_key_is_refused():
    with LocalCluster(1) as cluster, pytest.raises(BenchError, match="without a key"):
        restart(cluster)


def published() -> dict[Path, ast.Module]:
    """Return the programs of `make bench`, and the files that they import."""
    recipe = (ROOT / "Makefile").read_text().partition("\nbench:")[2].partition("\n\n")[0]
    names, found = re.findall(r"benchmarks/(\w+)\.py", recipe), {}
    while names:
        path = ROOT / "benchmarks" / f"{names.pop()}.py"
        if path.exists() and path not in found:
            found[path] = ast.parse(path.read_text())
            for node in ast.walk(found[path]):
                if isinstance(node, ast.Import | ast.ImportFrom):
                    names += [getattr(node, "module", None) or alias.name for alias in node.names]
    return found


def test_no_published_benchmark_starts_or_flushes_nodes_by_itself():
    files = published()
    assert {"page", "eviction", "text_engines", "spreading"} <= {path.stem for path in files}
    pattern = re.compile(r"\bLocalCluster[()]|\bflush(all|db)\b", re.IGNORECASE)
    assert [path.name for path in files if pattern.search(_without_hints(files[path]))] == ["restarted.py"]


def _without_hints(module: ast.Module) -> str:
    for node in ast.walk(module):
        if isinstance(node, ast.arg):
            node.annotation = None
    return ast.unparse(module)
