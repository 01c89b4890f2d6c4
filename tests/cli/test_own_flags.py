"""Flags that are given win over those of the node in BALSADB_CONFIG."""

from balsadb.cli import flags

OWN = {"servers": "db1:7001", "password_file": "node/password", "balsadb_tls_ca": "node/ca.pem"}


def test_a_directory_of_certificates_replaces_all_credentials_of_the_node(monkeypatch):
    monkeypatch.setattr(flags, "own_flags", OWN.copy)
    plain, with_certs = dict.fromkeys([*OWN, "certs"]), dict.fromkeys(OWN) | {"certs": "me"}
    flags._take_own_flags(plain)
    flags._take_own_flags(with_certs)
    assert plain == OWN | {"certs": None}
    assert with_certs == dict.fromkeys(OWN) | {"servers": "db1:7001", "certs": "me"}
