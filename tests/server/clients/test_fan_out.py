"""The messages of a turn reach each subscriber as if they were published one by one, for less work."""

from __future__ import annotations

import random
from collections import defaultdict

import pytest

from balsadb.protocol.glob import Glob
from balsadb.protocol.reply import Publication, Push
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.net.registry import TURN_FLUSHES_MAX
from balsadb.server.clients.net.reply_queue import ReplyQueue
from balsadb.server.clients.services.fan_out import ENCODED_BYTES_MAX, PIECE_BYTES
from balsadb.server.clients.services.subscriptions import Kind, Subscriptions
from balsadb.server.telemetry.counters import CommandCounts
from server.client_rig import Rig

CHANNELS = b"a", b"ab", b"b"
PATTERNS = b"*", b"a*", b"?"


def pushes(client, message):
    """The model: what one message gives one client."""
    kind, word = (Kind.SHARD, b"smessage") if message.shard else (Kind.CHANNEL, b"message")
    if message.channel in client.subscribed.get(kind, ()):
        yield [word, message.channel, message.content]
    for pattern in () if message.shard else PATTERNS:
        if pattern in client.subscribed.get(Kind.PATTERN, ()) and Glob(pattern).matches(message.channel):
            yield [b"pmessage", pattern, message.channel, message.content]


@pytest.mark.parametrize("seed", range(20))
def test_each_subscriber_gets_its_messages_in_order_and_is_counted(seed):
    rng, heard = random.Random(seed), defaultdict(bytes)
    subscriptions = Subscriptions(lambda client, data: heard.update({client: heard[client] + data}))
    clients = [ClientState(number) for number in range(12)]
    for kind, names in (Kind.CHANNEL, CHANNELS), (Kind.PATTERN, PATTERNS), (Kind.SHARD, CHANNELS):
        for name in names:
            for client in rng.sample(clients, rng.randrange(6)):
                client.resp3 = client.id % 2 == 0
                subscriptions.subscribe(client, kind, [name])
    contents = [
        (b"%d" % number).rjust(rng.choice((1, 1, PIECE_BYTES // 3, PIECE_BYTES))) for number in range(20)
    ]
    messages = [Publication(rng.choice(CHANNELS), content, rng.random() < 0.3) for content in contents]
    subscriptions.publish(messages)
    for client in clients:
        due = [items for message in messages for items in pushes(client, message)]
        assert heard[client] == b"".join(encode_reply(Push(items), client.resp3) for items in due)
    for message in messages:
        assert message.receivers == sum(len([*pushes(client, message)]) for client in clients)


def test_a_burst_is_encoded_once_and_queued_in_few_pieces():
    delivered = []
    subscriptions = Subscriptions(lambda _, data: delivered.append(data))
    for number in range(100):
        subscriptions.subscribe(ClientState(number), Kind.CHANNEL, [b"a", b"b"])
    subscriptions.publish([Publication(channel, b"x", False) for channel in (b"a", b"b") * 250])
    assert len(delivered) == 100
    assert len({id(data) for data in delivered}) == 1


@pytest.mark.patches
@pytest.mark.parametrize("kind", [Kind.CHANNEL, Kind.PATTERN])
@pytest.mark.parametrize("sizes", [[2**20], [20_000] * 50, [10, 2**20, 10]])
def test_a_turn_encodes_and_writes_a_bounded_amount_whatever_the_fan_out(kind, sizes):
    queued = {ClientState(number): [] for number in range(200)}
    subscriptions = Subscriptions(lambda client, data: queued[client].append(data))
    for number, client in enumerate(queued):
        subscriptions.subscribe(client, kind, [b"[c%d]*" % number if kind is Kind.PATTERN else b"c"])
    messages = [Publication(b"c", b"%c" % (65 + at) * size, False) for at, size in enumerate(sizes)]
    subscriptions.publish(messages)
    encoded = [one for pieces in queued.values() for one in pieces if isinstance(one, bytes)]
    assert sum({id(one): len(one) for one in encoded}.values()) < ENCODED_BYTES_MAX + 2**21
    assert sum(len(one) for one in encoded if len(one) > PIECE_BYTES) < ENCODED_BYTES_MAX + 2**21
    for client in [*queued][::33]:
        queue, parts = ReplyQueue(CommandCounts()), []
        for data in queued[client]:
            queue.push(data)
        queue.push(b"+last\r\n")
        while queue.items:
            queue.take(parts)
        words = [b"pmessage", b"[c%d]*" % client.id] if kind is Kind.PATTERN else [b"message"]
        expected = [encode_reply(Push([*words, b"c", one.content]), False) for one in messages]
        assert b"".join(parts) == b"".join(expected) + b"+last\r\n"


def test_thousands_of_clients_are_written_to_over_several_turns():
    rig = Rig(clients_max=2 * TURN_FLUSHES_MAX + 1)
    clients = [rig.connect() for _ in range(rig.registry.clients_max)]
    for connection, _ in clients:
        connection.push(b"+first\r\n")
    for turn in (1, 2):
        wakes = rig.wakes
        rig.registry.flush()
        assert rig.wakes > wakes
        assert sum(bool(transport.sent) for _, transport in clients) == turn * TURN_FLUSHES_MAX
    for connection, _ in clients:
        connection.push(b"+second\r\n")
    rig.registry.flush()
    assert clients[-1][1].sent == b"+first\r\n+second\r\n"  # it has waited the longest
