"""Finds the addresses that the nodes of shards have already, in their data or in the cluster."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import NamedTuple

from balsadb.errors import LocalFault, ProtocolError, UsageError
from balsadb.kv.protocol.shard_map import HOME
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import payload_of
from balsadb.raft.types import NO_NODE, Member
from balsadb.server.config import ServeConfig
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.peers.discovery import ASK_SECONDS
from balsadb.shards.reports import ASK_FOR_REPORT, Report, read_report
from balsadb.storage.directory.datadir import read_meta
from balsadb.storage.io.files import OsFiles
from balsadb.storage.repair.view import open_state, replay_log
from balsadb.storage.state.rocksdb import StateDirectory
from balsadb.storage.wal.index import LogIndex
from balsadb.util.address import format_address, parse_address

_NO_ANSWER = (OSError, ProtocolError, UsageError, KeyError)


class Layout(NamedTuple):
    """The nodes of a cluster."""

    nodes: dict[str, list[Member]]
    """By shard, with home, and with future ones if current. A silent shard has no peer addresses."""
    is_current: bool
    """True if this machine's node of home serves. Then no shard is missing, and new nodes can join there."""


def stored_member(directory: str) -> Member | None:
    """Return a stopped node as its own data describes it, if it does."""
    files = OsFiles()
    with contextlib.suppress(LocalFault, OSError):  # the node reports damage when it starts
        meta = read_meta(f"{directory}/META", files)
        if logged := replay_log(f"{directory}/group-0/wal", meta.store_id, LogIndex()).memberships:
            known = payload_of(logged[-1])
        else:
            with open_state(StateDirectory(files, f"{directory}/group-0/state").current()) as store:
                state = None if store is None else store.metadata
                known = b"" if state is None else state.configuration
        members = decode_configuration(known).members if known else ()
        return next((one for one in members if one.id == meta.node_id and one.client_address), None)
    return None


async def ask_for_layout(service: ServeConfig, ports: ClientPorts) -> Layout:
    """Ask home's nodes for the shards, and each shard for their members."""
    port = parse_address(service.advertise)[1]
    homes = [service.advertise, *(format_address(one, port) for one in service.peers if one != service.name)]
    own, *others = await asyncio.gather(*(_ask_home(one, ports) for one in homes))
    answers = [one for one in (own, *others) if one is not None]
    if not answers:
        return Layout({}, is_current=False)
    serves = own is not None and own[0]
    _, report, members = max(answers, key=lambda one: (one[0], one[1].applied_index))
    nodes: dict[str, list[Member]] = {}
    for new in report.map.newcomers:
        nodes.setdefault(new.shard, []).append(Member(new.id, new.peer_address, new.client_address))
    shards = report.map.shards[1:]
    found = await asyncio.gather(*(_complete(shard.servers, ports) for shard in shards))
    nodes |= {shard.name: one for shard, one in zip(shards, found, strict=True)}
    of_shards = {one.client_address for group in nodes.values() for one in group}
    nodes[HOME] = [one for one in members if one.client_address and one.client_address not in of_shards]
    return Layout({name: one for name, one in nodes.items() if serves or report.map.named(name)}, serves)


async def _ask_home(server: str, ports: ClientPorts) -> tuple[bool, Report, list[Member]] | None:
    with contextlib.suppress(*_NO_ANSWER):
        # The members are asked for first, so that the report names every newcomer among them.
        members = await _ask_for_members(server, ports)
        async with asyncio.timeout(ASK_SECONDS):
            status = joining.fields(await joining.ask(server, [b"RAFT", b"STATUS"], ports))
            report = read_report(await joining.ask(server, ASK_FOR_REPORT, ports))
        if members and report is not None:
            return bool(status[b"ready"]), report, members
    return None


async def _complete(servers: Sequence[str], ports: ClientPorts) -> list[Member]:
    """Return the members at a shard's client addresses."""
    answers = await asyncio.gather(*(_ask_for_members(server, ports) for server in servers))
    known = {one.client_address: one for members in answers for one in members}
    return [known.get(server) or Member(NO_NODE, "", server) for server in servers]


async def _ask_for_members(server: str, ports: ClientPorts) -> list[Member]:
    with contextlib.suppress(*_NO_ANSWER):
        async with asyncio.timeout(ASK_SECONDS):
            reply = await joining.ask(server, [b"RAFT", b"MEMBERS"], ports)
        rows = map(joining.fields, reply if isinstance(reply, list) else [])
        return [
            Member(row[b"id"], row[b"peer_address"].decode(), row[b"client_address"].decode()) for row in rows
        ]
    return []
