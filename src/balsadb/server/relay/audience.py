"""This node's subscribers to the channels of another shard."""

from __future__ import annotations

from collections.abc import Iterable

from balsadb.server.clients.commands.listening import is_local_channel, is_relayed
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.clients.services.subscriptions import Kind

type Subscription = tuple[Kind, bytes]


class Audience:
    """Knows what the node must subscribe to at that shard, and delivers the messages."""

    def __init__(self, registry: ClientRegistry) -> None:
        self._registry = registry
        self.clients: dict[Subscription, set[ClientState]] = {}
        self.changed: set[Subscription] = set()
        """What has got its first subscriber or lost its last, since the other shard was last told."""
        self.newest_id = 0
        """The highest client id of all subscribers so far."""
        self.admitted_id = 0
        """All messages yet to arrive were published after the clients up to this id had connected."""

    def follow(self, client: ClientState, kind: Kind, name: bytes, is_subscribed: bool) -> bool:
        """Note that a subscription has begun or ended. Return False if it is not one for the relay."""
        key = kind, name
        had_clients = key in self.clients
        if is_subscribed and is_relayed(client, self._registry.replica.view.shards, kind, [name]):
            self.clients.setdefault(key, set()).add(client)
            self.newest_id = max(self.newest_id, client.id)
        elif had_clients and not is_subscribed:
            self.clients[key].discard(client)
            if not self.clients[key]:
                del self.clients[key]
        else:
            return False
        if had_clients != (key in self.clients):
            self.changed ^= {key}
        return True

    def deliver(self, kind: Kind, name: bytes, channel: bytes, content: bytes) -> None:
        """Pass a message on to the subscribers of a channel or pattern."""
        if not is_local_channel(channel):
            clients = [one for one in self.clients.get((kind, name), ()) if one.id <= self.admitted_id]
            self._registry.subscriptions.pass_on(clients, kind, name, channel, content)

    def disconnect(self, subscriptions: Iterable[Subscription]) -> None:
        """Close the subscribers that would miss messages, so that they notice it."""
        deaf = {client for key in subscriptions for client in self.clients.get(key, ())}
        for connection in self._registry.cut_off.listeners() if deaf else ():
            if connection.state in deaf:
                connection.flush()
                connection.drop()

    def reset(self) -> None:
        """Close all subscribers, because the node has lost its own subscriptions."""
        self.disconnect(self.clients)
        self.changed.clear()
