"""The certificates, secrets and passwords that a server's settings name."""

from __future__ import annotations

import os
import re
import secrets
import time
from collections.abc import Callable
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.server.auth import protection
from balsadb.server.auth.default_user import Passwords
from balsadb.server.config import SETTINGS, ServeConfig
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.peers.trust import ImplicitSecrets, PeerTrust, Secrets
from balsadb.server.tls.certificates import Certificates, Files
from balsadb.server.tls.expiry import Expiry
from balsadb.util.address import parse_address
from balsadb.util.certs_directory import find_files
from balsadb.util.password_file import PASSWORD_VARIABLE, count_passwords
from balsadb.util.password_strength import can_be_guessed

_CREDENTIAL_VARIABLE: Final = re.compile(r"BALSADB_\w*(PASS|SECRET|TLS|CERT|AUTH)\w*|REDIS_PASSWORD")


class Credentials:
    """All credentials of a node. Each follows its files."""

    def __init__(self, config: ServeConfig) -> None:
        """Load the files. Raises UsageError."""
        self.passwords = Passwords.of(config)
        self.certificates = make_certificates(config)
        self.trust = _make_trust(config, self._valid)
        self.client_ports = ClientPorts(self._valid, self.certificates)
        self.expiry = Expiry({"client": self.certificates, "peer": self.trust.certificates}, time.time)

    def _valid(self) -> tuple[bytes, ...]:
        return () if self.passwords is None else self.passwords.valid

    def reload(self) -> None:
        """Read all files again, whether or not they changed."""
        for one in (self.trust, self.certificates, self.passwords):
            if one is not None:
                one.reload()

    @property
    def has_weak_password(self) -> bool:
        """Tell whether a password of `default` can be guessed."""
        return any(map(can_be_guessed, self._valid()))

    def facts(self) -> dict[str, int | str]:
        """Return the fields of RAFT STATUS and /status that tell of expiry and of unfinished rotations."""
        first = self.expiry.first
        ports = {
            "clients": self.certificates is not None and self.certificates.is_optional,
            "peers": self.trust.certificates is not None and self.trust.takes_plaintext(),
        }
        return {
            "certificate": "" if first is None else first.what,
            "certificate_expiry_ms": 0 if first is None else int(first.until_s * 1000),
            "passwords": count_passwords(self._valid()),
            "plaintext": " and ".join(who for who, is_taken in ports.items() if is_taken),
        }


def make_certificates(config: ServeConfig, client_certificates: str | None = None) -> Certificates | None:
    """Load the TLS configuration for clients; None without TLS. Raises UsageError."""
    if config.tls_cert is None or config.tls_key is None:
        return None
    files = Files(config.tls_cert, config.tls_key, config.tls_ca)
    host, _ = parse_address(config.advertise)
    asked = client_certificates or config.client_certificates
    return Certificates.of_clients(files, asked, host, config.tls_optional)


def _make_trust(config: ServeConfig, passwords: Callable[[], tuple[bytes, ...]]) -> PeerTrust:
    if protection.guards_peer_port(config):
        unknown = (secrets.token_bytes(),)
        return PeerTrust(
            None, ImplicitSecrets((lambda: unknown) if protection.demands_certificates(config) else passwords)
        )
    certificates = shared = None
    if config.peer_tls_cert is not None and config.peer_tls_key is not None:
        files = Files(config.peer_tls_cert, config.peer_tls_key, config.peer_tls_ca, "--peer-tls")
        certificates = Certificates.of_peers(files, config.id, config.tls_optional)
    if config.peer_secret_file is not None:
        shared = Secrets(config.peer_secret_file)
    return PeerTrust(certificates, shared)


def warn_of_unused(config: ServeConfig, passwords: Passwords | None) -> None:
    """Log each credential that the server was given and does not use."""
    known = {setting.variable for setting in SETTINGS.values()}
    for name, value in sorted(os.environ.items()):
        if not value or name in known or not _CREDENTIAL_VARIABLE.fullmatch(name):
            continue
        if passwords is not None and passwords.accepts(os.fsencode(value)):
            continue
        if name == PASSWORD_VARIABLE and config.password_file is not None:
            event_log.caution(f"{name} is not used: the password is the one in {config.password_file}")
        elif name != PASSWORD_VARIABLE:
            event_log.caution(f"{name} is no setting and is not used; balsadb serve --help lists them")
    for setting, path in ({} if config.certs is None else find_files(config.certs)).items():
        if (used := getattr(config, setting)) != path:
            event_log.caution(f"{path} is not used, since {used} is given in its place")
