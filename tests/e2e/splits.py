"""Makes and reads clusters with shards."""

from __future__ import annotations

import os
from contextlib import ExitStack
from pathlib import Path

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.migration.contents import contents
from e2e.test_backup import succeed


def split(cluster: LocalCluster, name: str, database: int, *flags: object, nodes: int = 1) -> LocalCluster:
    """Move a database to new nodes, or to those that wait for it."""
    shard = cluster.shards.get(name) or cluster.start_shard(name, nodes)
    shard.wait_ready()
    wanted = (
        "--database",
        database,
        "--nodes",
        len(shard.nodes),
        "--servers",
        cluster.running[0].client_address,
    )
    succeed("shard", "split", name, *wanted, "--force", *flags)
    return shard


def all_data(*shards: LocalCluster) -> dict:
    """Return the keys and functions of shards."""
    return contents(*[parse_address(shard.running[0].client_address)[1] for shard in shards])


def fill(servers: list[str], *databases: int) -> None:
    """Write keys of several types and sizes into databases."""
    for database in databases:
        with BlockingClerk(servers, db=database) as clerk:
            clerk.execute("SET", "text", database, "EXAT", 4_200_000_000)
            clerk.rpush("list", *[b"%d-%d" % (database, number) * 9 for number in range(500)])
            clerk.hset("hash", "field", database)
            clerk.xadd("stream", {"field": database})


def restored(stack: ExitStack, file: str | os.PathLike[str], directory: Path, nodes: int = 1) -> LocalCluster:
    """Start a new cluster from a backup."""
    new = LocalCluster(nodes, directory=directory)
    members = ",".join(f"{node.id}={node.peer_address}" for node in new.nodes.values())
    for node in new.nodes.values():
        succeed("restore", file, "--id", node.id, "--cluster", members, "--data-dir", node.data_dir)
    return stack.enter_context(new)
