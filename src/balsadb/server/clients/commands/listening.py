"""Which subscriptions and client-side caches a connection can have in a spread database.

A client for Redis Cluster listens to shard channels at each shard, and to other channels at any node, which
relays them. One of ours listens at a single shard, so all its channels must be in one slot, which no later
spread divides.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from balsadb.kv.commands.pubsub import SENTINEL_CHANNELS
from balsadb.kv.protocol.shard_map import Shard
from balsadb.kv.state.ownership import Ownership
from balsadb.protocol.command_slots import CHANNELS_SLOT, MANY_SLOTS, NO_SLOT, joined, slot_of_keys
from balsadb.protocol.reply import ErrorReply
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.subscriptions import Kind

NO_TRACKING: Final = ErrorReply(
    b"ERR in a spread database, CLIENT TRACKING needs a client for Redis Cluster, and no proxy"
)
_MANY_SLOTS: Final = ErrorReply(b"CROSSSLOT the channels of one connection must hash to the same slot")
_OF_EACH_SHARD: Final = b"__key", b"__redis__:"
"""The beginnings of the channels on which each shard tells about its own keys."""


def refuse_channels(
    client: ClientState, shards: Ownership, kind: Kind, names: Iterable[bytes]
) -> ErrorReply | None:
    """Return the error for a subscription, unless its messages reach this node."""
    slots = shards.slots[client.database]
    if slots is None:
        return shards.moved(client.database)
    if not client.tag and kind is not Kind.SHARD:
        return None
    slot = _slot_of(kind, names)
    for held_kind, held in client.subscribed.items() if client.tag else ():
        slot = joined(slot, _slot_of(Kind(held_kind), held))
    return None if slot == NO_SLOT else _MANY_SLOTS if slot == MANY_SLOTS else slots.refuse(slot)


def is_relayed(client: ClientState, shards: Ownership, kind: Kind, names: Iterable[bytes]) -> bool:
    """Tell whether any of these subscriptions gets its messages from the shard of slot 0."""
    if not shards.relayed >> client.database & 1 or client.tag or kind is Kind.SHARD:
        return False
    return not all(map(is_local_channel, names))


def is_local_channel(name: bytes) -> bool:
    """Tell whether a channel is about the keys or the nodes of the subscriber's own shard."""
    return name.startswith(_OF_EACH_SHARD) or name in SENTINEL_CHANNELS


def may_listen(client: ClientState, shards: Ownership) -> bool:
    """Tell whether a connection still gets all that it listens to, after a spread."""
    if client.tag:
        return client.tracking is None and refuse_channels(client, shards, Kind.SHARD, ()) is None
    slots = shards.slots[client.database]
    return slots is None or all(slots.has(name) for name in client.subscribed.get(Kind.SHARD, ()))


def shard_of_channels(client: ClientState, shards: Ownership) -> Shard | None:
    """Return the shard that has the channels of one of our clients, if that is another one."""
    slot = _slot_of(Kind.SHARD, client.subscribed.get(Kind.SHARD, ()))
    shard = shards.map.owner(client.database, CHANNELS_SLOT if slot == NO_SLOT else slot)
    return None if shard is None or shard.key == shards.map.own else shard


def _slot_of(kind: Kind, names: Iterable[bytes]) -> int:
    if kind is Kind.SHARD:
        return slot_of_keys(list(names))
    return NO_SLOT if all(name.startswith(_OF_EACH_SHARD) for name in names) else CHANNELS_SLOT
