"""Reads a cache's LOCATION and OPTIONS."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final
from urllib.parse import parse_qsl, urlencode

import redis
from redis.connection import URL_QUERY_ARGUMENT_PARSERS

from balsadb.client.config.servers import read_url, with_ports
from balsadb.errors import UsageError
from balsadb.redis import BlockingConnectionPool, ConnectionPool
from balsadb.redis.settings import split_query
from balsadb.util.address import format_address

_BETWEEN_URLS: Final = re.compile(r"[,;]\s*(?=\w+://)")
_HOSTS: Final = re.compile(r"(^[^/]*//(?:.*@)?)[^/]*")
_POOLS: Final = {redis.ConnectionPool: ConnectionPool, redis.BlockingConnectionPool: BlockingConnectionPool}
_OF_BACKEND: Final = "local_cache", "ignore_exceptions"
"""The options that are not for the pool."""
_USUAL: Final = {
    "CLIENT_CLASS": "django_redis.client.DefaultClient",
    "SERIALIZER": "django_redis.serializers.pickle.PickleSerializer",
}
"""Options of django-redis, each with its default. That is how this backend behaves."""
_UNEXPECTED: Final = re.compile(r"unexpected keyword argument '(.*?)'")


def read_location(location: Sequence[str]) -> str:
    """Return one URL for a URL, its pieces between commas, or a URL for each node. Raises UsageError."""
    urls = _BETWEEN_URLS.split(",".join(location))
    starts, queries = zip(*map(split_query, urls), strict=True)
    parts = [read_url(start, "LOCATION") for start in starts]
    if len(urls) == 1:
        return urls[0]
    login: dict[str, Any] = {"username": parts[0].username, "password": parts[0].password}
    # django-environ makes a URL for each host, and only the first keeps the login.
    parts = [part if part.username or part.password else replace(part, **login) for part in parts]
    if len({replace(part, hosts=None, default_port=0) for part in parts}) > 1 or len(set(queries)) > 1:
        raise UsageError(
            "LOCATION: its URLs are nodes of one cluster, so only their addresses may differ. "
            "In a password, write a comma as %2C"
        )
    addresses = [one for part in parts for one in with_ports(part.hosts or "", part.default_port, "LOCATION")]
    hosts = ",".join(format_address(*address) for address in addresses)
    return _HOSTS.sub(lambda found: found[1] + hosts, starts[0]) + urls[0].removeprefix(starts[0])


def read_options(url: str, given: Mapping[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return the URL for the pool, and the options as Django's Redis backend names them. Raises UsageError.

    django-redis has its names in upper case, and so has django-environ those of a URL's query.
    """
    options: dict[str, Any] = {}
    for name, value in given.items():
        if name in _USUAL:
            if value != _USUAL[name]:
                raise UsageError(f"balsadb.django.Cache has no option {name}={value!r}")
        elif name == "DB":  # django-redis ignores it, so obeying it would move a site's cache
            raise UsageError(
                "balsadb.django.Cache has no option DB; end LOCATION with the database, as in /1"
            )
        elif name == "CONNECTION_POOL_KWARGS":
            continue
        elif name == "CONNECTION_POOL_CLASS":
            options["pool_class"] = value
        else:
            options[name.lower()] = _parse(name.lower(), value)
    options |= given.get("CONNECTION_POOL_KWARGS", {})
    start, query = split_query(url)
    in_url = parse_qsl(query)
    options |= {name: value for name, value in in_url if name in _OF_BACKEND}
    query = urlencode([(name, value) for name, value in in_url if name not in _OF_BACKEND])
    return f"{start}?{query}" if query else start, options


def _parse(name: str, value: Any) -> Any:
    """Read a text as redis-py reads it in a URL. django-environ knows only Python's literals."""
    parse: Any = URL_QUERY_ARGUMENT_PARSERS.get(name)
    try:
        return parse(value) if parse and isinstance(value, str) else value
    except ValueError:
        raise UsageError(f"{name}: {value!r} is not a value of this option") from None


def refuse_unknown(pool: Any, given: Mapping[str, Any]) -> None:
    """Raise UsageError for an option that a pool has passed on, and that its connections don't take."""
    try:
        pool.connection_class(**pool.connection_kwargs)
    except TypeError as error:
        if (found := _UNEXPECTED.search(str(error))) is None:
            raise
        name = next((name for name in given if name.lower() == found[1]), found[1])
        raise UsageError(f"balsadb.django.Cache has no option {name}") from None


def choose_pool(named: Any) -> Any:
    """Return the class with failover for the option `pool_class`. Raises UsageError."""
    ours = _POOLS.get(named, named)
    if not (isinstance(ours, type) and issubclass(ours, tuple(_POOLS.values()))):
        raise UsageError(f"pool_class: {named!r} has no failover; derive it from a pool of balsadb.redis")
    return ours
