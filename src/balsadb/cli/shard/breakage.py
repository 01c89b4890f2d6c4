"""Names the traffic and the clients that a split would break."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from balsadb.cli.shard.family import Found, ask_all
from balsadb.client.tools.contact import reason
from balsadb.shards.reports import ASK_FOR_TRAFFIC, TRACKING, Crossing, PlainClient, read_traffic

RECENT_SECONDS = 24 * 3600
HOSTS_SHOWN = 5


def find_breakage(parent: Found, databases: Collection[int], seconds: float) -> list[str]:
    """Return a sentence for each thing that would stop working if the databases left their shard."""
    newcomers = [one.client_address for one in parent.map.newcomers]
    sentences: list[str] = []
    crossings: list[Crossing] = []
    clients: list[PlainClient] = []
    replies = ask_all(parent.contact, [*parent.shard.servers, *newcomers], ASK_FOR_TRAFFIC, seconds)
    for server, reply in replies.items():
        traffic = read_traffic(reply)
        if traffic is not None:
            crossings += traffic.crossings
            clients += [
                one for one in traffic.clients if one.database in databases and server not in newcomers
            ]
        elif server not in newcomers:
            sentences.append(f"the clients of {server} are not known: {reason(reply)}")
    return _describe_crossings(crossings, databases) + _describe_clients(clients) + sentences


def _describe_crossings(crossings: list[Crossing], databases: Collection[int]) -> list[str]:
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


def _describe_clients(clients: list[PlainClient]) -> list[str]:
    if not clients:
        return []
    hosts = Counter(f"{one.address.rpartition(':')[0] or one.address} {one.name}".strip() for one in clients)
    shown = ", ".join(f"{count} from {host}" for host, count in hosts.most_common(HOSTS_SHOWN))
    more = ", and others" if len(hosts) > HOSTS_SHOWN else ""
    return [
        f"plain Redis connections would get errors ({shown}{more}); "
        "point them at balsadb proxy, or at the new nodes"
    ]
