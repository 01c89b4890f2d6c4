"""Nothing uses a connection between its reset and `connection_lost`; with uvloop that would raise."""

from __future__ import annotations

import asyncio
import socket
from types import SimpleNamespace

import pytest
import uvloop

from balsadb.server.clients.net.preauth_connection import LoginConnection
from balsadb.server.peers import joining, names
from balsadb.server.peers.addresses import AddressBook
from balsadb.server.peers.calls import Calls
from balsadb.server.peers.connections import Peers
from balsadb.server.peers.trust import PeerTrust
from balsadb.wire.frame import PROTOCOL_VERSION, Hello
from server.client_rig import Rig

HELLO = Hello(PROTOCOL_VERSION, b"", b"", 2, 1, b"2" * 16, 1, "", True)


@pytest.fixture
def runner():
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        yield runner


@pytest.fixture
def dead(runner):
    """The writer of a connection whose socket uvloop has closed."""

    async def make() -> asyncio.StreamWriter:
        with socket.create_server(("127.0.0.1", 0)) as server:
            _, writer = await asyncio.open_connection(*server.getsockname())
            writer.get_extra_info("socket")
            writer.transport.abort()
            await writer.wait_closed()
        return writer

    writer = runner.run(make())
    with pytest.raises(RuntimeError):
        writer.transport.write(b"x")
    return writer


def peers() -> Peers:
    book = AddressBook(1, {})
    book.known[2] = ("127.0.0.1", 1)  # never dialled
    return Peers(SimpleNamespace(), SimpleNamespace(hello=lambda node: HELLO), book, SimpleNamespace())


def connecting_gives(monkeypatch, result) -> None:
    async def connect(*_):
        return result

    monkeypatch.setattr(names, "connect", connect)


def test_a_reply_is_discarded(dead):
    rig = Rig()
    connection, _ = rig.connect()
    connection.data_received(b"GET a\r\n")
    connection.transport = dead.transport
    rig.answer(b"value")
    assert connection.transport is dead.transport, "it has failed"


def test_no_goodbye_is_said(dead):
    connection, _ = Rig().connect()
    connection.state.tag, connection.transport = b"tag", dead.transport
    assert not connection.say_goodbye(b"cut off")


def test_a_reply_before_the_login_is_discarded(dead):
    rig = Rig()
    connection = LoginConnection(rig.registry, SimpleNamespace())
    connection._transport = dead.transport
    connection._write(b"-WRONGPASS\r\n")
    assert rig.registry.counts.output_bytes == 0


def test_a_peers_hello_is_taken_while_the_connection_to_it_is_dead(dead):
    own = peers()
    own._links[2] = dead.transport
    own.called_by(HELLO)
    assert own._nudges[2].is_set()


@pytest.mark.patches
def test_dialling_fails_with_a_connection_error(runner, dead, monkeypatch):
    connecting_gives(monkeypatch, (dead.transport, None))
    with pytest.raises(ConnectionResetError):
        runner.run(peers()._connect(2))


@pytest.mark.patches
def test_a_call_fails_with_a_connection_error(runner, dead, monkeypatch):
    connecting_gives(monkeypatch, (None, dead))
    calls = Calls(lambda node, purpose: HELLO, {2: ("127.0.0.1", 1)}, PeerTrust())
    with pytest.raises(ConnectionResetError):
        runner.run(calls.introduce())


def test_a_question_to_a_member_fails_with_a_connection_error(runner, dead):
    with pytest.raises(ConnectionResetError):
        runner.run(joining.exchange(None, dead, [b"PING"]))
