"""RAFT: the operator's commands for consensus status and membership.

STATUS replies with a map of the fields of `facts.node_facts` and `Introspection.figures`. MEMBERS replies
with one map per member, with the fields of `facts.member_facts`. `docs/monitoring.md` explains all fields.
Only the leader knows the `matched_index` of other members; elsewhere it is 0. Booleans are 1 and 0, in RESP2
and RESP3 alike. `replica.cluster.changes` answers ADD, REMOVE, REPLACE and TRANSFER, with +OK once the change
is complete.
"""

from __future__ import annotations

from typing import Final

from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply
from balsadb.server.clients.commands import shards
from balsadb.server.clients.commands.facts import Facts, member_facts, node_facts
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState


def _status(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return _mapping({**node_facts(view.status()), **view.figures()})


def _snapshot(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    view.take_snapshot()
    return OK


def _members(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status, silent, known = view.status(), view.silent_ms(), view.shards.ownership.map
    return [
        _mapping(member_facts(status, node, silent.get(node), known))
        for node in status.configuration.everyone()
    ]


def _mapping(facts: Facts) -> MapReply:
    return MapReply([(name.encode(), _reply(value)) for name, value in facts.items()])


def _reply(value: int | str | tuple[int, ...] | None) -> Reply:
    if value is None:
        return None
    if isinstance(value, str):
        return value.encode("utf-8", "replace")
    return list(value) if isinstance(value, tuple) else int(value)


def _elsewhere(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    # Unreachable: the dispatcher sends these subcommands to the replica.
    return ErrorReply(b"ERR RAFT %b can only be answered by the whole cluster" % argv[1].upper())


RAFT: Final = Container(
    b"RAFT",
    {
        b"ADD": _elsewhere,
        b"DIGEST": _elsewhere,
        b"FINISH": _elsewhere,
        b"MEMBERS": _members,
        b"REMOVE": _elsewhere,
        b"REPLACE": _elsewhere,
        b"SHARD": _elsewhere,
        b"SHARDS": shards.report,
        b"SNAPSHOT": _snapshot,
        b"STATUS": _status,
        b"TRAFFIC": shards.traffic,
        b"TRANSFER": _elsewhere,
    },
)
