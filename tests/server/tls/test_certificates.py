"""Certificates are tried before they are used, and taken up again when their files change."""

from __future__ import annotations

import shutil
import ssl
import subprocess
import time
from pathlib import Path

import pytest

from balsadb.daemon import reloading
from balsadb.errors import UsageError
from balsadb.server.tls.certificates import Certificates, Files, names_in, names_node
from balsadb.util.tls import shake_hands
from certificates import KEY, sign


def of_peers(directory: Path, name: str, node: int, ca: str = "peer-ca") -> Certificates:
    files = Files(
        str(directory / f"{name}.pem"),
        str(directory / f"{name}.key"),
        str(directory / f"{ca}.pem"),
        "--peer-tls",
    )
    return Certificates.of_peers(files, node)


def of_clients(directory: Path, name: str = "server", asked: str = "yes", host: str = "127.0.0.1"):
    files = Files(str(directory / f"{name}.pem"), str(directory / f"{name}.key"), str(directory / "ca.pem"))
    return Certificates.of_clients(files, asked, host)


@pytest.fixture
def copies(certificates, tmp_path):
    """Certificates that may be changed."""
    return Path(shutil.copytree(certificates, tmp_path / "copies"))


@pytest.mark.slow
def test_certificates_made_as_the_page_says_are_good(certificates, capsys):
    peer, client = of_peers(certificates, "peer-1", 1), of_clients(certificates)
    for one in (peer, client):
        assert 364 < (one.expires_s - time.time()) / 86_400 < 366
        assert one.accepting.minimum_version is ssl.TLSVersion.TLSv1_2
        assert one.accepting.verify_mode is one.calling.verify_mode is ssl.CERT_REQUIRED
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(("ca", "name"), [("peer-ca", "peer-1"), ("ca", "server"), ("ca", "client")])
def test_they_pass_the_strict_checks_that_are_the_default_since_python_3_13(certificates, ca, name):
    line = ["openssl", "verify", "-x509_strict", "-CAfile", f"{ca}.pem", f"{name}.pem"]
    done = subprocess.run(line, cwd=certificates, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(
    ("name", "node", "ca", "sentence"),
    [
        (
            "peer-2",
            1,
            "peer-ca",
            "is not that of node 1: it names balsadb://node/2, and not balsadb://node/1",
        ),
        ("server", 1, "ca", "it names db1, localhost, 127.0.0.1, and not balsadb://node/1"),
        ("client", 1, "ca", "it names nothing"),
        ("expired-2", 2, "peer-ca", "certificate has expired"),
        ("stranger-2", 2, "peer-ca", "unable to get local issuer certificate"),
        ("itself-2", 2, "peer-ca", "self-signed certificate"),
        ("none", 2, "peer-ca", "none.key: No such file or directory"),
        ("peer-2", 2, "none", "--peer-tls-ca .*none.pem: No such file or directory"),
    ],
)
def test_a_peer_certificate_that_the_others_would_not_take_is_found_out_at_the_start(
    certificates, name, node, ca, sentence
):
    with pytest.raises(UsageError, match=sentence):
        of_peers(certificates, name, node, ca)


def test_a_key_of_another_certificate_is_said(copies):
    shutil.copy(copies / "peer-1.key", copies / "peer-2.key")
    with pytest.raises(UsageError, match=r"peer-2.key is not the key of the certificate .*peer-2.pem"):
        of_peers(copies, "peer-2", 2)


@pytest.mark.parametrize("file", ["peer-2.pem", "peer-2.key", "peer-ca.pem"])
def test_a_file_with_something_else_in_it_is_named(copies, file):
    (copies / file).write_text("nothing\n")
    with pytest.raises(UsageError, match=file):
        of_peers(copies, "peer-2", 2)


def test_files_may_be_as_windows_saves_them(copies):
    for name in ("peer-2.pem", "peer-2.key", "peer-ca.pem"):
        text = (copies / name).read_text().replace("\n", "\r\n")
        (copies / name).write_bytes(text.encode("utf-8-sig"))
    assert of_peers(copies, "peer-2", 2).expires_s > time.time()


@pytest.mark.parametrize("name", ["peer-2.pem", "peer-2.key", "peer-ca.pem"])
def test_a_file_in_utf_16_is_named_with_the_encoding_that_it_needs(copies, name):
    (copies / name).write_text((copies / name).read_text(), "utf-16")
    with pytest.raises(UsageError, match=f"{name}.*UTF-8"):
        of_peers(copies, "peer-2", 2)


def test_an_encrypted_key_does_not_make_a_server_wait_for_a_terminal(copies):
    command = ["openssl", "ec", "-in", "peer-2.key", "-aes256", "-passout", "pass:x", "-out", "new.key"]
    subprocess.run(command, cwd=copies, check=True, capture_output=True)
    (copies / "new.key").rename(copies / "peer-2.key")
    with pytest.raises(UsageError, match="the key is encrypted"):
        of_peers(copies, "peer-2", 2)


def test_a_world_readable_key_is_refused(copies):
    (copies / "peer-2.key").chmod(0o644)
    with pytest.raises(UsageError, match=r"can be read by others than its owner .*chmod 600"):
        of_peers(copies, "peer-2", 2)


def test_a_key_that_its_group_can_read_is_mentioned(copies, capsys):
    (copies / "peer-2.key").chmod(0o640)
    of_peers(copies, "peer-2", 2)
    assert "can be read by its group" in capsys.readouterr().err


def test_a_server_certificate_without_the_host_that_clients_are_told_is_mentioned(certificates, capsys):
    of_clients(certificates, "elsewhere", host="db7")
    said = capsys.readouterr().err
    assert "clients that are sent to db7 will refuse" in said
    assert "Hostname mismatch" in said


def test_changed_files_are_taken_up_at_the_next_connection(copies, capsys):
    certificates = of_peers(copies, "peer-2", 2)
    before = certificates.accepting
    assert certificates.accepting is before
    sign(copies, "new", "URI:balsadb://node/2", days=400)
    (copies / "new.key").rename(copies / "peer-2.key")
    assert certificates.accepting is before, "a key without its certificate is of no use"
    (copies / "new.pem").rename(copies / "peer-2.pem")
    assert certificates.accepting is not before
    assert certificates.expires_s > time.time() + 399 * 86_400
    said = capsys.readouterr().err.splitlines()
    assert len(said) == 2
    assert "the former one stays in use" in said[0]
    assert "took up --peer-tls-cert" in said[1]


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("expired-2", "certificate has expired"),
        ("peer-3", "it names balsadb://node/3"),
        ("none", "No such file"),
    ],
)
def test_new_files_that_are_of_no_use_leave_the_former_ones_in_use(copies, capsys, name, why):
    certificates = of_peers(copies, "peer-2", 2)
    before = certificates.accepting
    for kind in ("pem", "key"):
        (copies / f"peer-2.{kind}").unlink()
        if name != "none":
            shutil.copy(copies / f"{name}.{kind}", copies / f"peer-2.{kind}")
    assert certificates.accepting is before
    assert certificates.accepting is before
    said = capsys.readouterr().err
    assert said.count("the former one stays in use") == 1, "it is said once, not at every connection"
    assert why in said


