"""`balsadb serve --shards` with real processes."""

from __future__ import annotations

import os
import secrets
import shutil
import signal
import socket
from contextlib import ExitStack, closing

import pytest

from balsadb import BlockingClerk
from balsadb.testing import free_ports, is_free
from balsadb.util.address import parse_address
from e2e.service_process import Service
from e2e.test_backup import balsadb, succeed
from kit.waiting import wait_until

pytestmark = [pytest.mark.extra, pytest.mark.timeout(300)]
HOST = "127.0.0.1"
MIB = 2**20


def alone(tmp_path, **environment: str) -> closing[Service]:
    """Return a single node with the shard `b`, at free ports."""
    ports = sorted(free_ports(200))
    client, shard, peer = next(
        (ports[0], one, other)
        for one in ports[1:]
        for other in ports
        if other > one and other + one - ports[0] in ports
    )
    flags = (
        f"--data-dir {tmp_path}/data --listen {HOST}:{client} --peer-listen {HOST}:{peer} --http-listen off"
    )
    return closing(Service(tmp_path / "log", flags, BALSADB_SHARDS_LIST=f"b={shard}", **environment))


def limit(service: Service, shard: str) -> int:
    return int(service.call(shard, "CONFIG", "GET", "maxmemory-db1", db=1)[1])


def test_a_service_shares_its_limits_restarts_its_nodes_and_takes_them_along(tmp_path):
    with alone(tmp_path) as service:
        service.start("--memory-bytes 2GiB")
        service.await_ready("home", "b")
        assert [service.status(one)["memory_budget_bytes"] for one in ("home", "b")] == [1024 * MIB] * 2
        succeed("shard", "spread", "b", "--database", 1, "--force", "--servers", service.address("home"))
        os.kill(service.pid("home"), signal.SIGKILL)
        assert service.call("b", "SET", "{a}high", "kept", db=1)
        service.await_event("node-started", "home", 2)
        os.killpg(service.process.pid, signal.SIGHUP)  # while Python loads
        service.await_ready("home")
        assert [len(service.events("node-ended", one)) for one in ("home", "b")] == [1, 0]

        service.close()
        addresses = [parse_address(service.address(one)) for one in ("home", "b")]
        wait_until(lambda: all(is_free(*one) for one in addresses), 30, "the nodes have ended")
        service.start("--maxmemory db1=200mb")
        service.await_ready("home", "b")
        wait_until(lambda: limit(service, "home") == limit(service, "b") == 100 * MIB, 60, "each has half")
        os.killpg(service.process.pid, signal.SIGINT)
        assert service.wait() == 0
        assert [service.await_event("stopped", one)["status"] for one in ("home", "b")] == [0, 0]

        (tmp_path / "data/group-0/state/CURRENT").write_text("damaged")
        service.start()
        assert "status 3" in service.await_event("node-ended", "home")["message"]
        service.await_ready("b")
        assert service.call("b", "GET", "{a}high", db=1) == b"kept"
        (tmp_path / "data/shards/b/META").write_text("damaged")
        os.kill(service.pid("b"), signal.SIGKILL)
        assert service.wait() == 3
        assert len(service.events("node-started", "home")) == 1


@pytest.mark.long
@pytest.mark.needs("Linux")
def test_systemd_hears_of_all_nodes_and_one_signal_reloads_them(tmp_path):
    name = secrets.token_hex(16)
    secret = tmp_path / "secret"
    secret.write_text(secrets.token_hex(32))
    secret.chmod(0o600)
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager,
        alone(tmp_path, NOTIFY_SOCKET=f"@{name}", BALSADB_PASSWORD=secrets.token_hex(32)) as service,
    ):
        manager.bind(f"\0{name}")
        manager.settimeout(60)
        service.start(f"--peer-secret-file {secret}")
        while manager.recv(4096) != b"READY=1\nSTATUS=ready":
            pass
        assert service.events("started", "b")
        service.process.send_signal(signal.SIGHUP)
        for shard in "home", "b":
            service.await_event("reloaded", shard)
        # The status is sent once a second, and only the third pause before a restart is longer than that.
        for starts in 1, 2, 3:
            os.kill(service.await_event("node-started", "b", starts)["pid"], signal.SIGKILL)
            service.await_event("node-ended", "b", starts)
        while b"STATUS=b: the node has ended by signal 9" not in manager.recv(4096):
            pass
        assert service.stop() == 0


@pytest.mark.long
def test_what_a_service_says_of_a_second_one_of_taken_ports_and_of_a_dropped_name(tmp_path):
    with alone(tmp_path) as service:
        with socket.create_server((HOST, free_ports(1)[0])) as other:
            service.start(f"--shards b={other.getsockname()[1]}")
            wait_until(lambda: "b=PORT" in str(service.events("not-added-yet", "b")), 60, "the log says why")
            assert service.status("home")["learners"] == []
            second = balsadb(*service.process.args[4:])
            assert (second.returncode, "another process uses" in second.stderr) == (2, True)
            assert service.stop() == 0
        service.start()
        service.await_ready("b")
        service.stop()
        with socket.create_server(parse_address(service.address("home"))):
            service.start()
            assert service.wait() == 2
        service.start("--shards ,")
        assert "add b to --shards" in service.await_event("caution", None)["message"]


@pytest.mark.long
@pytest.mark.needs("127.0.0.2")
def test_a_machine_without_its_disk_finds_its_ports_and_rejoins_every_shard(tmp_path):
    hosts = [f"127.0.7.{number}" for number in (1, 2, 3)]
    port, *_, peer_port = sorted(free_ports(10))
    with ExitStack() as stack:
        services = []
        for host in hosts:
            flags = (
                f"--name {host} --peers {','.join(hosts)} --data-dir {tmp_path / host} "
                f"--listen {host}:{port} --peer-listen {host}:{peer_port} --http-listen off"
            )
            services.append(stack.enter_context(closing(Service(tmp_path / f"{host}.log", flags))))
        for service, names in zip(services, ("c,d", "d,c", "c,d"), strict=True):
            service.start(f"--shards {names}")
        for service in services:
            service.await_ready("home", "c", "d")
        home = services[0].address("home")
        succeed("shard", "split", "d", "--database", 1, "--force", "--servers", home)
        with BlockingClerk([home], db=1, timeout=60) as clerk:
            clerk.execute("SET", "key", "kept")

        lost = services[1]
        lost.stop()
        shutil.rmtree(tmp_path / hosts[1])
        lost.start("--shards d,b,c")
        lost.await_ready("home", "b", "c", "d")
        assert [parse_address(lost.address(one))[1] - port for one in "cdb"] == [1, 2, 3]
        assert not any("no cluster answers" in str(lost.events("not-added-yet", one)) for one in "bc")

        def votes(shard: str) -> bool:
            status = lost.status(shard)
            return len(status["voters"]) == 3 and status["id"] in status["voters"]

        wait_until(lambda: votes("home") and votes("d"), 60, "the new nodes have replaced the old ones")
        assert lost.call("d", "GET", "key", db=1) == b"kept"
        succeed("shard", "split", "c", "--database", 2, "--force", "--servers", home)
