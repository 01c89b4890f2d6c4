"""Who is told when keys change that clients have read."""

from __future__ import annotations

import pytest

from balsadb.replica.request import ConnectionOrder, Request, RequestKind
from balsadb.replica.touched import Touched
from balsadb.server.clients import tracking
from balsadb.server.clients.commands.client_state import ClientState, Interest, Mode
from balsadb.server.clients.tracking import Tracking


class Owner:
    """A connection, as far as it is asked whose it is."""

    def __init__(self, state: ClientState) -> None:
        self.state = state


class CallQueue:
    """Clients of a node, and what each was sent."""

    def __init__(self) -> None:
        self.clients: dict[int, ClientState] = {}
        self.sent: dict[int, list[bytes]] = {}
        self.wanted = False
        self.secret: set[bytes] = set()
        self.tracking = Tracking(
            lambda client, data: self.sent[client.id].append(data),
            self.clients.get,
            lambda client, key: key not in self.secret,
            self.switch,
        )

    def switch(self, wanted: bool) -> None:
        self.wanted = wanted

    def client(self, resp3: bool = True, prefixes: tuple[bytes, ...] = (), **interest) -> ClientState:
        """Return a new client that tracks keys."""
        state = ClientState(len(self.clients) + 1)
        state.resp3 = resp3
        self.clients[state.id], self.sent[state.id] = state, []
        state.tracking = Interest(state)
        for name, value in interest.items():
            setattr(state.tracking, name, value)
        self.tracking.begin(state.tracking, prefixes)
        return state

    def read(self, client: ClientState, line: bytes, index: int = 5) -> None:
        """Let a client have read something as of a log index."""
        request = Request(ConnectionOrder(), RequestKind.READ, [line.split()], (), 1, 0)
        request.tracker, request.seen_index = client.tracking, index
        self.tracking.remember([request])

    def change(self, *keys: bytes | None, index: int = 6, writer: ClientState | None = None) -> None:
        order = None if writer is None else ConnectionOrder(Owner(writer))
        self.tracking.tell([Touched(key, index, order) for key in keys])


@pytest.fixture
def desk() -> CallQueue:
    return CallQueue()


def told(*keys: bytes) -> bytes:
    """Return the message about keys in RESP3."""
    listed = b"".join(b"$%d\r\n%b\r\n" % (len(key), key) for key in keys)
    return b">2\r\n$10\r\ninvalidate\r\n*%d\r\n%b" % (len(keys), listed)


def test_a_client_hears_once_of_what_it_has_read(desk):
    client = desk.client()
    desk.read(client, b"MGET a b")
    desk.change(b"a", b"c")
    desk.change(b"a", index=7)
    assert desk.sent[client.id] == [told(b"a")]


def test_a_change_that_is_in_the_answer_is_not_told_and_the_next_one_is(desk):
    client = desk.client()
    desk.read(client, b"GET a", index=6)
    desk.change(b"a", index=6)
    assert desk.sent[client.id] == []
    desk.change(b"a", index=7)
    assert desk.sent[client.id] == [told(b"a")]


def test_a_client_need_not_hear_of_its_own_changes(desk):
    client, other = desk.client(no_loop=True), desk.client(no_loop=True)
    for reader in (client, other):
        desk.read(reader, b"GET a")
    desk.change(b"a", writer=client)
    assert (desk.sent[client.id], desk.sent[other.id]) == ([], [told(b"a")])


def test_prefixes_are_told_together_without_keys_that_the_client_may_not_see(desk):
    client = desk.client(mode=Mode.BCAST, prefixes=(b"a:", b"b:"))
    desk.secret = {b"a:secret"}
    desk.change(b"a:1", b"a:secret", b"c:1", b"a:2", b"b:1")
    assert desk.sent[client.id] == [told(b"a:1", b"a:2"), told(b"b:1")]


def test_when_all_keys_go_every_client_hears_it(desk):
    client = desk.client()
    desk.read(client, b"GET a")
    desk.change(None)
    desk.change(b"a", index=7)
    assert desk.sent[client.id] == [b">2\r\n$10\r\ninvalidate\r\n_\r\n"]


def test_the_oldest_keys_are_forgotten_and_their_readers_hear_it(desk):
    client = desk.client()
    desk.tracking.limit(2)
    for key in (b"a", b"b", b"c"):
        desk.read(client, b"GET " + key)
    assert (desk.sent[client.id], desk.tracking.keys) == ([told(b"a")], 2)
    desk.tracking.limit(1)
    assert desk.sent[client.id][1:] == [told(b"b")]


def test_the_bytes_of_the_keys_have_a_bound(desk, monkeypatch):
    monkeypatch.setattr(tracking, "KEYS_BYTES_MAX", 10)
    client = desk.client()
    desk.read(client, b"GET aaaaaa")
    desk.read(client, b"GET bbbbbb")
    assert desk.sent[client.id] == [told(b"aaaaaa")]


def test_another_client_can_be_told_instead_by_a_message_in_resp2(desk):
    listener = desk.client(resp3=False)
    listener.subscribed = {0: {b"__redis__:invalidate": None}}
    client = desk.client(redirect=listener.id)
    desk.read(client, b"GET a")
    desk.change(b"a")
    message = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\na\r\n"
    assert (desk.sent[listener.id], desk.sent[client.id]) == ([message], [])
    desk.read(client, b"GET a", index=6)
    del desk.clients[listener.id]
    desk.change(b"a", index=7)
    assert desk.sent[client.id] == [b">2\r\n$21\r\ntracking-redir-broken\r\n:%d\r\n" % listener.id]
    assert client.tracking.broken


def test_changes_are_only_noted_while_a_client_wants_them(desk):
    one, other = desk.client(), desk.client()
    desk.read(one, b"GET a")
    desk.tracking.end(one)
    assert desk.wanted
    desk.change(b"a")
    assert desk.sent[one.id] == []
    desk.tracking.end(other)
    assert (desk.wanted, desk.tracking.keys, desk.tracking.clients) == (False, 0, 0)
