"""The subscribers of channels at this node.

Every node delivers a message when it applies the log entry that publishes it. So the subscribers of all nodes
get the same messages in the same order. Messages published in a transaction are delivered if and only if it
commits.

A node may be behind when a client subscribes, as after a restart. So a connection gets no message that was
published before it was opened, and a client that reconnects gets none twice. To tell that time in log time,
the first subscription asks the leader; its confirmation and its messages wait for the answer. The time of the
SUBSCRIBE would not do: many programs publish right after it, without waiting for the confirmation.

Log time only judges the entries up to the answer's read index. Later ones are always new, although their log
time can be lower than the answer's: a leader slews it, and the next leader may resume it a little behind.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from typing import Final, cast

from balsadb.kv.state.ownership import Crossings
from balsadb.protocol.errors import PATTERN_TOO_LONG
from balsadb.protocol.glob import PATTERN_BYTES_MAX
from balsadb.protocol.reply import ErrorReply, Publication, Push, Reply
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.fan_out import FanOut, Unencoded
from balsadb.server.clients.services.patterns import Patterns

CHANNELS_MAX: Final = 65_536
"""Limit on the channels and patterns of one client."""
CLIENT_BYTES_MAX: Final = 32 * 1024 * 1024
"""Memory limit for the subscriptions of one client."""
NODE_BYTES_MAX: Final = 128 * 1024 * 1024
"""Memory limit for the subscriptions of all clients."""
HELD_BYTES_MAX: Final = 1024 * 1024
"""Of the messages that precede the confirmation of a first subscription, the newest of this size stay."""
SUBSCRIPTION_BYTES: Final = 320
"""Memory overhead of a subscription, on top of its name."""
_TOO_LARGE: Final = ErrorReply(b"ERR subscriptions take too much memory, of this client or of all")
_TOO_MANY: Final = ErrorReply(b"ERR a client subscribes to %d channels at most" % CHANNELS_MAX)


class Kind(IntEnum):
    """The kind of a subscription."""

    CHANNEL = 0
    PATTERN = 1
    SHARD = 2


WORDS: Final = {
    Kind.CHANNEL: (b"subscribe", b"unsubscribe", b"message"),
    Kind.PATTERN: (b"psubscribe", b"punsubscribe", b"pmessage"),
    Kind.SHARD: (b"ssubscribe", b"sunsubscribe", b"smessage"),
}

Deliver = Callable[[ClientState, bytes | Unencoded], None]
"""Queues messages for a client, after its earlier replies."""
MayHear = Callable[[ClientState, list[bytes]], bool]
"""Checks that a client still has permission for the command by which it subscribed."""


class Subscriptions:
    """The subscribers of one node."""

    def __init__(
        self,
        deliver: Deliver,
        may_hear: MayHear = lambda client, argv: True,
        listen: Callable[[bool], None] = lambda wanted: None,
    ) -> None:
        """`listen` is called with True when there are subscribers, and with False when the last has gone."""
        self._deliver = deliver
        self._may_hear = may_hear
        self._listen = listen
        self._clients: dict[Kind, dict[bytes, dict[ClientState, None]]] = {kind: {} for kind in Kind}
        """Subscribers by channel or pattern, in the order in which they subscribed."""
        self._patterns = Patterns()
        self._bytes = 0
        """Memory of all subscriptions."""
        self.changed: dict[tuple[int, bytes], None] = {}
        """The kind and name of each subscription whose count has changed since `SubscriberCounts` looked."""
        self.on_change: Callable[[ClientState, Kind, bytes, bool], None] = lambda *_: None
        """Called with True when a client subscribes, and with False when that ends."""
        self.tell_position: Callable[[ClientState], None] = lambda _: None
        """Called for a client that has asked for its positions, once it has all messages so far."""
        self._untold: dict[ClientState, None] = {}
        """The clients for which that is due."""
        self.crossings: Crossings = {}
        """When a message last went from one database to a subscriber in another."""
        self.held: dict[ClientState, tuple[int, deque[tuple[Publication, bytes]]]] = {}
        """For a client whose first subscription is unconfirmed, the size of its messages, and each with its
        encoding."""
        self.refusal: ErrorReply | None = None
        """If set, the error reply to every new subscription. It is set once this node is removed from the
        cluster."""

    def subscribe(self, client: ClientState, kind: Kind, names: Iterable[bytes]) -> list[Reply]:
        """Subscribe a client to channels or patterns; return a reply for each."""
        replies: list[Reply] = []
        unconfirmed = set() if client.position is None else client.position.unconfirmed
        for name in names:
            if self.refusal is not None:
                replies.append(self.refusal)
                continue
            if sum(map(len, client.subscribed.values())) >= CHANNELS_MAX:
                replies.append(_TOO_MANY)
                continue
            if kind is Kind.PATTERN and len(name) > PATTERN_BYTES_MAX:
                replies.append(PATTERN_TOO_LONG)
                continue
            size = 0 if name in client.subscribed.get(kind, ()) else SUBSCRIPTION_BYTES + len(name)
            if client.subscribed_bytes + size > CLIENT_BYTES_MAX or self._bytes + size > NODE_BYTES_MAX:
                replies.append(_TOO_LARGE)
                continue
            client.subscribed_bytes += size
            self._bytes += size
            if kind is Kind.PATTERN:
                self._patterns.add(name)
            client.subscribed.setdefault(kind, {})[name] = None
            self._clients[kind].setdefault(name, {})[client] = None
            self.changed[int(kind), name] = None
            self.on_change(client, kind, name, True)
            self._listen(True)
            unconfirmed.discard(name)
            replies.append(Push([WORDS[kind][0], name, count(client, kind) - len(unconfirmed)]))
        if client.position is not None:
            if client.subscribed_since is None:
                self.held.setdefault(client, (0, deque()))  # its first position depends on the answer
            self.tell_position(client)
        return replies

    def unsubscribe(self, client: ClientState, kind: Kind, names: Sequence[bytes]) -> list[Reply]:
        """Unsubscribe a client from the named channels or patterns, or from all; return a reply for each."""
        own = client.subscribed.get(kind, {})
        replies: list[Reply] = []
        wanted: list[bytes | None] = [*(names or own)]
        for name in wanted or [None]:
            if name is not None and name in own:
                del own[name]
                self._forget(client, kind, name)
            replies.append(Push([WORDS[kind][1], name, count(client, kind)]))
        return replies

    def forget(self, client: ClientState) -> None:
        """Remove all subscriptions of a client."""
        for kind, names in client.subscribed.items():
            for name in names:
                self._forget(client, Kind(kind), name)
        client.subscribed.clear()
        client.subscribed_since = None
        self.held.pop(client, None)

    def _forget(self, client: ClientState, kind: Kind, name: bytes) -> None:
        clients = self._clients[kind][name]
        del clients[client]
        self.on_change(client, kind, name, False)
        self.changed[int(kind), name] = None
        client.subscribed_bytes -= SUBSCRIPTION_BYTES + len(name)
        self._bytes -= SUBSCRIPTION_BYTES + len(name)
        if not clients:
            del self._clients[kind][name]
            if kind is Kind.PATTERN:
                self._patterns.discard(name)
            if not any(self._clients.values()):
                self._listen(False)

    def publish(self, messages: Sequence[Publication]) -> None:
        """Deliver published messages to this node's subscribers, and count each message's receivers."""
        if self.held:
            self._deliver_held()
        fan_out = FanOut(messages, self._matching)
        receivers: dict[ClientState, list[tuple[Kind, bytes]]] = {}
        for subscription, due in fan_out.due.items():
            for client in self._listeners(*subscription, [message for _, message, _ in due]):
                receivers.setdefault(client, []).append(subscription)
        first = min((message.index for message in messages if message.index), default=0)
        for client, subscriptions in receivers.items():
            if not _takes_all(client, first):
                for message, items in fan_out.in_order(subscriptions):
                    if _is_new(client, message):
                        self._send([client], items, message)
                    else:
                        message.receivers -= 1
            elif self._gets_messages_now(client):
                for piece in fan_out.encoded(tuple(subscriptions), client.resp3):
                    self._deliver(client, piece)
        if self._untold:
            self._tell_positions()

    def pass_on(
        self, clients: list[ClientState], kind: Kind, name: bytes, channel: bytes, content: bytes
    ) -> None:
        """Deliver a message from another shard to subscribers of one channel or pattern."""
        if self.held:
            self.release()
        allowed = [client for client in clients if self._may_hear(client, [WORDS[kind][0], name])]
        pattern = [name] if kind is Kind.PATTERN else []
        message = Publication(channel, content, kind is Kind.SHARD)
        self._send(allowed, [WORDS[kind][2], *pattern, channel, content], message)

    def _matching(self, channel: bytes, is_shard: bool) -> list[tuple[tuple[Kind, bytes], list[Reply]]]:
        """Return the subscriptions that a channel matches, each with the words that begin its pushes."""
        kind = Kind.SHARD if is_shard else Kind.CHANNEL
        found: list[tuple[tuple[Kind, bytes], list[Reply]]] = []
        if channel in self._clients[kind]:
            found.append(((kind, channel), [WORDS[kind][2], channel]))
        if not is_shard:
            patterns = self._patterns.matching(channel)
            found += [((Kind.PATTERN, pattern), [b"pmessage", pattern, channel]) for pattern in patterns]
        return found

    def _listeners(self, kind: Kind, name: bytes, messages: list[Publication]) -> list[ClientState]:
        """Return the subscribers of a channel or pattern that may get its messages, and count them there."""
        command = [WORDS[kind][0], name]
        clients = [
            client for client in [*self._clients[kind].get(name, ())] if self._may_hear(client, command)
        ]
        databases = {client.database for client in clients}
        for message in messages:
            message.receivers += len(clients)
            for database in databases if message.time_ms else ():
                if database != message.database:
                    self.crossings[b"a Pub/Sub message", message.database, database] = message.time_ms
        return clients

    def _gets_messages_now(self, client: ClientState) -> bool:
        """Tell whether a client is not resuming. Its position is then due, if it has asked for that."""
        if client.position is not None and not client.position.is_resuming:
            self._untold[client] = None
        return client.position is None or not client.position.is_resuming

    def _send(self, clients: Iterable[ClientState], items: list[Reply], message: Publication) -> None:
        encoded: dict[bool, bytes] = {}
        for client in clients:
            if not self._gets_messages_now(client):
                continue
            data = encoded.get(client.resp3)
            if data is None:
                data = encoded[client.resp3] = encode_reply(Push(items), client.resp3)
            if client.subscribed_since is not None and client.subscribed_since.replies is None:
                self._hold(client, message, data)
            else:
                self._deliver(client, data)

    def _hold(self, client: ClientState, message: Publication, data: bytes) -> None:
        size, messages = self.held.get(client) or (0, deque())
        messages.append((message, data))
        size += len(data)
        while size > HELD_BYTES_MAX and len(messages) > 1:
            size -= len(messages.popleft()[1])
        self.held[client] = size, messages

    def release(self) -> None:
        """Deliver the held messages of the clients whose first subscription has got its answer."""
        self._deliver_held()
        self._tell_positions()

    def _deliver_held(self) -> None:
        for client in list(self.held):
            since = client.subscribed_since
            if client in self.held and (since is None or since.replies is not None):
                for message, data in self.held.pop(client)[1]:
                    if _is_new(client, message):
                        self._deliver(client, data)
                if client.position is not None:
                    self._untold[client] = None

    def _tell_positions(self) -> None:
        clients, self._untold = self._untold, {}
        for client in clients:
            self.tell_position(client)

    # ------------------------------------------------------------------ PUBSUB

    def names(self, kind: Kind) -> Iterable[bytes]:
        """Return the channels or patterns that have subscribers."""
        return self._clients[kind].keys()

    def count(self, kind: Kind) -> int:
        """Return how many channels or patterns have subscribers."""
        return len(self._clients[kind])

    def listeners(self, kind: Kind, name: bytes) -> int:
        """Return how many clients listen to a channel."""
        return len(self._clients[kind].get(name, ()))


def opened_at(client: ClientState) -> tuple[int, int]:
    """Return the read index of a client's first subscription, and the log time at which it has connected.

    Both are 0 until the leader has answered.
    """
    since = client.subscribed_since
    answer = None if since is None or since.replies is None else since.replies[0]
    if not isinstance(answer, list):
        return 0, 0
    read_index, ahead_ms = cast("list[int]", answer)
    return read_index, client.opened_ms + ahead_ms


def _takes_all(client: ClientState, first: int) -> bool:
    """Tell whether a client's subscriptions are confirmed, and all messages from a log index on are new."""
    since = client.subscribed_since
    return since is None or (since.replies is not None and opened_at(client)[0] < first)


def _is_new(client: ClientState, message: Publication) -> bool:
    """Tell whether a message may have been published after a client has connected."""
    read_index, opened_ms = opened_at(client)
    return not 0 < message.index <= read_index or message.time_ms >= opened_ms


def count(client: ClientState, kind: Kind) -> int:
    """Return a client's subscription count for a (UN)SUBSCRIBE reply. Shard channels count separately."""
    subscribed = client.subscribed
    if kind is Kind.SHARD:
        return len(subscribed.get(Kind.SHARD, ()))
    return len(subscribed.get(Kind.CHANNEL, ())) + len(subscribed.get(Kind.PATTERN, ()))
