"""`balsadb certs`, and a node and its clients with `--certs`."""

import contextlib
import socket
import ssl
import stat
import subprocess
import sys
import urllib.error
import urllib.request

import pytest
from cryptography import x509

from balsadb import Tls
from balsadb.testing import LocalCluster

pytestmark = pytest.mark.slow


def balsadb(*words):
    command = [sys.executable, "-m", "balsadb", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120)


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("certs") / "certs"
    assert balsadb("certs", "init", root, "--fixed-ids", "db1,10.0.0.1", "db2").returncode == 0
    return root


def certificate(file):
    return x509.load_pem_x509_certificate(file.read_bytes())


def names(file):
    found = certificate(file).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return [str(name.value) for name in found.value]


def test_a_node_gets_its_names_and_its_id_and_no_key_of_a_ca(root):
    assert names(root / "db1/cert.pem") == ["db1", "10.0.0.1", "localhost", "127.0.0.1", "::1"]
    assert balsadb("certs", "add", root, "db3").stdout.endswith("for node 3\n")
    assert names(root / "db3/peer-cert.pem") == ["balsadb://node/3"]
    secrets = {file.read_bytes() for file in root.glob("authority/*key.pem")}
    assert len(secrets) == 2
    assert not secrets & {file.read_bytes() for file in root.glob("[dc]*/*")}
    assert {stat.S_IMODE(file.stat().st_mode) for file in root.glob("*/*")} == {0o600}


@pytest.mark.extra
def test_a_named_node_needs_a_certificate_for_any_id_which_is_the_default(root, tmp_path):
    done = balsadb(
        "serve", "--name", "db1", "--peers", "db1", "--data-dir", tmp_path, "--certs", root / "db1"
    )
    assert (done.returncode, "--fixed-ids" in done.stdout + done.stderr) == (2, True)
    assert balsadb("certs", "init", tmp_path / "certs", "db1").returncode == 0
    assert balsadb("certs", "add", tmp_path / "certs", "db2").returncode == 0
    assert names(tmp_path / "certs/db2/peer-cert.pem") == ["balsadb://node/any"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("init", "db9"), "exists already"),
        (("add", "db2"), "exists already"),
        (("add", "db9", "--id", "2"), "an id is used only once"),
        (("add", "db9:7001"), "without a port"),
        (("client", "../out"), "is no host name"),
    ],
)
def test_nothing_is_overwritten(root, words, said):
    before = {file: file.read_bytes() for file in root.glob("*/*")}
    done = balsadb("certs", words[0], root, *words[1:])
    assert (done.returncode, said in done.stderr) == (2, True), done.stderr
    assert {file: file.read_bytes() for file in root.glob("*/*")} == before


@pytest.mark.extra
def test_a_node_serves_with_one_flag_answers_health_checks_and_takes_a_renewal(root):
    password, ca = (root / "client/password").read_text().strip(), str(root / "client/ca.pem")
    cluster = LocalCluster(nodes=1, settings={"certs": str(root / "db1")}, password=password, tls=Tls(ca))
    http = int(cluster.nodes[1].http_address.rpartition(":")[2])
    cluster._command = [sys.executable, "-m", "balsadb", "serve", "--http-listen", f"0.0.0.0:{http}"]
    with cluster:
        servers = "--servers", cluster.servers[0]
        assert balsadb("set", *servers, "--certs", root / "client", "k", "v").stdout == "OK\n"
        assert "NOAUTH" in balsadb("get", *servers, "--tls-ca", ca, "k").stderr
        assert "such as certs/db1" in balsadb("get", *servers, "--certs", root, "k").stderr

        fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
        assert fetch(f"http://127.0.0.1:{http}/readyz", timeout=30).read() == b"ready"
        with (
            pytest.raises(urllib.error.HTTPError) as refused,
            contextlib.closing(fetch(f"http://127.0.0.1:{http}/status")),
        ):
            pass
        with refused.value as page:
            assert b"use https" in page.read()

        assert balsadb("certs", "renew", root, "--days", "100").returncode == 0
        context = ssl.create_default_context(cafile=ca)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        with (
            socket.create_connection(("127.0.0.1", http)) as plain,
            context.wrap_socket(plain, server_hostname="db1") as tls,
        ):
            assert x509.load_der_x509_certificate(tls.getpeercert(True)) == certificate(root / "db1/cert.pem")
