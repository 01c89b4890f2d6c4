"""An operator sees a half-finished upgrade."""

from __future__ import annotations

import http.client
import json
import subprocess
import sys
from contextlib import closing

import pytest

from balsadb.testing import LocalCluster
from balsadb.version import __version__
from compatibility.releases import LAST, serve_of, sources

pytestmark = [pytest.mark.slow, pytest.mark.extra]


def balsadb(cluster: LocalCluster, *words: str) -> str:
    line = [
        sys.executable,
        "-m",
        "balsadb",
        *words,
        "--servers",
        ",".join(cluster.servers),
        "--timeout",
        "30",
    ]
    return subprocess.run(line, capture_output=True, text=True, check=False).stdout


def versions_on_the_dashboard(address: str) -> list[str]:
    """Return the version of a node and those of the other members, as its page is told them."""
    with closing(http.client.HTTPConnection(address)) as connection:
        connection.request("GET", "/events")
        for line in connection.getresponse():
            status = json.loads(line.removeprefix(b"data:")) if line.startswith(b"data:") else {}
            others = [peer.get("version") for peer in status.get("peers", {}).values()]
            if others and all(others):
                return [status["version"], *others]
    raise AssertionError("the stream has ended")


def test_a_half_finished_upgrade_is_seen(tmp_path):
    old, new = LAST, __version__
    with (
        LocalCluster(directory=tmp_path, command=serve_of(sources(old, tmp_path / old))) as older,
        closing(LocalCluster(directory=tmp_path)) as newer,
    ):
        older.stop(1)
        newer.start(1)
        newer.wait_ready()
        assert f"the nodes run different versions: {old}, {new}" in " ".join(balsadb(older, "doctor").split())
        rows = json.loads(balsadb(older, "status", "--json"))["servers"]
        assert {row["id"]: row["version"] for row in rows} == {1: new, 2: old, 3: old}
        assert versions_on_the_dashboard(newer.nodes[1].http_address) == [new, old, old]
