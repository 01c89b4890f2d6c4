"""What a node tells about shards: to our clients in CLERK HELLO, and to `balsadb shard split`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

import msgspec

from balsadb.kv.commands.table import specs_of
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.reply import Reply
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word
from balsadb.shards.reports import NOTIFICATIONS, TRACKING, Crossing, PlainClient, SlotUse, Traffic

CLIENTS_SHOWN_MAX: Final = 1_000
_NOTIFYING: Final = re.compile(rb"__key(?:[^@]*@(\d\d?)__)?")


def report(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """RAFT SHARDS."""
    return view.shards.report()


def traffic(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """RAFT TRAFFIC."""
    now_ms = view.wall_ms()
    seen = view.shards.crossings | view.registry.subscriptions.crossings
    crossings = [
        Crossing(what.decode(), one, other, max(0, now_ms - time_ms) // 1000)
        for (what, one, other), time_ms in seen.items()
    ]
    crossings += [Crossing(TRACKING, one, other, 0) for one, other in _tracked(view.registry.clients())]
    plain = [
        PlainClient(one.address, one.name.decode(errors="replace"), one.database)
        for one in view.registry.clients()
        if not one.tag and (one.database or specs_of(word(one.last_command)))
    ]
    uses = [
        SlotUse(what.decode(), database, is_divisible, max(0, now_ms - time_ms) // 1000)
        for (what, database, is_divisible), time_ms in view.shards.slot_traffic.seen.items()
    ]
    uses += [SlotUse(what, database, False, 0) for what, database in _listening(view.registry.clients())]
    plain.sort(key=lambda one: not one.database)
    return msgspec.json.encode(Traffic(tuple(crossings), tuple(plain[:CLIENTS_SHOWN_MAX]), tuple(uses)))


def _listening(clients: Sequence[ClientState]) -> set[tuple[str, int]]:
    """Return what clients listen to that one shard of a spread database can't tell, and the database."""
    found = {(TRACKING, one.database) for one in clients if one.tag and one.tracking is not None}
    for name in {name for one in clients for names in one.subscribed.values() for name in names}:
        if (named := _NOTIFYING.match(name)) is not None:
            numbers = [int(named[1])] if named[1] else range(DATABASES)
            found |= {(NOTIFICATIONS, number) for number in numbers}
    return found


def _tracked(clients: Sequence[ClientState]) -> set[tuple[int, int]]:
    """Return the pairs of a tracked database and that of the connection which gets its invalidations."""
    databases = {one.id: one.database for one in clients}
    return {
        (tracked, databases.get(one.tracking.redirect, one.database))
        for one in clients
        if one.tracking is not None
        for tracked in (range(DATABASES) if one.tracking.prefixes else [one.database])
    }
