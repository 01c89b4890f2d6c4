"""Loads the certificates and secrets that a server's settings name."""

from __future__ import annotations

from balsadb.server.config import ServeConfig
from balsadb.server.peers.trust import PeerTrust, Secrets
from balsadb.server.tls.certificates import Certificates, Files
from balsadb.util.address import parse_address


def make_certificates(config: ServeConfig, client_certificates: str | None = None) -> Certificates | None:
    """Load the TLS configuration for clients; None without TLS. Raises UsageError."""
    if config.tls_cert is None or config.tls_key is None:
        return None
    files = Files(config.tls_cert, config.tls_key, config.tls_ca)
    host, _ = parse_address(config.advertise)
    return Certificates.of_clients(files, client_certificates or config.client_certificates, host)


def make_trust(config: ServeConfig) -> PeerTrust:
    """Load the certificates and secrets that authenticate peers. Raises UsageError."""
    certificates = shared = None
    if config.peer_tls_cert is not None and config.peer_tls_key is not None:
        files = Files(config.peer_tls_cert, config.peer_tls_key, config.peer_tls_ca, "--peer-tls")
        certificates = Certificates.of_peers(files, config.id)
    if config.peer_secret_file is not None:
        shared = Secrets(config.peer_secret_file)
    return PeerTrust(certificates, shared)
