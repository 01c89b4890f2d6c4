"""Shards of release 0.5.0, each with a service of its own, move under one service for each machine."""

from __future__ import annotations

from contextlib import ExitStack, closing

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from compatibility.releases import serve_of, sources
from compatibility.test_upgrade_to_shards import appending
from e2e.load import expected
from e2e.service_process import Service
from e2e.splits import fill, split
from e2e.test_backup import succeed
from spreads import spread_over


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "machines", [pytest.param(1, marks=pytest.mark.extra), pytest.param(3, marks=pytest.mark.long)]
)
def test_shards_move_machine_by_machine_with_their_data_and_ports(machines, tmp_path):
    counts = dict.fromkeys([(0, b"appended"), (1, b"appended"), (2, b"{a}high"), (2, b"{b}low")], 0)
    with ExitStack() as stack:
        command = serve_of(sources("0.5.0", tmp_path / "release"))
        home = stack.enter_context(LocalCluster(machines, directory=tmp_path / "old", command=command))
        fill(home.servers, 0, 1)
        split(home, "cache", 1, nodes=machines)
        spread_over(home, 2, 2)
        with appending(home.servers, counts) as let_write:
            for number, node in home.nodes.items():
                let_write()
                home.stop(number)
                (node.data_dir / "shards").mkdir()
                for name, shard in home.shards.items():
                    shard.stop(number)
                    shard.nodes[number].data_dir.rename(node.data_dir / "shards" / name)
                service = Service(
                    tmp_path / f"{number}.log", f"--config {node.config_path} --http-listen off"
                )
                stack.enter_context(closing(service)).start(f"--shards {','.join(home.shards)}")
                service.await_ready("home", *home.shards)
                for name, shard in home.shards.items():
                    started = service.await_event("started", name)
                    assert started["listen"] == shard.nodes[number].client_address
                    assert started["peer_listen"] == shard.nodes[number].peer_address
            let_write()
        succeed("digest", "--servers", ",".join(home.servers))
        with BlockingClerk(home.servers, db=2) as clerk:
            for key in b"{a}high", b"{b}low":
                assert clerk.execute("GET", key) == expected(counts[2, key])
        for database, name in enumerate(("home", "cache")):
            assert service.call(name, "GET", "appended", db=database) == expected(
                counts[database, b"appended"]
            )
            assert service.call(name, "LLEN", "list", db=database) == 500
