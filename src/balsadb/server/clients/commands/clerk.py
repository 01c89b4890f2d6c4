"""CLERK: what BalsaDB's own clients need of a node besides sessions (docs/architecture/client.md).

No user needs a permission for it. `dispatch/transaction.py` handles the subcommands inside MULTI.
"""

from __future__ import annotations

from os import urandom
from typing import Final

from balsadb.kv.protocol.reply import OK, ErrorReply, Reply
from balsadb.server.clients.commands.cluster import slot_ranges
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.topology import groups
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState

TAG_BYTES: Final = 8

_WITHOUT_MULTI: Final = ErrorReply(b"ERR CLERK WATCH without MULTI")


def _hello(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if (refusal := view.shards.refusal) is not None:
        return refusal
    if not client.tag:
        client.tag = urandom(TAG_BYTES).hex().encode() + b" "  # random, so that no script can imitate it
    members = slot_ranges(groups(view.status()))
    return [client.tag[:-1], members, client.born, view.shards.directory(), view.shards.lineage()]


def _leases(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    client.allows_leases = True
    return OK


def _leave(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    client.has_left = True
    return OK


CLERK: Final = Container(
    b"CLERK",
    {
        b"DISCARD": lambda *_: OK,
        b"HELLO": _hello,
        b"LEASES": _leases,
        b"LEAVE": _leave,
        b"WATCH": lambda *_: _WITHOUT_MULTI,
    },
)
