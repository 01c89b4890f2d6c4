"""What a node tells about shards: to our clients in CLERK HELLO, and to `balsadb shard split`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from balsadb.kv.apply.splitting import SHARD
from balsadb.kv.protocol.features import features_at
from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.kv.store.databases import DATABASES
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.shards.reports import TRACKING, Crossing, PlainClient, Traffic

CLIENTS_SHOWN_MAX: Final = 1_000
_TOO_OLD: Final = ErrorReply(b"ERR shards need this release on all nodes; upgrade them first")


def logged_change(view: NodeView, argv: list[bytes]) -> list[bytes] | ErrorReply:
    """Return the command that RAFT SHARD puts into the log."""
    return [SHARD, *argv[2:]] if features_at(view.level).shards else _TOO_OLD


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
        if one.database and not one.tag
    ]
    return msgspec.json.encode(Traffic(tuple(crossings), tuple(plain[:CLIENTS_SHOWN_MAX])))


def _tracked(clients: Sequence[ClientState]) -> set[tuple[int, int]]:
    """Return the pairs of a tracked database and that of the connection which gets its invalidations."""
    databases = {one.id: one.database for one in clients}
    return {
        (tracked, databases.get(one.tracking.redirect, one.database))
        for one in clients
        if one.tracking is not None
        for tracked in (range(DATABASES) if one.tracking.prefixes else [one.database])
    }
