"""The procedures of docs/rotation.md, run as written, while programs use the cluster and see no error."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import balsadb.redis
import balsadb.redis.asyncio
from balsadb import BlockingClerk, Tls
from balsadb.certs.tree import Tree
from balsadb.client.config.credentials import Credentials
from balsadb.client.tools.ask import ask, pairs
from balsadb.errors import ClientError, ProtocolError
from balsadb.server.clients.net.listener import HANDSHAKES_MAX
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from kit.waiting import wait_until
from local_proxy import local_proxy

PAGE = (Path(__file__).parents[2] / "docs/rotation.md").read_text()
NODES = {1: "db1", 2: "db2", 3: "db3"}


def steps(heading: str) -> list[str]:
    return re.findall(r"```sh\n(.*?)```", PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0], re.DOTALL)


class Site:
    """A directory of `balsadb certs`, and the cluster that uses it."""

    def __init__(self, root: Path) -> None:
        self.root, self.client = root, root / "certs/client"
        self.run("balsadb certs init certs db1 db2 db3; umask 077; openssl rand -hex 32 > secret")
        self.password = (self.client / "password").read_text()
        self.tls = Tls(*(str(self.client / name) for name in ("ca.pem", "cert.pem", "key.pem")))
        self.cluster = LocalCluster(
            3, directory=root / "cluster", settings={"peer-secret-file": str(root / "secret")}
        )

    def run(self, script: str) -> str:
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        command = ["bash", "-ec", script]
        return subprocess.check_output(command, cwd=self.root, env={**os.environ, "PATH": path}, text=True)

    def settle(self, node: int, **settings: object) -> None:
        own = self.root / "certs" / NODES[node]
        table = {"certs": str(own), **settings} if settings else {"password-file": str(own / "password")}
        self.cluster.node_settings[node] = table

    def roll(self, **settings: object) -> None:
        """Restart the nodes one at a time."""
        for node in NODES:
            if settings:
                self.settle(node, **settings)
            self.cluster.stop(node)
            self.cluster.start(node)
            self.cluster.wait_ready()

    def facts(self, node: int, tls: Tls | bool, password: str | None = None) -> dict:
        address = parse_address(self.cluster.nodes[node].client_address)
        return pairs(ask(address, ["RAFT", "STATUS"], 30, Credentials(password or self.password), tls))


class Program(threading.Thread):
    """Counts up a key, and keeps the first error or wrong count."""

    def __init__(self, name: str, increment) -> None:
        super().__init__(name=name, daemon=True)
        self.increment, self.count, self.error, self.stopping = increment, 0, None, threading.Event()
        self.start()

    def run(self) -> None:
        key = os.urandom(8).hex()
        try:
            while not self.stopping.wait(0.01):
                self.count += 1
                assert self.increment(key) == self.count
        except BaseException as error:
            self.error = error


@contextlib.contextmanager
def programs(site: Site, tls: Tls | None):
    """Run one program of each kind; yields a function that waits until all have made progress."""
    servers, password = site.cluster.servers, site.password
    files = tls and {"ssl": True, "ssl_ca_certs": tls.ca, "ssl_certfile": tls.cert, "ssl_keyfile": tls.key}
    settings = {"host": ",".join(servers), "password": password, **(files or {})}
    with contextlib.ExitStack() as stack:
        proxy = stack.enter_context(local_proxy(servers, *(["--certs", str(site.client)] if tls else [])))
        loop = stack.enter_context(contextlib.closing(asyncio.new_event_loop()))
        awaited = balsadb.redis.asyncio.Redis(**settings)
        stack.callback(lambda: loop.run_until_complete(awaited.connection_pool.disconnect()))
        patient = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 120, "socket_connect_timeout": 120}
        clients = {
            "proxy": redis.Redis(port=proxy.port, password=password, **patient),
            "balsadb.redis": balsadb.redis.Redis(**settings),
        }
        running = [Program(name, stack.enter_context(client).incr) for name, client in clients.items()]
        clerk = stack.enter_context(BlockingClerk(servers, password=password, tls=tls or False, timeout=120))
        running.append(Program("Clerk", clerk.increment))
        running.append(Program("asyncio", lambda key: loop.run_until_complete(awaited.incr(key))))

        def go_on() -> None:
            for one, count in [(one, one.count) for one in running]:
                wait_until(lambda one=one, count=count: one.error or one.count > count + 2, 120, one.name)
            assert {one.name: one.error for one in running if one.error} == {}

        try:
            go_on()
            yield go_on
            go_on()
        finally:
            for one in running:
                one.stopping.set()
                one.join(120)


@pytest.fixture
def site(tmp_path):
    made = Site(tmp_path)
    with contextlib.closing(made.cluster):
        yield made


def start(site: Site, **settings: object) -> None:
    for node in NODES:
        site.settle(node, **settings)
    site.cluster.start()
    site.cluster.wait_ready()


@pytest.mark.extra
def test_a_new_password(site):
    start(site)
    add, remove = steps("A new password")
    old = site.password
    with contextlib.ExitStack() as later:
        with programs(site, None):
            site.run(add)
            assert [site.facts(node, False)["passwords"] for node in NODES] == [2, 2, 2]
            site.password = (site.root / "new-password").read_text()
            later.enter_context(programs(site, None))
        site.run(remove)
        for node in NODES:
            assert site.facts(node, False)["passwords"] == 1
            with pytest.raises(ClientError, match="WRONGPASS"):
                site.facts(node, False, old)


@pytest.mark.long
def test_tls_is_turned_on(site):
    start(site)
    with contextlib.ExitStack() as later:
        with programs(site, None):
            site.roll(**{"tls-optional": True})
            assert site.facts(1, False)["plaintext"] == b"clients and peers"
            later.enter_context(programs(site, site.tls))
        site.roll(**{"tls-optional": False})
        for node in NODES:
            assert site.facts(node, site.tls)["plaintext"] == b""
            with pytest.raises((ClientError, ProtocolError)):
                site.facts(node, False)


@pytest.mark.extra
def test_a_whole_pool_without_tls_may_connect_while_tls_is_optional(site):
    start(site, **{"tls-optional": True})
    address = parse_address(site.cluster.nodes[1].client_address)
    with contextlib.ExitStack() as stack:
        pool = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(2 * HANDSHAKES_MAX)]
        site.facts(1, False)  # all of the pool are accepted before this one
        for connection in pool:
            connection.sendall(b"PING\r\n")
        assert {connection.recv(7) for connection in pool} == {b"-NOAUTH"}


@pytest.mark.extra
def test_peers_turn_tls_on_by_themselves_and_never_go_back(site):
    start(site)
    cluster = site.cluster
    for node in NODES:
        cluster.stop(node)
        site.settle(node, **{"tls-optional": False})
        cluster.start(node)
        cluster.wait_ready()
        if node != 3:
            assert site.facts(node, site.tls)["plaintext"] == b"peers"
    wait_until(lambda: not any(site.facts(node, site.tls)["plaintext"] for node in NODES), 60, "TLS only")
    cluster.stop()
    site.settle(3)
    cluster.start()
    wait_until(
        lambda: all("does not speak TLS" in cluster.nodes[n].log_tail() for n in (1, 2)), 60, "a refusal"
    )
    assert site.facts(1, site.tls)["plaintext"] == b""
    assert not site.facts(3, False)["leader"]


@pytest.mark.long
def test_certificates_are_renewed_and_the_ca_is_replaced(site):
    site.run("balsadb certs renew certs --days 10")
    start(site, **{"tls-optional": False})
    ends = [site.facts(node, site.tls)["certificate_expiry_ms"] for node in NODES]
    old = site.root / "old"
    site.run("cp -r certs/client old")
    with programs(site, site.tls) as go_on:
        site.run(*steps("Renewing certificates"))
        for node, end in zip(NODES, ends, strict=True):
            wait_until(lambda n=node: "event=reloaded" in site.cluster.nodes[n].log_tail(), 60, "a reload")
            site.facts(node, site.tls)
            wait_until(
                lambda n=node, end=end: site.facts(n, site.tls)["certificate_expiry_ms"] > end + 10**10,
                60,
                "news",
            )
        for step in steps("Replacing the CA"):
            site.run(step)
            site.roll()  # only so that every connection is made anew
            go_on()
    with pytest.raises(ClientError):
        site.facts(1, Tls(site.tls.ca, str(old / "cert.pem"), str(old / "key.pem")))


def doctor(site: Site, *flags: str) -> str:
    return site.run(
        f"balsadb doctor --servers {','.join(site.cluster.servers)} {' '.join(flags)} 2>&1 || true"
    )


@pytest.mark.extra
def test_doctor_reports_on_all_nodes_when_one_has_another_password_and_one_speaks_tls(site):
    start(site)
    site.run("echo other > certs/db2/password")
    site.cluster.stop(3)
    site.settle(3, **{"tls-optional": False})
    site.cluster.start(3)
    site.cluster.wait_ready()
    said = doctor(site, "--password-file certs/db1/password --timeout 30")
    assert re.search(r"node 2 at .*WRONGPASS.*\n.*another password", said)
    assert re.search(r"node 3 at .*speaks TLS.*\n.*TLS settings differ", said)
    said = doctor(site, "--certs certs/client --timeout 30")
    assert re.search(r"node 1 at .*\n.*TLS settings differ", said)


@pytest.mark.alone
def test_after_the_expiry_everything_names_the_cause(site):
    def renew(seconds: int) -> None:
        Tree(site.root / "certs").renew(list(NODES.values()), seconds / 86_400)

    start(site, **{"tls-optional": False})
    cluster, tls = site.cluster, site.tls
    renew(4)
    time.sleep(6.5)
    with pytest.raises(urllib.error.HTTPError) as refusal:
        urllib.request.urlopen(f"http://{cluster.nodes[1].http_address}/readyz", timeout=10)
    with refusal.value as page:
        assert re.fullmatch(rb"the certificate of the \w+ port expired on .* UTC", page.read())
    assert "certificate has expired" in doctor(site, "--certs certs/client")
    with local_proxy(cluster.servers, "--certs", str(site.client), "--timeout", "3") as proxy:
        for client in (
            BlockingClerk(cluster.servers, password=site.password, tls=tls, timeout=3),
            balsadb.redis.Redis(
                ",".join(cluster.servers), password=site.password, ssl=True, ssl_ca_certs=tls.ca
            ),
            redis.Redis(
                port=proxy.port, password=site.password, retry=Retry(NoBackoff(), 0), socket_timeout=30
            ),
        ):
            with client, pytest.raises((ClientError, redis.RedisError), match="certificate has expired"):
                client.get("k")
    renew(3_600)
    cluster.wait_ready()
    assert site.facts(1, tls)["ready"]
