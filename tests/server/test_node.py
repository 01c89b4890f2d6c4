"""A whole node: what it says when something happens to it that no caller waits for."""

from __future__ import annotations

import asyncio
import contextlib
import socket

import pytest
import uvloop

from balsadb.server import process
from balsadb.util.address import parse_address
from kit.waiting import until
from server.lone_node import lone_node


@pytest.fixture
def told(monkeypatch) -> list[tuple[str, str, dict]]:
    lines: list[tuple[str, str, dict]] = []

    def say(event: str, level: str = "info", /, **fields) -> None:
        lines.append((event, level, fields))

    monkeypatch.setattr(process.event_log, "say", say)
    return lines


def test_an_unhandled_error_is_one_line_with_its_trace(told):
    async def scenario() -> None:
        asyncio.get_running_loop().set_exception_handler(process._tell_unexpected)
        asyncio.get_running_loop().call_soon(lambda: [][0])
        await asyncio.sleep(0)
        await asyncio.sleep(0)

    asyncio.run(scenario())
    ((event, level, fields),) = told
    assert (event, level) == ("unexpected", "error")
    assert fields["trace"].rstrip().endswith("IndexError: list index out of range")


@pytest.mark.slow
def test_a_start_says_where_it_serves_and_what_it_found(told, tmp_path):
    async def scenario() -> None:
        members = {1: "db1.test:8001"}
        async with lone_node(tmp_path / "data", cluster=members) as node:
            await until(lambda: node._data.directory.meta.cluster_id, 10)
        async with lone_node(tmp_path / "data", cluster=members) as node:
            fields = [fields for event, _, fields in told if event == "started"][-1]
            assert fields["listen"] == node.config.listen
            assert fields["boot"] == 2
            assert fields["last_index"] > 0
            assert len(fields["cluster_id"]) == 32

    asyncio.run(scenario())


@pytest.mark.slow
def test_copies_of_a_state_that_a_killed_process_was_sending_are_removed_at_the_start(tmp_path):
    """Hard links keep files on the disk that the state has long done without."""
    left = tmp_path / "data" / "group-0" / "outgoing" / "17"

    async def scenario() -> None:
        async with lone_node(tmp_path / "data") as node:
            left.mkdir(parents=True)
        same = {"peer_listen": node.config.peer_listen, "cluster": node.config.cluster}
        async with lone_node(tmp_path / "data", **same):
            assert not left.exists()

    asyncio.run(scenario())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("port", "has_password"), [("listen", False), ("listen", True), ("peer_listen", False)]
)
def test_a_connection_that_arrives_while_the_node_stops_is_closed(tmp_path, port, has_password):
    """The process goes on if its node restarts, as in a split, so its exit does not close the connection."""
    clients = []
    sockets = contextlib.ExitStack()
    (tmp_path / "password").write_text("a password that is long enough")
    (tmp_path / "password").chmod(0o600)
    settings = {"password_file": str(tmp_path / "password")} if has_password else {}

    def connect_in_each_turn(address) -> None:
        with contextlib.suppress(ConnectionError):
            clients.append(sockets.enter_context(socket.create_connection(address)))
            asyncio.get_running_loop().call_soon(connect_in_each_turn, address)

    def is_closed(client) -> bool:
        try:
            return not client.recv(1, socket.MSG_DONTWAIT)
        except OSError as error:
            return isinstance(error, ConnectionError)

    async def scenario() -> None:
        with sockets:
            async with lone_node(tmp_path / "data", **settings) as node:
                connect_in_each_turn(parse_address(getattr(node.config, port)))
                await until(lambda: len(clients) > 3, 10)
            await until(lambda: all(map(is_closed, clients)), 3)

    uvloop.run(scenario())
