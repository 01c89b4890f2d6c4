"""Every way to the data asks for at least what the client port asks for, and a reachable port for something.

A node takes any host name but `localhost` for a reachable one. So `127.1` stands for such an address, and no
port is opened to the network.
"""

import asyncio
import base64
import contextlib
import http.client
import itertools
import json
import os
import socket
import ssl
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
import redis

from balsadb.errors import BalsaError, ProtocolError
from balsadb.kv.protocol.batch import FORMAT_VERSION
from balsadb.proxy.config import ProxyConfig
from balsadb.server.peers.calls import Calls
from balsadb.server.peers.discovery import NO_ID_YET
from balsadb.server.peers.trust import ImplicitSecrets, PeerTrust
from balsadb.testing import LocalCluster, free_ports
from balsadb.util.address import parse_address
from balsadb.wire.frame import PROTOCOL_VERSION, Hello
from certificates import certificates, client_tls, server_settings
from kit.waiting import wait_until
from local_proxy import local_proxy

__all__ = ["certificates"]
pytestmark = [pytest.mark.slow, pytest.mark.extra]
PASSWORD, SECRET = "the password", "the secret of the peers, which is long"
LOOPBACK, REACHABLE = "127.0.0.1", "127.1"
PUBLIC = ["/livez", "/readyz", "/metrics", "/status", "/", "/session", "/commands"]


@dataclass(frozen=True)
class Caller:
    password: bool
    certificate: bool


CALLERS = [Caller(*has) for has in itertools.product([False, True], repeat=2)]


class Site:
    """One node, and the ways to its data. Each tells whether a caller gets there."""

    def __init__(
        self, directory: Path, certificates: Path, password: bool, tls: str, secret: bool, host: str
    ):
        self.certificates, self.has_password, self.has_tls = certificates, password, tls != "none"
        self.cluster = LocalCluster(
            1,
            directory=directory,
            password=PASSWORD if password else None,
            tls=self.has_tls and client_tls(certificates),
        )
        node = self.node = self.cluster.nodes[1]
        addresses = {
            "listen": node.client_address,
            "peer-listen": node.peer_address,
            "http-listen": node.http_address,
        }
        self.ports = {name: parse_address(address)[1] for name, address in addresses.items()}
        (self.ports["sentinel-listen"],) = free_ports(1)
        settings = self.cluster.settings
        settings.update(
            {name: f"{host}:{port}" for name, port in self.ports.items()}, advertise=node.client_address
        )
        if self.has_tls:
            settings.update(server_settings(certificates), tls_client_cert=tls)
        if secret:
            settings["peer-secret-file"] = str(self.cluster._write_secret("secret", SECRET))

    def context(self, caller: Caller) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.certificates / "ca.pem")
        if caller.certificate:
            context.load_cert_chain(self.certificates / "client.pem", self.certificates / "client.key")
        return context

    def resp(self, caller: Caller, address: int | Path, is_tls: bool) -> bool:
        family, where = (
            (socket.AF_INET, (LOOPBACK, address))
            if isinstance(address, int)
            else (socket.AF_UNIX, str(address))
        )
        with contextlib.ExitStack() as stack, contextlib.suppress(ConnectionError, ssl.SSLError):
            link = stack.enter_context(socket.socket(family))
            link.settimeout(60)
            link.connect(where)
            if is_tls:
                link = stack.enter_context(self.context(caller).wrap_socket(link, server_hostname=LOOPBACK))
            replies = stack.enter_context(link.makefile("rb"))
            if caller.password and self.has_password:
                link.sendall(b'AUTH "%b"\r\n' % PASSWORD.encode())
                replies.readline()
            link.sendall(b"EXISTS key\r\n")
            return replies.readline() == b":1\r\n"
        return False

    def http(self, caller: Caller, method: str, path: str, body: object = None) -> bytes | None:
        """Return the body of a success, with TLS or without."""
        port = self.ports["http-listen"]
        headers = {"X-BalsaDB": "1", "Content-Type": "application/json", "Sec-Fetch-Site": "same-origin"}
        links = [http.client.HTTPConnection(LOOPBACK, port, timeout=60)]
        links += [
            http.client.HTTPSConnection(LOOPBACK, port, timeout=60, context=self.context(caller))
        ] * self.has_tls
        for link in links:
            with (
                contextlib.closing(link),
                contextlib.suppress(ConnectionError, ssl.SSLError, http.client.HTTPException),
            ):
                if caller.password:
                    link.request("POST", "/login", json.dumps({"user": "", "password": PASSWORD}), headers)
                    (login := link.getresponse()).read()
                    headers["Cookie"] = login.getheader("Set-Cookie", "").partition(";")[0]
                    headers["Authorization"] = "Basic " + base64.b64encode(f":{PASSWORD}".encode()).decode()
                link.request(method, path, None if body is None else json.dumps(body), headers)
                response = link.getresponse()
                if (text := response.read()) and response.status == 200:
                    return text
        return None

    def peer(self, secret: str | None) -> bool:
        cluster_id = bytes.fromhex(json.loads(self.http(CALLERS[-1], "GET", "/status"))["cluster_id"])

        def hello(target: int, purpose: int) -> Hello:
            return Hello(
                PROTOCOL_VERSION,
                cluster_id,
                bytes(16),
                NO_ID_YET,
                target,
                bytes(16),
                1,
                "a:1",
                False,
                purpose,
                batch_format=FORMAT_VERSION,
            )

        trust = PeerTrust(None, secret and ImplicitSecrets(lambda: (secret.encode(),)))
        with contextlib.suppress(ProtocolError):
            asyncio.run(Calls(hello, {1: (LOOPBACK, self.ports["peer-listen"])}, trust).introduce())
            return True
        return False

    def proxy(self, *flags: str):
        files = client_tls(self.certificates)
        tls = [f"--tls-ca={files.ca}", f"--tls-cert={files.cert}", f"--tls-key={files.key}"] * self.has_tls
        return local_proxy(self.cluster.servers, *tls, *flags)

    def start(self) -> None:
        self.cluster.start()
        self.cluster.wait_ready()
        files = client_tls(self.certificates)
        tls = {
            "ssl": self.has_tls,
            "ssl_ca_certs": files.ca,
            "ssl_certfile": files.cert,
            "ssl_keyfile": files.key,
        }
        with redis.Redis(
            port=self.ports["listen"], password=PASSWORD if self.has_password else None, **tls
        ) as client:
            client.set("key", "classified")


