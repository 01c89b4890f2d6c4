"""The subscribe and unsubscribe commands, and PUBSUB."""

from __future__ import annotations

from functools import partial
from typing import Final

from balsadb.protocol.errors import wrong_arity
from balsadb.protocol.glob import Glob
from balsadb.protocol.reply import ErrorReply, MultiReply, Reply
from balsadb.server.clients.commands.listening import is_relayed, refuse_channels
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word
from balsadb.server.clients.services.subscriptions import Kind


def _subscribe(kind: Kind, client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) < 2:
        return wrong_arity(argv[0])
    if (refusal := refuse_channels(client, view.shards.ownership, kind, argv[1:])) is not None:
        return refusal
    return MultiReply(view.registry.subscriptions.subscribe(client, kind, argv[1:]))


def _unsubscribe(kind: Kind, client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return MultiReply(view.registry.subscriptions.unsubscribe(client, kind, argv[1:]))


ADDING: Final = {b"SUBSCRIBE": Kind.CHANNEL, b"PSUBSCRIBE": Kind.PATTERN, b"SSUBSCRIBE": Kind.SHARD}
REMOVING: Final = {b"UNSUBSCRIBE": Kind.CHANNEL, b"PUNSUBSCRIBE": Kind.PATTERN, b"SUNSUBSCRIBE": Kind.SHARD}
SUBSCRIBING: Final = {
    **{name: partial(_subscribe, kind) for name, kind in ADDING.items()},
    **{name: partial(_unsubscribe, kind) for name, kind in REMOVING.items()},
}


def delays_subscribing(writes: list[list[bytes]], answers: int) -> bool:
    """Tell whether one of `SUBSCRIBING` must wait for some earlier commands, of which these are the writes.

    SESSION touches no data. Our clients close their session just before they subscribe, and a message that
    their program publishes next must not overtake the subscription.
    """
    return len(writes) < answers or any(word(argv[0]) != b"SESSION" for argv in writes)


def awaits_relay(client: ClientState, view: NodeView, argv: list[bytes]) -> bool:
    """Tell whether one of `ADDING` can be confirmed only when another shard knows of it."""
    return is_relayed(client, view.shards.ownership, ADDING[argv[0].upper()], argv[1:])


def confirm_relayed(client: ClientState, view: NodeView, confirmation: Reply, outcome: Reply) -> Reply:
    """Return the reply to such a command. An error also closes the connection, as some clients ignore it."""
    if not isinstance(outcome, ErrorReply):
        return confirmation
    view.registry.kill([client], client)
    return outcome


def _channels(kind: Kind, client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    glob = Glob(argv[2] if len(argv) > 2 else b"*")
    return [name for name in view.registry.subscribers.names(kind) if glob.matches(name)]


def _listeners(kind: Kind, client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return [item for name in argv[2:] for item in (name, view.registry.subscribers.listeners(kind, name))]


def _patterns(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return len(view.registry.subscribers.names(Kind.PATTERN))


PUBSUB: Final = Container(
    b"PUBSUB",
    {
        b"CHANNELS": partial(_channels, Kind.CHANNEL),
        b"NUMPAT": _patterns,
        b"NUMSUB": partial(_listeners, Kind.CHANNEL),
        b"SHARDCHANNELS": partial(_channels, Kind.SHARD),
        b"SHARDNUMSUB": partial(_listeners, Kind.SHARD),
    },
)
