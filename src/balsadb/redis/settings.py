"""Turns redis-py's arguments and URLs into the settings of a pool, by `client.config.resolution`.

Several servers are passed as one string in `host`, `db1:7001,db2:7001`, so that they get through any library
that only knows a host and a port. A pool keeps them as a `Host`.
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

import redis
import redis.asyncio
from redis.connection import parse_url

from balsadb.client.config.resolution import Target, resolve
from balsadb.client.config.servers import SERVERS_VARIABLE, Said, read_database, read_port, read_url
from balsadb.client.config.tls import SYSTEM
from balsadb.client.core.call import Address
from balsadb.errors import UsageError
from balsadb.util.address import format_address, is_ip_address

_RESOLVED: Final = "host", "port", "db", "username", "password", "ssl"
_QUERY: Final = re.compile(r"\?(?=[^@]*$|[a-z_]{2,}=)")
_UNVERIFIED: Final = None, "none", ssl.CERT_NONE


class Host(str):
    """The name of one server, which also carries the addresses of all.

    Some programs copy a pool's settings into a plain redis-py client, as RQ's `SpawnWorker` does for each
    job. That client needs a single host, whereas our connections read `servers`.
    """

    servers: tuple[Address, ...]
    port: int
    """A copy of the settings with another port means another server."""


def one_of(servers: tuple[Address, ...], server: Address) -> dict[str, Any]:
    """Return the `host` and `port` that mean `server` to redis-py, and all `servers` to `find_settings`."""
    host = Host(server[0])
    host.servers = servers
    host.port = server[1]
    return {"host": host, "port": host.port}


def list_servers(host: Host) -> str:
    """Return all addresses of a host, separated by commas."""
    return ",".join(format_address(*address) for address in host.servers)


def split_query(url: str) -> tuple[str, str]:
    """Return a URL without its query, and the query. A password may have a "?", and an option an "@"."""
    found = _QUERY.search(url)
    return (url, "") if found is None else (url[: found.start()], url[found.end() :])


def find_settings(url: str | None, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return redis-py's settings with a `Host`, and with `ssl` true or false. Raises UsageError.

    As in redis-py, a URL outranks the arguments. An argument that is None is not given. The result, taken as
    arguments, gives the same result.
    """
    start, query = split_query(url or "")
    options = _read_query(query)
    if "ssl" in options:
        raise UsageError("ssl is no option of a URL; one with TLS begins with balsadbs://")
    given = {**arguments, **options}
    in_url = Said() if url is None else read_url(start, "the URL")
    said = (replace(in_url, database=None) if "db" in options else in_url).over(_read_arguments(given))
    target = resolve(said, os.environ)
    servers = tuple(target.addresses)
    settings = _inherited(target) | {name: value for name, value in given.items() if name not in _RESOLVED}
    settings |= one_of(servers, servers[0]) | {"db": target.database, "ssl": target.tls is not None}
    login = said if given.get("credential_provider") else target
    settings |= _present(username=login.username, password=login.password)
    if (tls := target.tls) is not None:
        ca = None if tls.ca == SYSTEM else tls.ca
        settings |= _present(ssl_ca_certs=ca, ssl_certfile=tls.cert, ssl_keyfile=tls.key)
        is_verified = settings.get("ssl_cert_reqs", "required") not in _UNVERIFIED
        if is_verified and (in_url.tls or not given.get("ssl")):
            settings.setdefault("ssl_check_hostname", True)  # redis-py's default only since version 6
    return settings


def locate(kind: type, arguments: Mapping[str, Any]) -> tuple[tuple[Address, ...], dict[str, Any]]:
    """Return the servers of a connection, and the arguments for its class in redis-py."""
    if issubclass(kind, redis.UnixDomainSocketConnection | redis.asyncio.UnixDomainSocketConnection):
        settings = {name: value for name, value in arguments.items() if name not in ("host", "port")}
        return ((os.fspath(settings["path"]), 0),), settings
    is_tls = issubclass(kind, redis.SSLConnection | redis.asyncio.SSLConnection)
    settings = find_settings(None, {**arguments, "ssl": is_tls})
    del settings["ssl"]
    return settings["host"].servers, settings


def _read_arguments(given: Mapping[str, Any]) -> Said:
    host, port, db, tls = (given.get(name) for name in ("host", "port", "db", "ssl"))
    port = None if port in (None, "") or (host and not port) else read_port(port)
    if isinstance(host, Host) and port in (None, host.port):
        host = list_servers(host)
    elif host and is_ip_address(host) and ":" in host:
        host = f"[{host}]"
    has_other_cas = given.get("ssl_ca_path") or given.get("ssl_ca_data")
    return Said(
        hosts=host or None,
        port=port,
        source="host",
        database=None if db is None else read_database(str(db or 0), "db"),
        username=given.get("username") or None,
        password=given.get("password") or None,
        tls=None if tls is None else bool(tls),
        ca=given.get("ssl_ca_certs") or (SYSTEM if has_other_cas else None),
        cert=given.get("ssl_certfile"),
        key=given.get("ssl_keyfile"),
    )


def _read_query(query: str) -> dict[str, Any]:
    options: dict[str, Any] = parse_url(f"redis://?{query}") if query else {}
    return options


def _inherited(target: Target) -> dict[str, Any]:
    """Return the options of a URL in BALSADB_SERVERS."""
    options = _read_query(target.options)
    for name in options:
        if name in _RESOLVED or name.startswith("ssl_"):
            raise UsageError(f"{SERVERS_VARIABLE}: its URL can't have the option {name}")
    return options


def _present(**settings: Any) -> dict[str, Any]:
    return {name: value for name, value in settings.items() if value is not None}
