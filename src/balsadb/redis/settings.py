"""Converts URLs and environment variables into redis-py connection settings.

Several servers are passed as one string in `host`, `db1:7001,db2:7001`, so that they get through any library
that only knows a host and a port. A pool keeps them as a `Host`.
"""

from __future__ import annotations

import os
from typing import Any

from redis.connection import parse_url

from balsadb.client.config.servers import SCHEMES, SERVERS_VARIABLE, find_target
from balsadb.client.config.tls import from_environment
from balsadb.client.core.call import Address
from balsadb.errors import UsageError
from balsadb.util.address import DEFAULT_SERVERS, format_address, is_ip_address, parse_addresses


class Host(str):
    """The name of one server, which also carries the addresses of all.

    Some programs copy a pool's settings into a plain redis-py client, as RQ's `SpawnWorker` does for each
    job. That client needs a single host, whereas our connections read `servers`.
    """

    servers: tuple[Address, ...]


def one_of(servers: tuple[Address, ...], server: Address) -> dict[str, Any]:
    """Return the `host` and `port` that mean `server` to redis-py, and all `servers` to `read_servers`."""
    host = Host(server[0])
    host.servers = servers
    return {"host": host, "port": server[1]}


def read_servers(host: str, port: int | str | None) -> tuple[Address, ...]:
    """Return the comma-separated addresses in `host`, with `port` as the default port."""
    if isinstance(host, Host):
        return host.servers
    port = port or SCHEMES["balsadb"]
    if is_ip_address(host):
        return ((host, int(port)),)
    parts = [part.strip() for part in host.split(",") if part.strip()]
    text = ",".join(part if part.rpartition("]")[2].count(":") else f"{part}:{port}" for part in parts)
    return tuple(parse_addresses(text, "host"))


def read_url(url: str | None = None) -> tuple[dict[str, Any], bool]:
    """Return the connection settings for a URL, and whether it requires TLS.

    A URL without hosts uses the Clerk's defaults: BALSADB_SERVERS, or else the local demo ports.
    """
    start, _, query = (url or "").partition("?")
    scheme, mark, rest = start.partition("://")
    if url is not None and scheme.lower() not in SCHEMES:
        raise UsageError(
            f"a URL begins with balsadb:// or, with TLS, balsadbs://, and not with {scheme}{mark}"
        )
    login, at, place = rest.rpartition("@")
    hosts, slash, database = place.partition("/")
    if not hosts:
        known = os.environ.get(SERVERS_VARIABLE) or DEFAULT_SERVERS
        if not mark:
            start = known
        elif "://" in known:
            start = known.partition("?")[0].rstrip("/") + slash + database
        else:
            start = f"{scheme}://{login}{at}{known}{slash}{database}"
    target = find_target(start, "the URL" if hosts else SERVERS_VARIABLE)
    found = {
        "host": ",".join(format_address(*address) for address in target.addresses),
        "db": target.database,
        "username": target.username,
        "password": target.password,
    }
    # Query options are redis-py's, so let redis-py parse them.
    options = {name: value for name, value in parse_url(f"redis://_?{query}").items() if name != "host"}
    files = tls_files()
    given = {name: value for name, value in found.items() if value is not None}
    return {**given, **(files or {}), **options}, target.tls or files is not None


def tls_files() -> dict[str, str] | None:
    """Return redis-py's TLS settings from the BALSADB_TLS_* variables, or None if they are unset."""
    tls = from_environment()
    if tls is None:
        return None
    files = {"ssl_ca_certs": tls.ca, "ssl_certfile": tls.cert, "ssl_keyfile": tls.key or tls.cert}
    return {name: file for name, file in files.items() if file is not None and file != "system"}
