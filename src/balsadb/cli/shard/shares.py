"""Reads each shard's share of a database's memory limit."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from balsadb.cli.shard.family import ask_all, find_shards
from balsadb.client.core.call import Address
from balsadb.client.tools.ask import pairs, parse_info
from balsadb.client.tools.contact import Contact
from balsadb.errors import CommandError, NotApplied, OutcomeUnknown
from balsadb.kv.apply.sweeping import with_share
from balsadb.kv.protocol.shard_map import HOME, ShardMap
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.protocol.hash_slots import SLOTS
from balsadb.shards.reports import ASK_FOR_REPORT, read_report
from balsadb.util.address import format_address, parse_address


@dataclass(frozen=True)
class Share:
    """What a node of one shard has told."""

    server: Address
    stored_slots: int
    """The number of slots that the present limit is for. It exceeds the shard's own until a sweep ends."""
    settings: ClusterSettings
    limit: int
    """The limit once any sweep has ended; 0 for none."""
    is_own: bool
    """False if the database has no limit of its own, so that `maxmemory` applies."""
    policy: str
    used: int | None
    """None while the shard counts no sizes."""


@dataclass(frozen=True)
class Part:
    """One shard of a database."""

    name: str
    slots: range
    share: Share | None
    problem: str = ""
    """Why there is no `share`."""


def find_parts(contact: Contact, database: int, seconds: float) -> list[Part]:
    """Return a database's shards in the order of their slots. Raises ClientError."""
    owners = [
        (found.shard.name, found.slots.get(database, range(SLOTS)), list(found.reports))
        for found in find_shards(contact, seconds)
        if database in found.databases
    ]
    whole = HOME, range(SLOTS), [format_address(*address) for address in contact.addresses]
    parts = []
    for name, slots, servers in owners or [whole]:
        try:
            server = _choose_server(contact, servers, seconds)
            parts.append(Part(name, slots, _read(contact, server, database, slots, seconds)))
        except (NotApplied, OutcomeUnknown) as error:
            parts.append(Part(name, slots, None, f"the shard {name} does not serve: {error}"))
    return sorted(parts, key=lambda part: part.slots.start)


def _choose_server(contact: Contact, servers: list[str], seconds: float) -> Address:
    replies = ask_all(contact, servers, ["RAFT", "STATUS"], seconds)
    ready = [server for server, reply in replies.items() if pairs(reply).get("ready")]
    if not ready:
        refusals = (reply for reply in replies.values() if isinstance(reply, CommandError))
        raise next(refusals, NotApplied(f"none of its nodes {'is ready' if servers else 'answers'}"))
    return parse_address(max(ready, key=lambda server: pairs(replies[server]).get("role") == b"leader"))


def _read(contact: Contact, server: Address, database: int, slots: range, seconds: float) -> Share:
    def ask(*words: str | bytes) -> Any:
        return contact.ask(server, words, seconds)

    before = _map_of(ask(*ASK_FOR_REPORT))
    values = pairs(ask("CONFIG", "GET", "maxmemory*"))
    info = parse_info(ask("INFO", "memory", "keyspace"))
    shards = _map_of(ask(*ASK_FOR_REPORT))
    is_fenced = shards.fence is not None and database in shards.fence.databases
    if is_fenced or shards.slots_of(shards.itself, database) != slots:
        raise NotApplied("it is being split")
    if shards.stored_slots(database) != before.stored_slots(database):  # the limit has just been lowered
        return _read(contact, server, database, slots, seconds)
    settings = ClusterSettings(tuple((name.encode(), value) for name, value in values.items()))
    with_keys = [number for number in shards.owned_by(shards.itself) if f"db{number}" in info]
    sweep = next((one for one in shards.sweeps if one.database == database), None)
    memory = (settings if sweep is None else with_share(settings, shards, sweep, with_keys)).memory
    return Share(
        server,
        shards.stored_slots(database),
        settings,
        memory.pool_of[database].limit,
        memory.pool_of[database] is not memory.shared,
        memory.policies[database].decode(),
        int(info.get(f"used_memory_db{database}", 0)) if info.get("used_memory_measuring") == "0" else None,
    )


def _map_of(reply: Any) -> ShardMap:
    report = read_report(reply)
    return ShardMap() if report is None else report.map
