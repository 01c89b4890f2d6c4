"""Which clients are told when keys that they have read change."""

from __future__ import annotations

import time

import pytest

from balsadb.replica.applying.touched import Touched
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.clients.context.client_state import ClientState, Mode, TrackingState
from balsadb.server.clients.services import tracking
from balsadb.server.clients.services.tracking import Tracking


class Owner:
    """A connection, as far as it is asked whose it is."""

    def __init__(self, state: ClientState) -> None:
        self.state = state


class FakeNode:
    """Clients of a node, and what each was sent."""

    def __init__(self) -> None:
        self.clients: dict[int, ClientState] = {}
        self.sent: dict[int, list[bytes]] = {}
        self.wanted = False
        self.secret: set[bytes] = set()
        self.tracking = Tracking(
            lambda client, data, changes: self.sent[client.id].append(data),
            self.clients.get,
            lambda client, key, name: key not in self.secret,
            self.switch,
        )

    def switch(self, wanted: bool) -> None:
        self.wanted = wanted

    def client(self, resp3: bool = True, prefixes: tuple[bytes, ...] = (), **interest) -> ClientState:
        """Return a new client that tracks keys."""
        state = ClientState(len(self.clients) + 1)
        state.resp3 = resp3
        self.clients[state.id], self.sent[state.id] = state, []
        state.tracking = TrackingState(state)
        for name, value in interest.items():
            setattr(state.tracking, name, value)
        self.tracking.begin(state.tracking, prefixes)
        return state

    def ask(self, client: ClientState, line: bytes, index: int) -> Request:
        """Return an unanswered read of the state at a log index."""
        request = Request(ConnectionOrder(), RequestKind.READ, [line.split()], (), 1, 0)
        request.tracker, request.seen_index = client.tracking, index
        self.tracking.expect(client.tracking)
        return request

    def read(self, client: ClientState, line: bytes, index: int = 5) -> None:
        """Let a client have read something as of a log index."""
        self.tracking.remember([self.ask(client, line, index)])

    def change(self, *keys: bytes | None, index: int = 6, writer: ClientState | None = None) -> None:
        order = None if writer is None else ConnectionOrder(Owner(writer))
        self.tracking.tell([Touched(key, index, order) for key in keys])


@pytest.fixture
def node() -> FakeNode:
    return FakeNode()


def told(*keys: bytes) -> bytes:
    """Return the message about keys in RESP3."""
    listed = b"".join(b"$%d\r\n%b\r\n" % (len(key), key) for key in keys)
    return b">2\r\n$10\r\ninvalidate\r\n*%d\r\n%b" % (len(keys), listed)


def test_a_client_hears_once_of_what_it_has_read(node):
    client = node.client()
    node.read(client, b"MGET a b")
    node.change(b"a", b"c")
    node.change(b"a", index=7)
    assert node.sent[client.id] == [told(b"a")]


def test_a_change_that_is_in_the_answer_is_not_told_and_the_next_one_is(node):
    client = node.client()
    node.tracking.tell([Touched(b"a", 6, None)], [node.ask(client, b"GET a", 6)])
    assert node.sent[client.id] == []
    node.change(b"a", index=7)
    assert node.sent[client.id] == [told(b"a")]


@pytest.mark.parametrize("changed", [b"a", None])
def test_a_change_is_told_for_the_read_before_it_and_the_read_after_it_stays_tracked(node, changed):
    client = node.client()
    node.read(client, b"GET a")
    node.tracking.tell([Touched(changed, 6, None)], [node.ask(client, b"STRLEN a", 6)])
    assert len(node.sent[client.id]) == 1
    node.change(b"a", index=7)
    assert node.sent[client.id][1:] == [told(b"a")]


def test_a_long_read_is_told_only_of_the_changes_that_it_has_missed(node):
    client = node.client()
    request = node.ask(client, b"MGET a b c", 6)
    node.change(b"a", index=6)
    node.change(b"b", b"other", index=7)
    node.tracking.remember([request])
    assert (node.sent[client.id], node.tracking.keys) == ([told(b"b")], 2)


def test_a_long_read_is_told_of_all_keys_once_the_changes_have_no_room(node, monkeypatch):
    monkeypatch.setattr(tracking, "CHANGED_BYTES_MAX", tracking.KEY_BYTES + 1)
    client = node.client()
    older, newer = node.ask(client, b"MGET a b", 5), node.ask(client, b"MGET a b", 6)
    node.change(b"a", index=6)
    node.change(b"c", index=7)
    node.tracking.remember([older, newer])
    assert (node.sent[client.id], node.tracking.keys) == ([told(b"a", b"b")], 2)


def test_a_clients_own_change_does_not_hide_an_earlier_one_from_its_long_read(node):
    client = node.client(no_loop=True)
    request = node.ask(client, b"MGET a b", 5)
    node.change(b"a", index=6)
    node.change(b"a", b"b", index=7, writer=client)
    node.tracking.remember([request])
    assert node.sent[client.id] == [told(b"a")]


@pytest.mark.alone
def test_a_read_costs_about_the_same_in_a_full_table(node):
    def seconds(first: int, end: int) -> float:
        began = time.process_time()
        for number in range(first, end):
            node.tracking.remember_read(client.tracking, [b"GET", b"%d" % number], 5)
        return (time.process_time() - began) / (end - first)

    client = node.client()
    node.tracking.limit(100_000)
    assert seconds(0, 100_000) * 6 > seconds(100_000, 200_000)


