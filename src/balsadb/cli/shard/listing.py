"""`balsadb shard list`."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Any

from balsadb.cli.output import print_json, say_columns
from balsadb.cli.shard.family import Found, ask_all, at_once, find_shards
from balsadb.cli.survey import text_of
from balsadb.client.tools.ask import pairs
from balsadb.client.tools.contact import Contact
from balsadb.util.printable import say


def show(contact: Contact, seconds: float, as_json: bool) -> None:
    """Print the shards, and the nodes that wait for a split."""
    shards = find_shards(contact, seconds)
    led = list(zip(shards, at_once(lambda found: _find_leader(found, seconds), shards), strict=True))
    if as_json:
        print_json({"shards": [_describe(found) | {"leader": leader} for found, leader in led]})
        return
    if not shards:
        say("this cluster has no shards; docs/shards.md says how a database gets one")
        return
    rows = [("shard", "databases", "answering", "servers", "leader")]
    for found, leader in led:
        servers = found.shard.servers
        answering = f"{sum(server in found.reports for server in servers)} of {len(servers)}"
        rows.append((found.shard.name, spell_share(found), answering, ",".join(servers), leader or "-"))
    say_columns(rows)
    for number in sorted({number for found in shards for number in found.slots}):
        divides = any(number in found.dividing for found in shards)
        fate = "are divided (--divide), and are not atomic" if divides else "get CROSSSLOT"
        say(f"database {number} is spread; MGET, MSET, DEL and transactions across slots {fate}")
    for found in shards:
        for name in dict.fromkeys(one.shard for one in found.map.newcomers):
            nodes = ",".join(one.client_address for one in found.map.newcomers if one.shard == name)
            is_fenced = found.map.fence is not None and found.map.fence.shard == name
            say(f"{name} {'is being' if is_fenced else 'waits to be'} split from {found.shard.name}: {nodes}")


def _find_leader(found: Found, seconds: float) -> str | None:
    """Return the client address of a shard's leader, if that answers."""
    replies = ask_all(found.contact, found.reports, ["RAFT", "STATUS"], seconds)
    leaders = [facts for facts in map(pairs, replies.values()) if facts.get("role") == b"leader"]
    return text_of(max(leaders, key=lambda facts: facts["term"])["client_address"]) if leaders else None


def _describe(found: Found) -> dict[str, Any]:
    waiting = [
        {"shard": one.shard, "id": one.id, "server": one.client_address} for one in found.map.newcomers
    ]
    return {
        "name": found.shard.name,
        "databases": found.databases,
        "slots": {str(number): [slots[0], slots[-1]] for number, slots in found.slots.items()},
        "divide": found.dividing,
        "servers": found.shard.servers,
        "answering": [server for server in found.shard.servers if server in found.reports],
        "waiting": waiting,
    }


def spell_share(found: Found) -> str:
    """Return a shard's databases, each spread one with its slots, as in `0,2-15,1[0-8191]`."""
    whole = spell([number for number in found.databases if number not in found.slots])
    parts = [f"{number}[{spell_slots(slots)}]" for number, slots in found.slots.items()]
    return ",".join(filter(None, [whole, *parts]))


def spell_slots(slots: range) -> str:
    """Return a range of slots as Redis Cluster writes it."""
    return f"{slots[0]}-{slots[-1]}"


def spell(databases: Sequence[int]) -> str:
    """Return ascending numbers with their runs shortened, as in `0,2-15`."""
    runs = [
        [number for _, number in run] for _, run in groupby(enumerate(databases), lambda at: at[1] - at[0])
    ]
    return ",".join(f"{run[0]}-{run[-1]}" if len(run) > 2 else ",".join(map(str, run)) for run in runs)
