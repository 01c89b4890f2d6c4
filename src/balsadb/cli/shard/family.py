"""Finds all shards of a cluster from the address of any one node."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import reduce
from typing import Any

from balsadb.client.core.call import Address
from balsadb.client.protocol.encoding import Word
from balsadb.client.tools.contact import Contact
from balsadb.errors import ClientError, CommandError, ProtocolError
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.shards.reports import ASK_FOR_REPORT, Report, read_report
from balsadb.util.address import format_address, parse_address

THREADS_MAX = 32


@dataclass(frozen=True)
class Found:
    """One shard, as its own nodes describe it, or else as others do."""

    shard: Shard
    databases: tuple[int, ...]
    """The databases that it owns now."""
    reports: dict[str, Report]
    """The replies of its nodes by address, the one that has applied most first. Empty if none answers."""
    contact: Contact
    """How a command reaches this shard."""
    slots: Mapping[int, range] = field(default_factory=dict)
    """Its slots of each of its databases that is spread."""
    dividing: tuple[int, ...] = ()
    """Those of them in which clients divide commands."""
    strangers: frozenset[str] = frozenset()
    """The ids of the clusters outside the family that answer at its addresses."""
    stale: frozenset[str] = frozenset()
    """The cluster ids of its nodes that still have the data from before it was abandoned."""

    @property
    def map(self) -> ShardMap:
        """The shard's own map, with its newcomers and its fence; empty if no node answers."""
        return next((report.map for report in self.reports.values()), ShardMap())

    @property
    def addresses(self) -> set[str]:
        """The client addresses of its voters and newcomers, and those at which it has answered."""
        return {*self.shard.servers, *self.reports, *(one.client_address for one in self.map.newcomers)}


def at_once[T, R](ask: Callable[[T], R], targets: Iterable[T]) -> list[R]:
    """Call `ask` for all targets concurrently, so that their timeouts overlap."""
    with ThreadPoolExecutor(THREADS_MAX) as pool:
        return list(pool.map(ask, targets))


def ask_all(
    contact: Contact, servers: Iterable[str], words: Sequence[Word], seconds: float
) -> dict[str, Any]:
    """Ask servers at the same time. Return each one's reply, or the error that it has raised."""

    def ask(server: str) -> Any:
        try:
            return contact.ask(parse_address(server), words, seconds)
        except (ClientError, ProtocolError) as error:
            return error

    asked = list(dict.fromkeys(servers))
    return dict(zip(asked, at_once(ask, asked), strict=True))


def find_shards(contact: Contact, seconds: float) -> list[Found]:
    """Return the shards, home first; none if no node has ever asked to join one.

    Raises ClientError if no server answers, or if they refuse the login or the permission.
    """
    given = _format(contact.addresses)
    replies = ask_all(contact, given, ASK_FOR_REPORT, seconds)
    reports = _read(replies)
    if not reports:
        errors = list(replies.values())
        raise next((one for one in errors if isinstance(one, CommandError)), None) or contact.no_server(
            errors
        )
    maps = [report.map for report in reports.values()]
    family = max(maps, key=lambda one: len(one.shards), default=ShardMap()).family
    while True:
        reports, stale = _sort_out(reports, family)
        merged = reduce(ShardMap.merged, [one.map for one in reports.values()], ShardMap(family))
        new = [server for shard in merged.shards for server in shard.servers if server not in replies]
        if not new:
            break
        replies |= ask_all(contact, new, ASK_FOR_REPORT, seconds)
        reports = _read(replies)
    newest = sorted(reports.items(), key=lambda item: -item[1].applied_index)
    foreign = {at: one.cluster_id for at, one in _read(replies).items() if not one.is_of(merged.family)}
    found = []
    for shard in merged.shards:
        own = {server: report for server, report in newest if report.map.own == shard.key}
        servers = ",".join(dict.fromkeys([*shard.servers, *own]))
        databases = merged.owned_by(shard)
        slots = {number: merged.slots_of(shard, number) for number in databases if merged.is_spread(number)}
        dividing = tuple(filter(merged.divides, slots))
        strangers = frozenset(filter(None, map(foreign.get, shard.servers)))
        # A shard that was abandoned with its parent is in no current map, so its nodes are shown with home.
        old = frozenset(
            one.cluster_id for one in stale if (merged.find(one.map.own) or merged.itself) == shard
        )
        found.append(
            Found(shard, databases, own, replace(contact, servers=servers), slots, dividing, strangers, old)
        )
    return found


def _sort_out(reports: dict[str, Report], family: str) -> tuple[dict[str, Report], list[Report]]:
    """Return a family's current reports, and those of nodes whose log was abandoned."""
    ours = {server: one for server, one in reports.items() if one.map.family == family}
    maps = {one.map for one in ours.values()}
    knowing = [one for one in maps if any(shard.log_start > shard.born for shard in one.shards)]
    outdated = {one for one in maps if any(map(one.is_outdated_by, knowing))}
    current = {server: one for server, one in ours.items() if one.map not in outdated}
    return current, [one for one in ours.values() if one.map in outdated]


def _format(addresses: Iterable[Address]) -> list[str]:
    return [format_address(*address) for address in addresses]


def _read(replies: dict[str, Any]) -> dict[str, Report]:
    return {server: report for server, reply in replies.items() if (report := read_report(reply)) is not None}