def test_a_client_need_not_hear_of_its_own_changes(node):
    client, other = node.client(no_loop=True), node.client(no_loop=True)
    for reader in (client, other):
        node.read(reader, b"GET a")
    node.change(b"a", writer=client)
    assert (node.sent[client.id], node.sent[other.id]) == ([], [told(b"a")])


def test_prefixes_are_told_together_without_keys_that_the_client_may_not_see(node):
    client = node.client(mode=Mode.BCAST, prefixes=(b"a:", b"b:"))
    node.secret = {b"a:secret"}
    node.change(b"a:1", b"a:secret", b"c:1", b"a:2", b"b:1")
    assert node.sent[client.id] == [told(b"a:1", b"a:2"), told(b"b:1")]


def test_the_clients_of_a_user_share_a_broadcast_and_its_permission_checks():
    checked, sent = [], {}

    def may_see(client, key, name):
        checked.append(client.user)
        return client.user == b"ada" or key != b"secret"

    node = FakeNode()
    node.tracking = Tracking(lambda one, data, _: sent.update({one: data}), {}.get, may_see, node.switch)
    *adas, writer, bob = [node.client(mode=Mode.BCAST, prefixes=(b"",), no_loop=True) for _ in range(50)]
    for client in [*adas, writer, bob]:
        client.user = b"bob" if client is bob else b"ada"
    node.tracking.tell([Touched(b"a", 6, ConnectionOrder(Owner(writer))), Touched(b"secret", 6, None)])
    assert (sent[adas[0]], sent[writer], sent[bob]) == (told(b"a", b"secret"), told(b"secret"), told(b"a"))
    assert all(sent[client] is sent[adas[0]] for client in adas)
    assert len(checked) == 5


@pytest.mark.patches
def test_a_key_is_not_compared_with_each_prefix(node):
    looks = []

    class Key(bytes):
        def __getitem__(self, part):
            looks.append(part)
            return bytes(self)[part]

        def startswith(self, prefix):
            looks.append(prefix)
            return bytes(self).startswith(prefix)

    clients = [node.client(mode=Mode.BCAST, prefixes=(b"%d:" % number,)) for number in range(200)]
    node.tracking.end(clients[8])
    node.change(Key(b"x:other"), b"7:a", b"8:a", b"77")
    assert {id: sent for id, sent in node.sent.items() if sent} == {clients[7].id: [told(b"7:a")]}
    assert len(looks) == 3  # the prefixes have three lengths


def test_the_readers_of_the_keys_of_an_entry_share_one_piece_with_a_message_for_each(node):
    clients = [node.client() for _ in range(3)]
    for client in clients:
        node.read(client, b"MGET a b c")
    node.tracking.tell([Touched(b"a", 6, None), Touched(b"b", 6, None), Touched(b"c", 7, None)])
    assert node.sent[clients[0].id] == [told(b"a") + told(b"b"), told(b"c")]
    assert len({id(node.sent[client.id][0]) for client in clients}) == 1


def test_when_all_keys_go_every_client_hears_it(node):
    client = node.client()
    node.read(client, b"GET a")
    node.change(None)
    node.change(b"a", index=7)
    assert node.sent[client.id] == [b">2\r\n$10\r\ninvalidate\r\n_\r\n"]


def test_the_oldest_keys_are_forgotten_and_their_readers_hear_it(node):
    client = node.client()
    node.tracking.limit(2)
    for key in (b"a", b"b", b"c"):
        node.read(client, b"GET " + key)
    assert (node.sent[client.id], node.tracking.keys) == ([told(b"a")], 2)
    node.tracking.limit(1)
    assert node.sent[client.id][1:] == [told(b"b")]


def test_the_bytes_of_the_keys_have_a_bound(node, monkeypatch):
    monkeypatch.setattr(tracking, "KEYS_BYTES_MAX", tracking.KEY_BYTES + tracking.READER_BYTES + 10)
    client = node.client()
    node.read(client, b"GET aaaaaa")
    node.read(client, b"GET bbbbbb")
    assert node.sent[client.id] == [told(b"aaaaaa")]


def test_the_readers_of_a_key_count_against_it_until_they_are_told(node, monkeypatch):
    monkeypatch.setattr(tracking, "KEYS_BYTES_MAX", tracking.KEY_BYTES + 2 * tracking.READER_BYTES + 1)
    first, second, third = node.client(), node.client(), node.client()
    for changes in range(3):
        node.change(b"a", index=5)
        for client in (first, second, second):
            node.read(client, b"GET a")
        assert node.sent[first.id] == [told(b"a")] * changes
    node.read(third, b"GET a")
    assert node.sent[third.id] == [told(b"a")]


def test_another_client_can_be_told_instead_by_a_message_in_resp2(node):
    listener = node.client(resp3=False)
    listener.subscribed = {0: {b"__redis__:invalidate": None}}
    client = node.client(redirect=listener.id)
    node.read(client, b"GET a")
    node.change(b"a")
    message = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\na\r\n"
    assert (node.sent[listener.id], node.sent[client.id]) == ([message], [])
    node.read(client, b"GET a", index=6)
    del node.clients[listener.id]
    node.change(b"a", index=7)
    assert node.sent[client.id] == [b">2\r\n$21\r\ntracking-redir-broken\r\n:%d\r\n" % listener.id]
    assert client.tracking.broken


def test_changes_are_only_noted_while_a_client_wants_them(node):
    one, other = node.client(), node.client()
    node.read(one, b"GET a")
    node.tracking.end(one)
    assert node.wanted
    node.change(b"a")
    assert node.sent[one.id] == []
    node.tracking.end(other)
    assert (node.wanted, node.tracking.keys, node.tracking.clients) == (False, 0, 0)
