"""Turns the merged flags, variables and file into a `ServeConfig`."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import msgspec

from balsadb.errors import UsageError
from balsadb.raft.types import NUMBER_MAX
from balsadb.server.config.relations import CLUSTER_MEMBERS_MAX, check_relations
from balsadb.server.config.settings import ServeConfig
from balsadb.server.config.values import (
    AUTO,
    NODE_ID_MAX,
    flag,
    parse_by_database,
    parse_choice,
    parse_duration_ms,
    parse_host,
    parse_host_port,
    parse_http_address,
    parse_master_names,
    parse_member_table,
    parse_mode,
    parse_number,
    parse_size,
    parse_text,
    parse_truth,
    parse_yes,
)
from balsadb.server.telemetry.event_log import FORMATS, TEXT
from balsadb.util.address import format_address, parse_address
from balsadb.util.certs_directory import FILES as CERTS_FILES
from balsadb.util.certs_directory import find_files

TIMEOUT_MS_MAX = 3_600_000
"""Upper bound of timeouts: one hour. A larger value was probably meant in another unit."""
CLIENTS_MAX = 1_000_000
"""Upper bound of `--max-clients`; no machine has the ports or the memory for more."""
IDLE_MS_MAX = 7 * 24 * TIMEOUT_MS_MAX
"""Upper bound of `--client-idle-ms`: one week. To allow longer idle times, disable the timeout."""

BACKUPS_MAX = 100_000
"""Upper bound of `--backup-keep`."""

_EXAMPLES = {
    "id": "N",
    "name": "HOST",
    "peers": "HOST,HOST,HOST",
    "data_dir": "DIR",
    "listen": "HOST:7001",
    "peer_listen": "HOST:8001",
    "cluster": "1=HOST:8001,...",
}

TIMES = ("election_timeout_ms", "heartbeat_ms", "request_timeout_ms")
"""Names of the settings in milliseconds whose minimum is 10, the length of one Raft tick."""

SIZES = ("snapshot_log_bytes", "cache_bytes")
"""Settings in bytes."""

FILES = (
    "backup_dir",
    "certs",
    "password_file",
    "tls_cert",
    "tls_key",
    "tls_ca",
    "peer_tls_cert",
    "peer_tls_key",
    "peer_tls_ca",
    "peer_secret_file",
    "unix_socket",
)
"""Settings that are names of files."""


def make_config(settings: Mapping[str, object]) -> ServeConfig:
    """Build and check a configuration from settings by field name. A `None` means "not given"."""
    given = {name: value for name, value in settings.items() if value is not None}
    if "certs" in given:
        given = _from_certs(parse_text(given["certs"], "certs")) | given
    if "name" in given or "peers" in given:
        given, identity = _from_name(given)
    elif "cluster" not in given and ("join" in given or "peer_listen" in given):
        # A node that joins, or joined at an earlier start, needs --peer-listen. An initial member's peer
        # address comes from --cluster.
        _demand(given, ("id", "data_dir", "listen", "peer_listen"))
        identity = _make_identity(given, {})
    else:
        _demand(given, ("id", "data_dir", "listen", "cluster"))
        identity = make_identity(given)
    node_id, cluster = identity.id, identity.cluster
    if cluster and "join" in given:
        raise UsageError("--join is for a new node, and --cluster names the initial ones; give one of them")
    listen = parse_host_port(given["listen"], "listen")
    others: dict[str, Any] = {
        name: parse_number(given[name], name, 10, TIMEOUT_MS_MAX) for name in TIMES if name in given
    }
    for name, low, high in (
        ("max_clients", 1, CLIENTS_MAX),
        ("max_clients_per_address", 0, CLIENTS_MAX),
        ("client_idle_ms", 0, IDLE_MS_MAX),
        ("backup_keep", 1, BACKUPS_MAX),
        ("watchdog_ms", 0, IDLE_MS_MAX),
        ("skip_entry", 0, NUMBER_MAX),
        ("trust_node", 0, NUMBER_MAX),
    ):
        if name in given:
            others[name] = parse_number(given[name], name, low, high)
    others |= {name: given[name] for name in ("name", "peers") if name in given}
    others |= {name: parse_size(given[name], name) for name in SIZES if name in given}
    others |= {name: parse_text(given[name], name) for name in FILES if name in given}
    for name in ("maxmemory", "maxmemory_policy"):
        others[name] = str(given.get(name, ""))
        parse_by_database(others[name], name)
    if "backup_every" in given:
        others["backup_every_ms"] = parse_duration_ms(given["backup_every"], "backup_every")
    if "rejoin_after" in given:
        if "name" not in given:
            raise UsageError("--rejoin-after is of no use without --name")
        others["rejoin_after_ms"] = parse_duration_ms(given["rejoin_after"], "rejoin_after")
    if (asked := given.get("tls_client_cert")) is not None:
        others["tls_client_cert"] = parse_choice(asked, "tls_client_cert", ("yes", "optional", "no"))
    if (asked := given.get("dashboard_commands")) is not None:
        others["dashboard_commands"] = parse_choice(asked, "dashboard_commands", ("yes", "read-only", "no"))
    if "sentinel_listen" in given:
        others["sentinel_listen"] = parse_host_port(given["sentinel_listen"], "sentinel_listen")
    if "unix_socket_mode" in given:
        if "unix_socket" not in given:
            raise UsageError("--unix-socket-mode is of no use without --unix-socket")
        others["unix_socket_mode"] = parse_mode(given["unix_socket_mode"], "unix_socket_mode")
    config = ServeConfig(
        id=node_id,
        data_dir=identity.data_dir,
        listen=listen,
        peer_listen=parse_host_port(given.get("peer_listen", cluster.get(node_id)), "peer_listen"),
        http_listen=parse_http_address(given.get("http_listen", AUTO)),
        cluster=cluster,
        join=parse_host_port(given["join"], "join") if "join" in given else None,
        dial=parse_member_table(given.get("dial", ""), "dial"),
        advertise=parse_host_port(given.get("advertise", listen), "advertise"),
        insecure=parse_truth(given.get("insecure", False), "insecure"),
        cluster_enabled=parse_yes(given.get("cluster_enabled", True), "cluster_enabled"),
        master_names=parse_master_names(given.get("master_names", "mymaster"), "master_names"),
        log_format=parse_choice(given.get("log_format", TEXT), "log_format", FORMATS),
        **others,
    )
    check_relations(config)
    if config.backup_dir is None and (idle := [n for n in ("backup_every", "backup_keep") if n in given]):
        raise UsageError(f"{flag(idle[0])} is of no use without --backup-dir")
    return config


def _from_certs(directory: str) -> dict[str, object]:
    """Return the settings that a directory of `balsadb certs` stands for."""
    files = find_files(directory, *(setting for setting in CERTS_FILES if setting != "password_file"))
    return {**files, "tls_client_cert": "optional" if "password_file" in files else "yes"}


class Identity(msgspec.Struct, frozen=True):
    """The settings that identify the node to which a data directory belongs."""

    id: int
    data_dir: str
    cluster: dict[int, str]


def make_identity(settings: Mapping[str, object]) -> Identity:
    """Validate only the settings that are needed to create a data directory."""
    given = {name: value for name, value in settings.items() if value is not None}
    if "name" in given or "peers" in given:
        return _from_name(given)[1]
    _demand(given, ("id", "data_dir", "cluster"))
    cluster = parse_member_table(given["cluster"], "cluster")
    identity = _make_identity(given, cluster)
    if identity.id not in cluster:
        raise UsageError(
            f"--cluster does not name node {identity.id}; it must be the same text on every node"
        )
    return identity


def _from_name(given: Mapping[str, object]) -> tuple[dict[str, object], Identity]:
    """Complete the settings of a named node; its identity is the one that it has in a new cluster."""
    _demand(given, ("name", "peers", "data_dir"))
    if other := next((name for name in ("id", "cluster", "join", "dial") if name in given), None):
        raise UsageError(f"a node with --name gets its id and its cluster from --peers; omit {flag(other)}")
    name, peers = parse_host(given["name"], "name"), given["peers"]
    text = ",".join(map(str, peers)) if isinstance(peers, list | tuple) else parse_text(peers, "peers")
    hosts = tuple(parse_host(host, "peers") for host in re.split(r"[,;\s]+", text) if host)
    if not 1 <= len(set(hosts)) == len(hosts) <= CLUSTER_MEMBERS_MAX:
        raise UsageError(f"--peers must name 1 to {CLUSTER_MEMBERS_MAX} nodes, each of them once")
    named = {"listen": "0.0.0.0:7001", "peer_listen": "0.0.0.0:8001", **given, "name": name, "peers": hosts}
    port, peer_port = (
        parse_address(parse_host_port(named[one], one))[1] for one in ("listen", "peer_listen")
    )
    named.setdefault("advertise", format_address(name, port))
    data_dir = parse_text(given["data_dir"], "data_dir")
    if name not in hosts:
        # Nodes that don't know of this one could found a second cluster beside it after they lose their
        # disks.
        raise UsageError(f"--peers does not name {name}; it must name all nodes, on every node")
    cluster = {node: format_address(host, peer_port) for node, host in enumerate(hosts, 1)}
    return named, Identity(hosts.index(name) + 1, data_dir, cluster)


def _make_identity(given: Mapping[str, object], cluster: dict[int, str]) -> Identity:
    return Identity(
        parse_number(given["id"], "id", 1, NODE_ID_MAX), parse_text(given["data_dir"], "data_dir"), cluster
    )


def _demand(given: Mapping[str, object], names: tuple[str, ...]) -> None:
    """Raise one UsageError that lists all missing settings."""
    if missing := [name for name in names if name not in given]:
        *most, last = map(flag, missing)
        flags = f"{', '.join(most)} and {last} are" if most else f"{last} is"
        raise UsageError(
            f"{flags} missing; write {' '.join(f'{flag(name)} {_EXAMPLES[name]}' for name in missing)}"
        )
