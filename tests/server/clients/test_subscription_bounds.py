"""What clients subscribe to is bounded in bytes, for each and for all."""

from __future__ import annotations

import pytest

from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import Push
from balsadb.server.clients.commands.tracking import PREFIXES_BYTES_MAX, _check_prefixes
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.subscriptions import (
    CLIENT_BYTES_MAX,
    NODE_BYTES_MAX,
    Kind,
    Subscriptions,
)

NAMES = [bytes([number]) * (CLIENT_BYTES_MAX // 4 - 1_000) for number in range(5)]


def accepted(subscriptions: Subscriptions, client: ClientState, names: list[bytes]) -> list[bool]:
    return [isinstance(reply, Push) for reply in subscriptions.subscribe(client, Kind.CHANNEL, names)]


def test_a_client_has_room_again_when_it_unsubscribes():
    subscriptions, client = Subscriptions(lambda client, data: None), ClientState(1)
    assert accepted(subscriptions, client, [*NAMES, NAMES[0]]) == [True] * 4 + [False, True]
    subscriptions.unsubscribe(client, Kind.CHANNEL, NAMES[:1])
    assert accepted(subscriptions, client, NAMES[4:]) == [True]


def test_the_node_has_room_again_when_a_client_leaves():
    subscriptions = Subscriptions(lambda client, data: None)
    *clients, late = [ClientState(number) for number in range(NODE_BYTES_MAX // CLIENT_BYTES_MAX + 1)]
    for client in clients:
        assert all(accepted(subscriptions, client, NAMES[:4]))
    assert accepted(subscriptions, late, NAMES[:1]) == [False]
    subscriptions.forget(clients[0])
    assert accepted(subscriptions, late, NAMES[:1]) == [True]


def test_the_prefixes_that_a_client_tracks_count_together():
    old = [b"a" * (PREFIXES_BYTES_MAX - 1)]
    _check_prefixes(old, [b"b"])
    with pytest.raises(CommandFailed):
        _check_prefixes(old, [b"bb"])
