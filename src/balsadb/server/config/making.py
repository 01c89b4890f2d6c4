"""Turns the merged flags, variables and file into a `ServeConfig`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from balsadb.errors import UsageError
from balsadb.server.config.relations import check_relations
from balsadb.settings.serve import SETTINGS, ServeConfig
from balsadb.settings.values import AUTO, flag
from balsadb.util.address import format_address, parse_address
from balsadb.util.certs_directory import FILES, find_files

PEER_PORT_OFFSET = 1000
_BY_NAME = {setting.name: setting for setting in SETTINGS.values()}


def make_config(settings: Mapping[str, object]) -> ServeConfig:
    """Build and check a configuration from settings by name. A `None` means "not given"."""
    given = {name: value for name, value in settings.items() if value is not None}
    if "certs" in given:
        given = settings_from_certs(_parse(given, "certs")) | given
    if "shard" in given:
        given, identity = _from_shard(given)
    elif "name" in given or "peers" in given:
        given, identity = _from_name(given)
    elif "cluster" not in given and ("join" in given or "peer_listen" in given):
        # A node that joins, or joined at an earlier start, needs --peer-listen. An initial member's peer
        # address comes from --cluster.
        _demand(given, ("id", "data_dir", "listen", "peer_listen"))
        identity = _make_identity(given, {})
    else:
        _demand(given, ("id", "data_dir", "listen", "cluster"))
        identity = make_identity(given)
    if identity.cluster and "join" in given:
        raise UsageError("--join is for a new node, and --cluster names the initial ones; give one of them")
    own_address = identity.cluster.get(identity.id)
    given = {"peer_listen": own_address, "http_listen": AUTO, "advertise": given["listen"]} | given
    fields: dict[str, Any] = {"is_password_in_environment": bool(given.get("is_password_in_environment"))}
    for name, setting in _BY_NAME.items():
        if name in given:
            fields[setting.field] = _parse(given, name)
            if setting.needs and setting.needs not in given:
                raise UsageError(f"{flag(name)} is of no use without {flag(setting.needs)}")
    config = ServeConfig(**fields | msgspec.structs.asdict(identity))
    check_relations(config)
    return config


def _parse(given: Mapping[str, object], name: str) -> Any:
    return _BY_NAME[name].parse(given[name], name)


def settings_from_certs(directory: str) -> dict[str, object]:
    """Return the settings that a directory of `balsadb certs` stands for."""
    files = find_files(directory, *(setting for setting in FILES if setting != "password_file"))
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
    cluster = _parse(given, "cluster")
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
    name, hosts = _parse(given, "name"), _parse(given, "peers")
    named = {"listen": "0.0.0.0:7001", "peer_listen": "0.0.0.0:8001", **given}
    port, peer_port = (parse_address(_parse(named, one))[1] for one in ("listen", "peer_listen"))
    named.setdefault("advertise", format_address(name, port))
    data_dir = _parse(given, "data_dir")
    if name not in hosts:
        # Nodes that don't know of this one could found a second cluster beside it after they lose their
        # disks.
        raise UsageError(f"--peers does not name {name}; it must name all nodes, on every node")
    cluster = {node: format_address(host, peer_port) for node, host in enumerate(hosts, 1)}
    return named, Identity(hosts.index(name) + 1, data_dir, cluster)


def _from_shard(given: Mapping[str, object]) -> tuple[dict[str, object], Identity]:
    """Complete the settings of a node of a shard. The id 0 stands for one that the cluster chooses."""
    if "cluster" in given:
        raise UsageError("a shard begins as a copy of a running cluster; give --join instead of --cluster")
    _demand(given, ("join", "data_dir") if "name" in given else ("join", "data_dir", "listen"))
    named = {"listen": "0.0.0.0:7001", **given}
    host, port = parse_address(_parse(named, "listen"))
    if "peer_listen" not in named and port + PEER_PORT_OFFSET < 2**16:
        named["peer_listen"] = format_address(host, port + PEER_PORT_OFFSET)
    _demand(named, ("peer_listen",))
    if "name" in given:
        named.setdefault("advertise", format_address(_parse(given, "name"), port))
    return named, Identity(_parse(given, "id") if "id" in given else 0, _parse(given, "data_dir"), {})


def _make_identity(given: Mapping[str, object], cluster: dict[int, str]) -> Identity:
    return Identity(_parse(given, "id"), _parse(given, "data_dir"), cluster)


def _demand(given: Mapping[str, object], names: tuple[str, ...]) -> None:
    """Raise one UsageError that lists all missing settings."""
    if missing := [name for name in names if name not in given]:
        *most, last = map(flag, missing)
        flags = f"{', '.join(most)} and {last} are" if most else f"{last} is"
        examples = (f"{flag(name)} {_BY_NAME[name].example or _BY_NAME[name].metavar}" for name in missing)
        raise UsageError(f"{flags} missing; write {' '.join(examples)}")
