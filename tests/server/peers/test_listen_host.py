"""Where a port listens whose host name resolves to loopback."""

import asyncio
import socket

import pytest

from balsadb.daemon.event_log import event_log
from balsadb.server.peers import names
from balsadb.server.peers.listen_host import listen_host


@pytest.mark.parametrize(
    ("host", "resolved", "authenticates", "chosen", "warns"),
    [
        ("db1", ["127.0.1.1"], True, "0.0.0.0", False),
        ("Cloud.example", ["::1", "127.0.0.1"], True, "0.0.0.0", False),
        ("db1", ["127.0.1.1"], False, "db1", True),
        ("alias", ["127.0.0.2"], True, "alias", True),
        ("db1", ["10.0.0.1"], True, "db1", False),
        ("cloud", ["127.0.1.1", "10.0.0.1"], True, "cloud", False),
        ("127.0.1.1", ["127.0.1.1"], True, "127.0.1.1", False),
        ("localhost", ["127.0.1.1"], True, "localhost", False),
        ("unknown", [], True, "unknown", False),
    ],
)
def test_only_an_authenticating_port_at_the_machines_own_name_opens_to_all_interfaces(
    monkeypatch, host, resolved, authenticates, chosen, warns
):
    async def find(_):
        if not resolved:
            raise socket.gaierror
        return resolved

    cautions = []
    monkeypatch.setattr(names, "find", find)
    monkeypatch.setattr(socket, "gethostname", lambda: "cloud")
    monkeypatch.setattr(type(event_log), "caution", lambda _, text: cautions.append(text))
    assert asyncio.run(listen_host("--listen", f"{host}:7001", [host], authenticates=authenticates)) == chosen
    assert len(cautions) == warns


@pytest.mark.parametrize(("other", "chosen"), [("127.0.1.2", "db1"), ("10.0.0.2", "0.0.0.0")])
def test_a_cluster_on_one_machine_stays_on_its_loopback_addresses(monkeypatch, other, chosen):
    async def find(host):
        return [{"db1": "127.0.1.1", "db2": other}[host]]

    monkeypatch.setattr(names, "find", find)
    assert asyncio.run(listen_host("--listen", "db1:7001", ["db2"], authenticates=True)) == chosen
