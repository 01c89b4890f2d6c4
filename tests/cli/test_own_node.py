"""Commands without --servers use the settings of the node in BALSADB_CONFIG."""

from __future__ import annotations

import os

import pytest

from balsadb.cli.contact import with_contact
from balsadb.client.tools.contact import Contact

FLAGS = "servers user password_file certs balsadb_tls_ca balsadb_tls_cert balsadb_tls_key"


@with_contact
def command(contact: Contact):
    password = contact.credentials and contact.credentials.password
    SEEN.append((contact.servers, password, os.environ.get("BALSADB_TLS_CA")))


SEEN = []


@pytest.fixture
def contact(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {"BALSADB_CONFIG": "balsadb.toml"})
    monkeypatch.chdir(tmp_path)
    for name in "password", "other", "ca.pem":
        (tmp_path / name).write_text(f"in {name}")
        (tmp_path / name).chmod(0o440)

    def contact(settings: str | None, **flags: str):
        if settings is not None:
            (tmp_path / "balsadb.toml").write_text(settings)
        command(**dict.fromkeys(FLAGS.split()) | flags)
        return SEEN.pop()

    return contact


NAMED = 'peers = ["db1", "db2"]\npassword-file = "password"\n'


@pytest.mark.parametrize(
    ("settings", "found"),
    [
        (NAMED, ("db1:7001,db2:7001", b"in password", None)),
        ('peers = "db1"\ncerts = "."\nlisten = "[::]:6379"', ("db1:6379", b"in password", "./ca.pem")),
        ('listen = "0.0.0.0:1"\nadvertise = "db3:2"\ntls-ca = "ca.pem"', ("db3:2", None, "ca.pem")),
        ('listen = "db3:1"', ("db3:1", None, None)),
        (None, (None, None, None)),
    ],
)
def test_the_servers_and_credentials_are_those_of_the_node(contact, settings, found):
    assert contact(settings) == found


def test_the_credentials_go_to_no_other_servers(contact):
    assert contact(NAMED, servers="other:7001") == ("other:7001", None, None)


def test_flags_and_variables_win(contact):
    assert contact(NAMED, password_file="other")[1] == b"in other"
    os.environ.update(BALSADB_PASSWORD="in a variable", BALSADB_LISTEN="0.0.0.0:6379")
    assert contact(NAMED)[:2] == ("db1:6379,db2:6379", b"in a variable")
