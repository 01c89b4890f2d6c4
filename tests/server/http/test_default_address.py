"""The HTTP port of a node that is not told where it is."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import urllib.request

import pytest

from balsadb.errors import UsageError
from balsadb.raft.types import Member
from balsadb.server.config import AUTO, make_config
from balsadb.server.http import default_address
from balsadb.server.http.default_address import SPARE_PORTS, candidates
from balsadb.util.address import parse_address
from certificates import certificates, server_settings
from server.lone_node import get, lone_node

__all__ = ["certificates"]

PASSWORD = {"password_file": "p"}
TLS = {"tls_cert": "c", "tls_key": "k"}
CERTIFIED = {**TLS, "tls_ca": "ca"}


def tried(listen: str, members=(), **settings) -> list[str]:
    given = {"id": 1, "data_dir": "d", "cluster": "1=127.0.0.1:8001", "advertise": "db1:7001"}
    return list(candidates(make_config({**given, "listen": listen, **settings}), members))


@pytest.mark.parametrize(
    ("listen", "settings", "first"),
    [
        ("127.0.0.2:7001", {}, ["127.0.0.2:9001"]),
        ("[::1]:6379", PASSWORD, ["[::1]:8379"]),
        ("127.0.0.1:63535", {}, ["127.0.0.1:65535"]),
        ("db1:7001", PASSWORD, ["db1:9001"]),
        ("0.0.0.0:7001", CERTIFIED, ["0.0.0.0:9001"]),
        ("0.0.0.0:7001", {"insecure": True}, ["127.0.0.1:9001"]),
        ("db1:7001", TLS, ["127.0.0.1:9001"]),
        ("127.0.0.1:7001", CERTIFIED, ["127.0.0.1:9001"]),
        ("127.0.0.1:7001", CERTIFIED | PASSWORD, ["127.0.0.1:9001"]),
        ("127.0.0.1:7001", CERTIFIED | PASSWORD | {"tls_optional": True}, ["127.0.0.1:9001"]),
    ],
)
def test_it_is_beside_the_client_port_where_it_can_be_guarded_as_well(listen, settings, first):
    assert tried(listen, **settings)[:1] == first


@pytest.mark.parametrize(
    ("listen", "members"),
    [
        ("127.0.0.1:63536", []),
        ("127.0.0.1:7001", [Member(2, "127.0.0.1:9001")]),
        ("127.0.0.1:7001", [Member(2, "127.0.0.1:8002", "localhost:9001")]),
    ],
)
def test_the_system_chooses_where_there_is_no_such_port_or_a_member_needs_it(listen, members):
    ports = [parse_address(address)[1] for address in tried(listen, members)]
    assert len(ports) == SPARE_PORTS
    assert 9001 not in ports


def test_a_taken_port_stops_only_a_node_that_was_told_to_have_it(tmp_path):
    async def run() -> None:
        async with lone_node(tmp_path / "first") as first:
            host, port = parse_address(first.config.listen)
        usual = f"{host}:{port + default_address.ABOVE_CLIENTS}"
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(OSError):  # then another one has it
                stack.enter_context(socket.create_server(parse_address(usual)))
            async with lone_node(tmp_path / "auto", listen=first.config.listen, http_listen=AUTO) as node:
                assert node.status().http_address not in ("", usual)
                assert (await get(node, "/readyz"))[0] == 200
                with pytest.raises(UsageError, match="already in use"):
                    async with lone_node(tmp_path / "told", http_listen=node.http_address):
                        pass

    asyncio.run(run())


def test_a_node_that_gets_no_port_at_all_serves(tmp_path, monkeypatch):
    monkeypatch.setattr(default_address, "candidates", lambda config, members: [config.listen])

    async def run() -> None:
        async with lone_node(tmp_path, http_listen=AUTO) as node:
            assert node.status().http_address == ""

    asyncio.run(run())


def test_it_asks_for_the_certificate_that_clients_need(tmp_path, monkeypatch, certificates):
    monkeypatch.setattr("balsadb.server.auth.protection.is_exposed", lambda address: True)
    context = ssl.create_default_context(cafile=certificates / "ca.pem")
    context.check_hostname = False
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def ask(address: str) -> int:
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        with opener.open(f"https://{address}/metrics", timeout=30) as answer:
            return answer.status

    async def run() -> None:
        settings = {"http_listen": AUTO, "insecure": True, **server_settings(certificates)}
        async with lone_node(tmp_path, **settings) as node:
            with pytest.raises(OSError):  # noqa: PT011 - an alert of TLS, or the end of the connection
                await asyncio.to_thread(ask, node.http_address)
            context.load_cert_chain(certificates / "client.pem", certificates / "client.key")
            assert await asyncio.to_thread(ask, node.http_address) == 200

    asyncio.run(run())
