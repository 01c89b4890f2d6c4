"""Names the traffic and the clients that a split or a spread would break."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence

from balsadb.cli.shard.family import Found, ask_all
from balsadb.client.tools.contact import reason
from balsadb.shards.reports import (
    ASK_FOR_TRAFFIC,
    NOTIFICATIONS,
    TRACKING,
    Crossing,
    PlainClient,
    SlotUse,
    Traffic,
    read_traffic,
)

RECENT_SECONDS = 24 * 3600
HOSTS_SHOWN = 5


def find_breakage(parent: Found, databases: Collection[int], seconds: float) -> list[str]:
    """Return a sentence for each thing that would stop working if the databases left their shard."""
    seen, silent = _ask(parent, seconds)
    clients = [one for one in seen.clients if one.database in databases]
    advice = "point them at balsadb proxy, or at the new nodes"
    return _describe_crossings(seen.crossings, databases) + _describe_clients(clients, advice) + silent


def find_slot_breakage(parent: Found, database: int, divides: bool, seconds: float) -> list[str]:
    """Return a sentence for each thing that would stop working if a database were spread."""
    seen, silent = _ask(parent, seconds)
    latest: dict[tuple[str, bool], SlotUse] = {}
    for use in sorted(seen.slot_uses, key=lambda one: one.seconds_ago):
        if (
            use.database == database
            and use.seconds_ago <= RECENT_SECONDS
            and not (divides and use.is_divisible)
        ):
            latest.setdefault((use.what, use.is_divisible), use)
    commands = [one for one in seen.crossings if one.what[0].isupper() and one.what != TRACKING]
    clients = [one for one in seen.clients if one.database == database]
    advice = "point them at balsadb proxy" + ", unless they are clients for Redis Cluster" * (database == 0)
    return [
        *map(_describe_slot_use, latest.values()),
        *_describe_crossings(commands, [database]),
        *_describe_clients(clients, advice),
        *silent,
    ]


def _ask(parent: Found, seconds: float) -> tuple[Traffic, list[str]]:
    """Return what all nodes have seen, and a sentence for each voter that does not tell."""
    newcomers = [one.client_address for one in parent.map.newcomers]
    seen, silent = Traffic((), ()), []
    replies = ask_all(parent.contact, [*parent.shard.servers, *newcomers], ASK_FOR_TRAFFIC, seconds)
    for server, reply in replies.items():
        if (one := read_traffic(reply)) is not None:
            clients = () if server in newcomers else one.clients
            seen = Traffic(
                seen.crossings + one.crossings, seen.clients + clients, seen.slot_uses + one.slot_uses
            )
        elif server not in newcomers:
            silent.append(f"the clients of {server} are not known: {reason(reply)}")
    return seen, silent


def _describe_slot_use(use: SlotUse) -> str:
    if use.what == NOTIFICATIONS:
        return "a subscriber of keyspace notifications would get only those of one shard"
    if use.what == TRACKING:
        return "CLIENT TRACKING through the proxy or balsadb.redis would be refused"
    advice = "--divide would run it in parts" if use.is_divisible else "its keys need one {hash tag}"
    return f"{use.what} used several slots {use.seconds_ago:,} s ago, and would get CROSSSLOT; {advice}"


def _describe_crossings(crossings: Sequence[Crossing], databases: Collection[int]) -> list[str]:
    latest: dict[str, Crossing] = {}
    for one in sorted(crossings, key=lambda one: (one.seconds_ago, one.other)):
        if (one.one in databases) != (one.other in databases) and one.seconds_ago <= RECENT_SECONDS:
            latest.setdefault(one.what, one)
    return [_describe_crossing(one) for one in latest.values()]


def _describe_crossing(crossing: Crossing) -> str:
    ago = f"{crossing.seconds_ago:,} s ago"
    if crossing.what == "FLUSHALL":
        return f"FLUSHALL ran {ago}, and would be refused"
    if crossing.what == TRACKING:
        return f"a client of database {crossing.other} would get no invalidations for database {crossing.one}"
    fate = "would be refused" if crossing.what[0].isupper() else "would not arrive"
    return f"{crossing.what} went from database {crossing.one} to {crossing.other} {ago}, and {fate}"


def _describe_clients(clients: list[PlainClient], advice: str) -> list[str]:
    if not clients:
        return []
    hosts = Counter(f"{one.address.rpartition(':')[0] or one.address} {one.name}".strip() for one in clients)
    shown = ", ".join(f"{count} from {host}" for host, count in hosts.most_common(HOSTS_SHOWN))
    more = ", and others" if len(hosts) > HOSTS_SHOWN else ""
    return [f"plain Redis connections would get errors ({shown}{more}); {advice}"]
