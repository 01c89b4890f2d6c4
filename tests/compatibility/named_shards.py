"""Shards of one node each, whose files have addresses such as `home.test:7001` but who listen at free ports.

So their data directories can be served anywhere. As a program, this runs such a node:
`python named_shards.py PORTS serve --config FILE`.
"""

from __future__ import annotations

import contextlib
import json
import socket
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from unittest import mock

from balsadb.cli.main import main
from balsadb.server.peers import names
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address

HOME = "home"
CLIENT_PORT = 7001
PEER_PORT = 8001
LOOPBACK = "127.0.0.1"


def address_of(shard: str) -> str:
    """Return the address that clients and other shards know."""
    return f"{shard}.test:{CLIENT_PORT}"


@contextlib.contextmanager
def redirected(ports: Mapping[str, int]) -> Iterator[None]:
    """Make this process reach each address in `ports` at that port of the loopback address."""
    resolve = socket.getaddrinfo
    connect = names.connect

    def real(host, port):
        if not (isinstance(host, str) and host.endswith(".test")):
            return host, port
        if port is None:
            return LOOPBACK, None
        if (found := ports.get(f"{host}:{port}")) is None:  # another test may have that port by now
            raise socket.gaierror(socket.EAI_NONAME, f"{host}:{port} is no address of these shards")
        return LOOPBACK, found

    def getaddrinfo(host, port, *rest, **options):
        return resolve(*real(host, port), *rest, **options)

    def connect_to(host, port, *rest):  # a node resolves names without their ports
        return connect(*real(host, port), *rest)

    with (
        mock.patch.object(socket, "getaddrinfo", getaddrinfo),
        mock.patch.object(names, "connect", connect_to),
    ):
        yield


@contextlib.contextmanager
def named_shards(directory: Path, shards: list[str], log_bytes: int) -> Iterator[dict[str, LocalCluster]]:
    """Yield shards that are not started. The data of each is in `directory / NAME`."""
    file = directory / "ports.json"
    ports = {}
    clusters = {}
    with contextlib.ExitStack() as stack:
        for name in shards:
            settings = {
                "data-dir": str(directory / name),
                "advertise": address_of(name),
                "snapshot-log-bytes": log_bytes,
            }
            command = [sys.executable, "-P", __file__, str(file), "serve"]
            if name == HOME:
                command += ["--cluster", f"1={name}.test:{PEER_PORT}"]
            else:
                settings |= {"shard": name, "join": address_of(HOME), "name": f"{name}.test"}
            cluster = LocalCluster(1, directory=directory / f"run-{name}", settings=settings, command=command)
            clusters[name] = stack.enter_context(contextlib.closing(cluster))
            node = cluster.nodes[1]
            client, peer, http = (
                parse_address(one)[1] for one in (node.client_address, node.peer_address, node.http_address)
            )
            # A node with --shard announces the peer port at which it listens.
            known = {CLIENT_PORT: client, PEER_PORT: peer, peer: peer, http: http}
            ports |= {f"{name}.test:{said}": port for said, port in known.items()}
        file.write_text(json.dumps(ports))
        with redirected(ports):
            yield clusters


if __name__ == "__main__":
    with redirected(json.loads(Path(sys.argv.pop(1)).read_text())):
        main()
