"""Default settings for `balsadb serve`: a single local node, and further local nodes that join it."""

from __future__ import annotations

import contextlib
import os
import socket
import time
from collections.abc import Mapping
from typing import Final

from balsadb.cli.claims import claim
from balsadb.errors import DataError, NoServer, OutcomeUnknown, ProtocolError, UsageError
from balsadb.server.config import parse_members
from balsadb.storage.directory.meta import META_BYTES_MAX, Meta, decode_meta
from balsadb.util.address import format_address, is_loopback, parse_address

HOST: Final = "127.0.0.1"
WILDCARDS: Final = ("0.0.0.0", "::")
CLIENT_PORT, PEER_PORT, HTTP_PORT = 7001, 8001, 9001
"""The default ports of a server, the same as those of node 1 in `balsadb demo`."""
PORTS_TRIED: Final = 100
"""Number of consecutive ports to try when the default peer or HTTP port is taken."""
ASK_SECONDS: Final = 5.0
"""Timeout for asking the cluster which node ids it knows."""
START_SECONDS: Final = 10.0
"""How long to wait for the `--join` server to listen; it may have been started along with this node."""
PAUSE_SECONDS: Final = 0.1

OF_A_CLUSTER: Final = ("id", "cluster", "join", "peer_listen", "name", "peers", "shard")
"""Settings that mark a node as part of a cluster. Any of them turns off the single-node defaults."""


def complete(settings: Mapping[str, object]) -> dict[str, object]:
    """Return `settings` with defaults added, for a single node or for a node that joins a local cluster."""
    given = {name: value for name, value in settings.items() if value is not None}
    peer_address = None
    if given.keys() & set(OF_A_CLUSTER) == {"peer_listen"} and (peer_address := _for_nobody(given)):
        del given["peer_listen"]
    if told := given.keys() & set(OF_A_CLUSTER):
        if told == {"join"} and is_loopback([parse_address(str(given["join"]), "--join")]):
            return _beside(given)
        return given
    directory = str(given.get("data_dir") or state_directory())
    cluster = _began_as(directory) or {1: peer_address or f"{HOST}:{_free(PEER_PORT)}"}
    found = {"id": min(cluster), "data_dir": directory, "cluster": cluster, "listen": f"{HOST}:{CLIENT_PORT}"}
    if "http_listen" not in given:
        found["http_listen"] = f"{HOST}:{_free(HTTP_PORT)}"
    host, port = parse_address(str(given.get("listen", found["listen"])), "--listen")
    if host in WILDCARDS:
        found["advertise"] = format_address(socket.gethostname(), port)
    return {**found, **given}


def _for_nobody(given: Mapping[str, object]) -> str | None:
    """Return a single node's peer address, unless `--peer-listen` names a host at which others reach it.

    The image sets a wildcard for the nodes of a cluster. A single node has no use for an open peer port.
    """
    host, port = parse_address(str(given["peer_listen"]), "--peer-listen")
    if host in WILDCARDS:
        return format_address(HOST, port)
    return format_address(host, port) if is_loopback([(host, port)]) else None


def state_directory() -> str:
    """Return the system's directory for service data. Raises UsageError if there is none."""
    if by_systemd := os.environ.get("STATE_DIRECTORY"):
        return by_systemd.split(":")[0]
    if os.geteuid() == 0:
        return "/var/lib/balsadb"
    home = os.environ.get("XDG_STATE_HOME", "")
    if not os.path.isabs(home):
        home = os.path.expanduser("~/.local/state")
    if not os.path.isabs(home):
        raise UsageError("--data-dir is missing, and this user has no home; write --data-dir DIR")
    return f"{home}/balsadb"


def _beside(given: Mapping[str, object]) -> dict[str, object]:
    """Complete the settings of a node that joins a local cluster; its ports are derived from its id."""
    if "data_dir" not in given:
        raise UsageError("--data-dir is missing; each node has a directory of its own: write --data-dir DIR")
    meta = _identity(str(given["data_dir"]))
    # If this node has never contacted the cluster, choose a new id: another node may have joined with the id
    # that is stored in this data directory.
    if meta is None or meta.unknown:
        node = _next_id(given)
    else:
        node = meta.node_id
        # Reserve the node's ports. Ignore a failure: the server reports a taken port when it starts.
        claim(HOST, _ports(node).values())
    return {"id": node, **{name: f"{HOST}:{port}" for name, port in _ports(node).items()}, **given}


def _ports(node: int) -> dict[str, int]:
    first = {"listen": CLIENT_PORT, "peer_listen": PEER_PORT, "http_listen": HTTP_PORT}
    return {name: port + node - 1 for name, port in first.items()}


def _next_id(given: Mapping[str, object]) -> int:
    """Return a node id that the cluster has never used, and reserve the ports derived from that id."""
    first = max(_known_ids(given), default=0) + 1
    ids = range(first, first + PORTS_TRIED)
    for node in ids:
        # Check the cluster's ids again after claiming the ports: meanwhile, another node may have joined with
        # this id and then exited, which freed the ports.
        if claim(HOST, _ports(node).values()) and node not in _known_ids(given):
            return node
    raise UsageError(
        f"the ports of the nodes {ids[0]} to {ids[-1]} are taken; write --id, --listen and --peer-listen"
    )


def _known_ids(given: Mapping[str, object]) -> set[int]:
    """Ask the cluster for the ids that its members have or had."""
    # These modules are imported late, because only a joining node needs them.
    from balsadb.cli.contact import find_credentials
    from balsadb.client.tools.ask import ask, pairs

    file = given.get("password_file")
    login = find_credentials(None, None if file is None else str(file))
    address = parse_address(str(given["join"]), "--join")
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            status = pairs(ask(address, ["RAFT", "STATUS"], ASK_SECONDS, login))
        except (ProtocolError, NoServer, OutcomeUnknown) as error:
            if not isinstance(error, NoServer) or time.monotonic() >= deadline:
                reason = f"no cluster answers clients there ({error})"
                raise UsageError(f"--join {given['join']}: {reason}") from None
            time.sleep(PAUSE_SECONDS)
        else:
            lists = ("voters", "outgoing_voters", "learners", "removed")
            return {node for name in lists for node in status.get(name, ())}


def _began_as(directory: str) -> dict[int, str]:
    """Return the `--cluster` value that a data directory was created with; empty unless it names one node."""
    meta = _identity(directory)
    if meta is not None and meta.joined:
        raise UsageError(
            f"{directory} is the data of node {meta.node_id}, which joined others; "
            f"start it as the first time, with --join"
        )
    members = {} if meta is None else parse_members(meta.cluster_text)
    return members if len(members) == 1 else {}


def _identity(directory: str) -> Meta | None:
    """Read a data directory's `META` file; None if it is missing or invalid (startup checks it again)."""
    path = f"{directory}/META"
    with contextlib.suppress(OSError, DataError), open(path, "rb") as file:
        return decode_meta(path, file.read(META_BYTES_MAX))
    return None


def _free(port: int) -> int:
    return next((p for p in range(port, port + PORTS_TRIED) if claim(HOST, [p])), port)
