"""The shards of `balsadb demo --shards N`: `db1` has database 1, and so on."""

from __future__ import annotations

from typing import Final

from balsadb.cli.shard.split import Split
from balsadb.client.tools.ask import pairs
from balsadb.client.tools.contact import Contact
from balsadb.errors import UsageError
from balsadb.testing import LocalCluster, LocalNode
from balsadb.util.address import parse_address

PORTS_APART: Final = 10
"""The first ports of two shards are at least this far apart: 7001, 7011, 7021."""
SECONDS_MAX: Final = 60.0


def count_shards(cluster: LocalCluster, wanted: int | None) -> int:
    """Return how many shards to run, including home. Those in the cluster's directory must all run."""
    there = 1
    while _has_run(cluster, there):
        there += 1
    if wanted is not None and wanted < there:
        raise UsageError(f"{cluster.directory} holds {there} shards, and a split can't be undone")
    return wanted or there


def split_off(cluster: LocalCluster, count: int) -> None:
    """Start the further shards, each as large as home, and make the splits that are not done yet."""
    nodes, port = len(cluster.nodes), parse_address(cluster.servers[0])[1]
    for database in range(1, count):
        base_port = None if _has_run(cluster, database) else port + database * max(PORTS_APART, nodes)
        cluster.start_shard(f"db{database}", nodes, base_port=base_port)
    for database, (name, shard) in enumerate(cluster.shards.items(), 1):
        shard.wait_ready()
        Split(Contact(",".join(cluster.servers)), name, [database], nodes, SECONDS_MAX).run(
            dry_run=False, force=True
        )
        shard.wait_ready()


def node_id(node: LocalNode) -> int:
    """Ask a node of a shard for the id that its cluster has chosen."""
    return int(
        pairs(Contact().ask(parse_address(node.client_address), ["RAFT", "STATUS"], SECONDS_MAX))["id"]
    )


def _has_run(cluster: LocalCluster, database: int) -> bool:
    return any(cluster.directory.glob(f"shard-db{database}/node-*.toml"))
