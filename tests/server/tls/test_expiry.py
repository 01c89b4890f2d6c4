"""Warnings come weeks before a certificate or CA expires, and afterwards the cause has a name."""

from __future__ import annotations

import time
from types import SimpleNamespace

import pytest

from balsadb.certs.authority import host_names, issue
from balsadb.cli.answers import Answer, Cluster
from balsadb.cli.diagnosis.findings import Severity
from balsadb.cli.diagnosis.rules import diagnose
from balsadb.cli.own_certificates import own_certificates
from balsadb.server.tls.certificates import Certificates, Files
from balsadb.server.tls.expiry import Expiry

DAY = 86_400


def write(directory, days, ca_days=3_000, other_ca_days=None) -> Files:
    ca = issue("ours", (), ca_days, None)
    own = issue("db1", host_names(["db1"]), days, ca)
    others = b"" if other_ca_days is None else issue("other", (), other_ca_days, None).certificate_pem
    files = {"cert": own.certificate_pem, "key": own.key_pem, "ca": others + ca.certificate_pem}
    for name, content in files.items():
        (directory / name).write_bytes(content)
        (directory / name).chmod(0o600)
    return Files(*(str(directory / name) for name in files))


def watch(files: Files):
    clock = SimpleNamespace(now=time.time())
    expiry = Expiry({"client": Certificates.of_clients(files, "yes", "db1"), "peer": None}, lambda: clock.now)

    def after(days: float) -> Expiry:
        clock.now = time.time() + days * DAY
        expiry.look()
        return expiry

    return after


@pytest.mark.parametrize(
    ("days", "what"),
    [((100,), "the certificate of the client port"), ((825, 100), 'the CA "ours" of the client port')],
)
def test_the_log_warns_once_a_day_and_the_node_is_unready_afterwards(tmp_path, capsys, days, what):
    after = watch(write(tmp_path, *days))
    assert after(70).first.what == what
    assert "certificate-expiry" not in capsys.readouterr().err
    for day in 73, 73.5, 74.1:
        assert after(day).expired is None
    assert capsys.readouterr().err.count("level=warning") == 2
    assert after(100.1).expired.startswith(f"{what} expired on 20")
    assert "level=error" in capsys.readouterr().err
    write(tmp_path, 825)
    assert after(100.1).expired is None


def test_another_trusted_ca_is_announced_and_then_forgotten(tmp_path):
    after = watch(write(tmp_path, 825, other_ca_days=10))
    assert '"other"' in after(0).first.what
    assert after(0).authorities()["client"] == pytest.approx(time.time() + 10 * DAY, abs=600)
    assert after(11).expired is None
    assert after(11).first.what == "the certificate of the client port"


def test_a_client_with_an_old_certificate_is_named_in_the_log_only(tmp_path, capsys):
    def certificate(days):
        end = time.strftime("%b %d %H:%M:%S %Y GMT", time.gmtime(time.time() + days * DAY))
        return {"subject": ((("commonName", "shop"),),), "notAfter": end}

    after = watch(write(tmp_path, 825))
    after(0).presented(certificate(5))
    assert "shop" in capsys.readouterr().err
    assert after(0).first.what.startswith("the certificate of a client")
    assert "shop" not in after(0).first.what
    assert after(1.1).of_clients is None
    after(0).presented(certificate(5))
    after(0).presented(certificate(825))
    assert after(0).of_clients is None


@pytest.mark.parametrize(("days", "count"), [(27, 1), (29, 0)])
def test_doctor_warns_of_a_node_and_of_its_own_files(tmp_path, monkeypatch, days, count):
    files, now = write(tmp_path, days), time.time()
    for name in "ca", "cert", "key":
        monkeypatch.setenv(f"BALSADB_TLS_{name.upper()}", getattr(files, name))
    facts = {"id": 1, "role": "leader", "leader": 1, "term": 1, "voters": [1], "time_ms": now * 1000}
    facts |= {
        "certificate": "the certificate of the peer port",
        "certificate_expiry_ms": (now + days * DAY) * 1000,
    }
    findings = diagnose(Cluster([Answer("db1:7001", facts)]), own_certificates(), now)
    problems = [
        one.problem.partition(" expires on ")[0].partition(": ")[2]
        for one in findings
        if one.severity is Severity.WARNING
    ]
    assert (
        problems == ["on node 1, the certificate of the peer port", "the certificate of this client"] * count
    )
