"""CLERK: what BalsaDB's own clients need of a node besides sessions (docs/architecture/client.md).

No user needs a permission for it. `dispatch/transaction.py` handles the subcommands inside MULTI.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from os import urandom
from typing import Final

from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.server.clients.commands.cluster import slot_ranges
from balsadb.server.clients.commands.pubsub import ADDING, SUBSCRIBING
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.topology import groups
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState, PositionState
from balsadb.server.clients.context.replies import word
from balsadb.server.clients.services.positions import Names, read_position

TAG_BYTES: Final = 8

_NOT_FIRST: Final = ErrorReply(b"ERR CLERK READ needs an idle connection")
_WITHOUT_MULTI: Final = ErrorReply(b"ERR CLERK WATCH without MULTI")
_WITHOUT_HELLO: Final = ErrorReply(b"ERR CLERK POSITIONS without CLERK HELLO")
_WITHOUT_POSITIONS: Final = ErrorReply(b"ERR CLERK RESUME without CLERK POSITIONS")


def _hello(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if (refusal := view.shards.refusal) is not None:
        return refusal
    if not client.tag:
        client.tag = urandom(TAG_BYTES).hex().encode() + b" "  # random, so that no script can imitate it
    shards = groups(view.status())
    addresses = {site.id: b"%b:%d" % (site.host, site.port) for site in shards[0].ranked}
    return [
        client.tag[:-1],
        slot_ranges(shards),
        client.born,
        view.shards.directory(),
        view.shards.lineage(),
        view.registry.replica.queues.reads.confirmation.offer(addresses),
    ]


def _term(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    registry = view.registry
    return registry.replica.queues.reads.confirmation.tell_term(client.id, registry.clock.monotonic_ms())


def _leases(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    client.allows_leases = True
    return OK


def _leave(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    client.has_left = True
    return OK


def _positions(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if not client.tag:
        return _WITHOUT_HELLO
    client.position = client.position or PositionState()
    return OK


def begin_resume(client: ClientState, view: NodeView, argv: list[bytes]) -> Callable[[Reply], Reply]:
    """Begin `CLERK RESUME position [age SUBSCRIBE channel ...]`, and return what follows its read barrier."""
    position = read_position(argv[2])
    age_ms, adding = integer(argv[3]) if len(argv) > 3 else 0, argv[4:]
    name = word(adding[0]) if adding else b""
    if age_ms is None or (argv[2] and position is None) or (len(argv) > 3 and name not in ADDING):
        return lambda _: SYNTAX_ERROR
    positions = view.registry.positions
    assert client.position is not None
    positions.pause(client)
    added: Names = {}
    if adding and view.registry.may_run(client, adding):
        kind = ADDING[name]
        before = {*client.subscribed.get(kind, ())}
        SUBSCRIBING[name](client, view, adding)
        added = {kind: {*client.subscribed.get(kind, ())} - before}
        client.position.unconfirmed = {*added[kind]}
    return partial(positions.resume, client, position, added, age_ms)


CLERK: Final = Container(
    b"CLERK",
    {
        b"DISCARD": lambda *_: OK,
        b"HELLO": _hello,
        b"LEASES": _leases,
        b"LEAVE": _leave,
        b"POSITIONS": _positions,
        b"READ": lambda *_: _NOT_FIRST,
        b"RESUME": lambda *_: _WITHOUT_POSITIONS,
        b"SUBSCRIBING": lambda *_: OK,
        b"TERM": _term,
        b"WATCH": lambda *_: _WITHOUT_MULTI,
    },
)
