"""Spreads a database of a `LocalCluster` over many shards."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

from balsadb.cli.shard.family import find_shards
from balsadb.cli.shard.spread import Spread
from balsadb.client.tools.contact import Contact
from balsadb.testing import LocalCluster


def spread_over(home: LocalCluster, database: int, count: int, divides: bool = True) -> list[LocalCluster]:
    """Double the shards until there are `count`, each as large as home. Return them in the order of slots."""
    shards, nodes = [home], len(home.nodes)
    while len(shards) < count:
        names = [f"db{database}-{len(shards) + at}" for at in range(len(shards))]
        new = [parent.start_shard(name, nodes) for parent, name in zip(shards, names, strict=True)]
        contact = Contact(",".join(home.servers))
        with ThreadPoolExecutor(len(names)) as pool:
            commands = [Spread(contact, name, database, divides, nodes, 120) for name in names]
            list(pool.map(lambda command: command.run(dry_run=False, force=True), commands))
        shards = [one for pair in zip(shards, new, strict=True) for one in pair]
    await_sweeps(home, count)
    return shards


def await_sweeps(home: LocalCluster, count: int, seconds: float = 300) -> None:
    """Wait until every shard knows `count` shards, and stores only its own keys."""
    deadline = time.monotonic() + seconds
    while True:
        maps = [found.map for found in find_shards(Contact(",".join(home.servers)), 5)]
        if all(len(one.shards) >= count and one.is_swept and not one.sweeps for one in maps):
            return
        assert time.monotonic() < deadline, maps
        time.sleep(0.1)