@pytest.mark.parametrize("host", [LOOPBACK, REACHABLE])
@pytest.mark.parametrize("secret", [False, True], ids=["", "secret"])
@pytest.mark.parametrize("tls", ["none", "no", "optional", "yes"])
@pytest.mark.parametrize("password", [False, True], ids=["", "password"])
def test_the_table(tmp_path, socket_path, certificates, password, tls, secret, host):
    site = Site(tmp_path, certificates, password, tls, secret, host)
    site.cluster.settings["unix-socket"] = str(socket_path)
    with contextlib.closing(site.cluster):
        if host == REACHABLE and not (secret and (password or tls == "yes")):
            with pytest.raises(BalsaError, match="is open to other machines"):
                site.start()
            return
        site.start()
        for caller in CALLERS:
            has_password = caller.password or not password
            is_known = has_password and (caller.certificate or tls != "yes")
            admitted = {
                "client port": site.resp(caller, site.ports["listen"], site.has_tls),
                "Sentinel port": site.resp(caller, site.ports["sentinel-listen"], site.has_tls),
                "backup": bool(site.http(caller, "POST", "/backup")),
                "download": bool(site.http(caller, "GET", "/backup")),
                "commands": b"classified"
                in (site.http(caller, "POST", "/commands", {"commands": [["GET", "key"]]}) or b""),
                "typed line": b"classified"
                in (site.http(caller, "POST", "/line", {"text": "GET key"}) or b""),
            }
            assert admitted == dict.fromkeys(admitted, is_known), caller
            assert site.resp(caller, socket_path, False) == has_password
        assert not socket_path.stat().st_mode & 0o077
        for path in PUBLIC:
            assert b"classified" not in site.http(CALLERS[0], "GET", path)
        is_open = not (secret or password or tls == "yes")
        assert site.peer(None) == site.peer("a guess") == is_open
        assert site.peer(PASSWORD) == (is_open or not (secret or tls == "yes"))
        assert site.peer(SECRET) == (is_open or secret)


@pytest.mark.parametrize("tls", ["none", "optional", "yes"])
@pytest.mark.parametrize("password", [False, True], ids=["", "password"])
def test_the_table_behind_a_proxy(tmp_path, socket_path, certificates, password, tls):
    site = Site(tmp_path, certificates, password, tls, False, LOOPBACK)
    with contextlib.closing(site.cluster):
        site.start()
        for flags in [("--listen", str(socket_path)), *[("--insecure",) if tls == "yes" else ()]]:
            with site.proxy(*flags) as proxy:
                where = socket_path if "--listen" in flags else proxy.port
                assert [site.resp(caller, where, False) for caller in CALLERS[::2]] == [not password, True]
        if tls == "yes":
            with pytest.raises(RuntimeError, match="would lend the proxy's to everyone"), site.proxy():
                pass


@pytest.mark.parametrize(
    ("umask", "mode", "is_lent"), [(0o022, 0o755, True), (0, 0o750, True), (0o111, 0o755, False)]
)
def test_a_proxy_lends_its_certificate_only_on_a_socket_that_others_cannot_open(
    socket_path, certificates, umask, mode, is_lent
):
    socket_path.parent.chmod(mode)
    before, tls = os.umask(umask), client_tls(certificates)
    try:
        assert (ProxyConfig([], str(socket_path), tls=tls).presented_tls == tls) == is_lent
    finally:
        os.umask(before)


def test_balsadb_backup_shows_its_certificate_on_loopback(tmp_path, certificates):
    site, files = Site(tmp_path, certificates, False, "yes", False, LOOPBACK), client_tls(certificates)
    with contextlib.closing(site.cluster):
        site.start()
        flags = f"--tls-ca={files.ca}", f"--tls-cert={files.cert}", f"--tls-key={files.key}"
        command = (
            sys.executable,
            "-m",
            "balsadb",
            "backup",
            tmp_path / "b.balsa",
            "--servers",
            site.node.client_address,
        )
        subprocess.run([*command, *flags], check=True, timeout=120)
    assert (tmp_path / "b.balsa").exists()


def test_nodes_with_one_password_in_common_meet_and_a_node_without_it_does_not(tmp_path):
    with LocalCluster(3, directory=tmp_path, password=PASSWORD) as cluster:
        for node, lines in {1: f"old\n{PASSWORD}", 2: f"{PASSWORD}\nnew"}.items():
            cluster.kill(node)
            cluster.node_settings[node] = {
                "password-file": str(cluster._write_secret(f"password-{node}", lines))
            }
            cluster.start(node)
        cluster.wait_ready()
        cluster.kill(3)
        cluster.password_file = None
        cluster.start(3)
        wait_until(
            lambda: (
                "a proof of the shared secret is needed" in cluster.nodes[3].log_tail()
                or "asks for the proof" in cluster.nodes[3].log_tail()
            )
        )
