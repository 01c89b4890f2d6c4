"""Reads a cache's LOCATION and OPTIONS."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

import redis

from balsadb.client.config.servers import read_url, with_ports
from balsadb.errors import UsageError
from balsadb.redis import BlockingConnectionPool, ConnectionPool
from balsadb.redis.settings import split_query
from balsadb.util.address import format_address

_BETWEEN_URLS: Final = re.compile(r"[,;]\s*(?=\w+://)")
_HOSTS: Final = re.compile(r"(^[^/]*//(?:.*@)?)[^/]*")
_POOLS: Final = {redis.ConnectionPool: ConnectionPool, redis.BlockingConnectionPool: BlockingConnectionPool}


def read_location(location: Sequence[str]) -> str:
    """Return one URL for a URL, its pieces between commas, or a URL for each node. Raises UsageError."""
    urls = _BETWEEN_URLS.split(",".join(location))
    starts, queries = zip(*map(split_query, urls), strict=True)
    parts = [read_url(start, "LOCATION") for start in starts]
    if len(urls) == 1:
        return urls[0]
    if len({replace(part, hosts=None, default_port=0) for part in parts}) > 1 or len(set(queries)) > 1:
        raise UsageError("LOCATION: its URLs are nodes of one cluster, so only their addresses may differ")
    addresses = [one for part in parts for one in with_ports(part.hosts or "", part.default_port, "LOCATION")]
    hosts = ",".join(format_address(*address) for address in addresses)
    return _HOSTS.sub(lambda found: found[1] + hosts, starts[0]) + urls[0].removeprefix(starts[0])


def choose_pool(named: Any) -> Any:
    """Return the class with failover for the option `pool_class`. Raises UsageError."""
    ours = _POOLS.get(named, named)
    if not (isinstance(ours, type) and issubclass(ours, tuple(_POOLS.values()))):
        raise UsageError(f"pool_class: {named!r} has no failover; derive it from a pool of balsadb.redis")
    return ours