def test_a_reload_looks_at_files_that_have_not_changed(certificates, capsys):
    peers = of_peers(certificates, "peer-1", 1)
    before = peers.accepting
    peers.reload()
    assert peers.accepting is not before
    assert "took up" in capsys.readouterr().err


def test_a_node_is_named_by_a_uri_and_by_nothing_like_it():
    certificate = {"subjectAltName": (("DNS", "balsadb://node/1"), ("URI", "balsadb://node/11"))}
    assert not names_node(certificate, 1)
    assert names_node(certificate, 11)
    assert not names_node(None, 1)
    assert not names_node({}, 1)


def test_names_are_shown_without_control_characters():
    assert names_in({"subjectAltName": (("DNS", "a\nb\x1b[1m"),)}) == "a?b?[1m"


def test_files_that_become_valid_without_a_change_are_taken_up(tmp_path, monkeypatch, capsys):
    path, is_valid = tmp_path / "file", True
    path.write_text("old")

    def make():
        if not is_valid:
            raise UsageError("not yet valid")
        return path.read_text()

    monkeypatch.setattr(reloading, "RETRY_SECONDS", 0.0)
    value = reloading.Reloaded([str(path)], make, str)
    path.write_text("newer")
    is_valid = False
    assert [value.now, value.now] == ["old", "old"]
    assert capsys.readouterr().err.count("event=not-reloaded") == 1
    is_valid = True
    assert value.now == "newer"


@pytest.mark.parametrize(
    ("asked", "ca", "warns"), [("optional", "ca.pem", 0), ("yes", "ca.pem", 1), ("no", None, 1)]
)
def test_a_node_says_if_other_nodes_could_not_call_its_client_port(copies, capsys, asked, ca, warns):
    sign(copies, "only", "IP:127.0.0.1\nextendedKeyUsage=serverAuth", ca="ca")
    files = Files(str(copies / "only.pem"), str(copies / "only.key"), ca and str(copies / ca))
    made = Certificates.of_clients(files, asked, "127.0.0.1")
    assert capsys.readouterr().err.count("nodes can't join") == warns
    assert warns or shake_hands(made.accepting, made.calling, "127.0.0.1")


def test_a_later_ca_of_the_same_name_does_not_hide_the_expiry_of_the_one_that_has_signed(copies):
    for name, days in ("old", "2"), ("new", "900"):
        files = ["-keyout", f"{name}.key", "-out", f"{name}.pem", "-subj", "/CN=company", "-days", days]
        subprocess.run(["openssl", "req", "-x509", *KEY, *files], cwd=copies, check=True, capture_output=True)
    (copies / "both.pem").write_text((copies / "old.pem").read_text() + (copies / "new.pem").read_text())
    for signer, days in ("old", 2), ("new", 900):
        sign(copies, "leaf", "IP:127.0.0.1", ca=signer)
        files = Files(*(str(copies / name) for name in ("leaf.pem", "leaf.key", "both.pem")))
        _, ca = Certificates.of_clients(files, "no", "127.0.0.1").validities
        assert round((ca.until_s - time.time()) / 86_400) == days
