"""Protected mode: a node does not start if a way to its data would be open.

A port that other machines can reach needs authentication. And every way to the data, on loopback too, asks
for at least what the client port asks for. `--insecure` declares that the network is private instead.
"""

from __future__ import annotations

import stat
from typing import TYPE_CHECKING

from balsadb.daemon.event_log import event_log
from balsadb.errors import UsageError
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


def guards_peer_port(config: ServeConfig) -> bool:
    """Tell whether clients must authenticate, but the settings name no credentials for peers.

    Peers then prove the clients' password. If clients need a certificate, no peer is accepted.
    """
    has_credentials = config.peer_tls_cert is not None or config.peer_secret_file is not None
    return knows_clients(config) and not has_credentials and not config.insecure


def check(config: ServeConfig, *, warn: bool = True) -> None:
    """Raise UsageError if a way to the data is unprotected; with `--insecure`, only warn."""
    found = {"a peer": _peer_problem(config), "a client": _client_problem(config)}
    problems = {role: problem for role, problem in found.items() if problem}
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


def _peer_problem(config: ServeConfig) -> str | None:
    if knows_peers(config):
        return None
    has_peers = (
        len(config.cluster) > 1 or config.join or config.shard or config.service_nodes > 1 or config.shards
    )
    if is_exposed(config.peer_listen):
        danger = "is open to other machines, and any of them can rewrite the database"
    elif knows_clients(config) and (
        not guards_peer_port(config) or (demands_certificates(config) and has_peers)
    ):
        danger = "lets every user of this machine rewrite the database, without what clients must show"
    else:
        return None
    return (
        f"--peer-listen {config.peer_listen} {danger}; give --peer-tls-cert, --peer-tls-key and "
        "--peer-tls-ca, or --peer-secret-file"
    )


def _client_problem(config: ServeConfig) -> str | None:
    for flag, address in ("--listen", config.listen), ("--sentinel-listen", config.sentinel_listen):
        if address is not None and is_exposed(address) and not knows_clients(config):
            return (
                f"{flag} {address} is open to other machines, and any of them can read and "
                "change everything; give --password-file or BALSADB_PASSWORD, or demand certificates with "
                "--tls-cert, --tls-key and --tls-ca"
            )
    if (
        config.unix_socket is not None
        and config.unix_socket_mode & stat.S_IWOTH
        and demands_certificates(config)
    ):
        return (
            f"--unix-socket-mode {config.unix_socket_mode:o} lets every user of this machine connect "
            "without a certificate; give a stricter mode"
        )
    return None


def is_exposed(address: str) -> bool:
    """Tell whether a listen address is reachable from other machines, that is, not loopback."""
    return not is_loopback([parse_address(address)])
