"""Protected mode: a node that other machines can reach without authentication does not start.

Without authentication, anyone who reaches the client port can read and change all keys, and anyone who
reaches the peer port can rewrite the database. That is accepted on loopback. On any other address a node
needs TLS, a password or a peer secret, or else `--insecure` to declare that its network is private.
"""

from __future__ import annotations

import stat
from typing import TYPE_CHECKING

from balsadb.errors import UsageError
from balsadb.server.telemetry.event_log import event_log
from balsadb.util.address import is_loopback, parse_address

if TYPE_CHECKING:
    from balsadb.server.config import ServeConfig


def knows_peers(config: ServeConfig) -> bool:
    """Tell whether other servers must authenticate."""
    return (
        config.peer_tls_cert is not None and not config.tls_optional
    ) or config.peer_secret_file is not None


def demands_certificates(config: ServeConfig) -> bool:
    """Tell whether every client must show a certificate."""
    return config.client_certificates == "yes" and not config.tls_optional


def knows_clients(config: ServeConfig) -> bool:
    """Tell whether clients must authenticate, by certificate or by password."""
    return demands_certificates(config) or config.has_password


def check(config: ServeConfig, *, warn: bool = True) -> None:
    """Raise UsageError if a non-loopback port is unprotected; with `--insecure`, only warn."""
    problems: dict[str, str] = {}
    if is_exposed(config.peer_listen) and not knows_peers(config):
        problems["a peer"] = (
            f"--peer-listen {config.peer_listen} is open to other machines, and any of them can rewrite the "
            "database; give --peer-tls-cert, --peer-tls-key and --peer-tls-ca, or "
            "--peer-secret-file"
        )
    for flag, address in ("--sentinel-listen", config.sentinel_listen), ("--listen", config.listen):
        if address is None or not is_exposed(address):
            continue
        if (config.tls_cert is None or config.tls_optional) and not config.has_password:
            problems["a client"] = (
                f"{flag} {address} is open to other machines, and any of them can read and "
                "change everything; give --tls-cert, --tls-key and --tls-ca, or --password-file "
                "or BALSADB_PASSWORD"
            )
        elif warn and not knows_clients(config):
            event_log.caution(
                f"connections to {address} are encrypted, but any client can read and change "
                "everything; with --tls-ca clients have to show a certificate"
            )
    is_for_all = config.unix_socket is not None and config.unix_socket_mode & stat.S_IWOTH
    if is_for_all and config.client_certificates == "yes" and not config.has_password:
        problems["a client"] = (
            f"--unix-socket-mode {config.unix_socket_mode:o} lets every user of this machine read and change "
            "everything without a certificate; give a stricter mode, or --password-file"
        )
    if warn and config.tls_optional:
        event_log.caution("--tls-optional: connections without TLS are accepted, and need no certificate")
    if not problems:
        return
    if not config.insecure:
        optional = " (with --tls-optional, certificates don't count)" * config.tls_optional
        advice = "If only members and clients can reach this network: --insecure"
        raise UsageError(f"{'; '.join(problems.values())}{optional}. {advice}")
    if warn:
        roles = " and as ".join(problems)
        event_log.caution(f"--insecure: any program that reaches this node is accepted as {roles}")


def is_exposed(address: str) -> bool:
    """Tell whether a listen address is reachable from other machines, that is, not loopback."""
    return not is_loopback([parse_address(address)])
