"""`balsadb shard list`."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Any

from balsadb.cli.output import print_json, say_columns
from balsadb.cli.shard.family import Found, find_shards
from balsadb.client.tools.contact import Contact
from balsadb.util.printable import say


def show(contact: Contact, seconds: float, as_json: bool) -> None:
    """Print the shards, and the nodes that wait for a split."""
    shards = find_shards(contact, seconds)
    if as_json:
        print_json({"shards": [_describe(found) for found in shards]})
        return
    if not shards:
        say("this cluster has no shards; docs/shards.md says how a database gets one")
        return
    rows = [("shard", "databases", "answering", "servers")]
    for found in shards:
        servers = found.shard.servers
        answering = f"{sum(server in found.reports for server in servers)} of {len(servers)}"
        rows.append((found.shard.name, spell(found.databases), answering, ",".join(servers)))
    say_columns(rows)
    for found in shards:
        for name in dict.fromkeys(one.shard for one in found.map.newcomers):
            nodes = ",".join(one.client_address for one in found.map.newcomers if one.shard == name)
            is_fenced = found.map.fence is not None and found.map.fence.shard == name
            say(f"{name} {'is being' if is_fenced else 'waits to be'} split from {found.shard.name}: {nodes}")


def _describe(found: Found) -> dict[str, Any]:
    waiting = [
        {"shard": one.shard, "id": one.id, "server": one.client_address} for one in found.map.newcomers
    ]
    return {
        "name": found.shard.name,
        "databases": found.databases,
        "servers": found.shard.servers,
        "answering": [server for server in found.shard.servers if server in found.reports],
        "waiting": waiting,
    }


def spell(databases: Sequence[int]) -> str:
    """Return ascending numbers with their runs shortened, as in `0,2-15`."""
    runs = [
        [number for _, number in run] for _, run in groupby(enumerate(databases), lambda at: at[1] - at[0])
    ]
    return ",".join(f"{run[0]}-{run[-1]}" if len(run) > 2 else ",".join(map(str, run)) for run in runs)
