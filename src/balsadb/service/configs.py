"""Derives the configuration of each node from that of the service."""

from __future__ import annotations

from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import HOME
from balsadb.server.config import AUTO, ServeConfig
from balsadb.settings.serve import CACHE_BYTES_MIN
from balsadb.storage.directory.service import Offsets, shard_path
from balsadb.util.address import format_address, parse_address


def of_home(service: ServeConfig) -> ServeConfig:
    """Return the configuration of home's node."""
    return _share(service, HOME)


def of_shard(service: ServeConfig, name: str, offsets: Offsets) -> ServeConfig:
    """Return the configuration of a shard's node."""
    http = service.http_listen
    return replace(
        _share(service, name),
        shard=name,
        id=0,
        cluster={},
        name=parse_address(service.peer_address)[0],
        join=service.advertise,
        data_dir=shard_path(service.data_dir, name),
        listen=_above(service.listen, offsets.client),
        advertise=_above(service.advertise, offsets.client),
        peer_listen=_above(service.peer_listen, offsets.peer),
        http_listen=http if http is None or http == AUTO else _above(http, offsets.client),
        sentinel_listen=service.sentinel_listen and _above(service.sentinel_listen, offsets.client),
        unix_socket=service.unix_socket and f"{service.unix_socket}.{name}",
        backup_dir=None,
    )


def listeners(service: ServeConfig, offsets: Offsets) -> list[tuple[str, int]]:
    """Return the hosts and ports without which a node does not start."""
    given = [one for one in (service.listen, service.http_listen, service.sentinel_listen) if one]
    found = [(parse_address(one), offsets.client) for one in given if one != AUTO]
    found.append((parse_address(service.peer_listen), offsets.peer))
    return [(host, port + offset) for (host, port), offset in found]


def _share(service: ServeConfig, name: str) -> ServeConfig:
    nodes = 1 + len(service.shards)
    is_repaired = service.repair_shard == name
    return replace(
        service,
        shards={},
        service_nodes=nodes,
        cache_bytes=service.cache_bytes and max(CACHE_BYTES_MIN, service.cache_bytes // nodes),
        vector_cache_bytes=service.vector_cache_bytes // nodes,
        skip_entry=service.skip_entry if is_repaired else 0,
        trust_node=service.trust_node if is_repaired else 0,
    )


def _above(address: str, offset: int) -> str:
    host, port = parse_address(address)
    return format_address(host, port + offset)
