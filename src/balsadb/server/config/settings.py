"""The settings of a server, with their defaults."""

from __future__ import annotations

import msgspec

from balsadb.server.config.values import (
    format_members,
    parse_by_database,
)
from balsadb.server.telemetry.event_log import TEXT
from balsadb.util.address import format_address, parse_address

MIB = 1024 * 1024


class ServeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """All settings of `balsadb serve`. Addresses are validated `HOST:PORT` strings."""

    id: int
    """This node's id, 1 or greater. With `name`, `server.bootstrap` sets it and `cluster` before the
    start."""
    name: str | None = None
    """The host name at which peers and clients reach this node, if it gets its id from the cluster."""
    peers: tuple[str, ...] = ()
    """The names of all nodes, which have the same ports as this one."""
    rejoin_after_ms: int = 0
    """How long a named node stays out if it is removed while it runs; 0 for until its next start."""
    data_dir: str
    """Directory of this node's data; made when it does not exist."""
    listen: str
    """Where clients connect."""
    peer_listen: str
    """Where the other servers connect."""
    http_listen: str | None = None
    """HTTP address (dashboard, /metrics, ...); `AUTO` lets the node choose, None disables the port."""
    dashboard_commands: str = "yes"
    """Whether the dashboard runs commands: yes, read-only or no."""
    cluster: dict[int, str]
    """Peer address of every initial member, including this node, by ascending id. It must be the same on all
    initial members, and is empty on a node that joined later."""
    join: str | None = None
    """Client address of a member of the cluster to join; needed only for the first start."""
    dial: dict[int, str] = {}
    """Addresses at which to reach peers instead of their advertised ones, by node id; for NAT and proxies."""
    advertise: str
    """The address of this node that is advertised to clients."""
    election_timeout_ms: int = 500
    """Time without hearing from a leader after which a follower starts an election. The actual timeout is
    random, between this and twice this."""
    heartbeat_ms: int = 50
    """Interval between the heartbeats of an idle leader."""
    snapshot_log_bytes: int = 64 * MIB
    """Target size of the log on disk. A checkpoint is due after half this many log bytes, and a WAL segment
    is a quarter of this, up to 64 MiB."""
    cache_bytes: int = 256 * MIB
    """Total memory for the record cache, the existence filter (which tells whether a key is on disk) and
    RocksDB's block cache."""
    request_timeout_ms: int = 2500
    """Timeout of a request. The error reply says whether the request may have taken effect."""
    password_file: str | None = None
    """File with the password of the user `default`, which must be the same on every node. With None, clients
    need no password."""
    tls_cert: str | None = None
    """Certificate file of the client port; if set, the port accepts only TLS."""
    tls_key: str | None = None
    """Private key file for `tls_cert`."""
    tls_ca: str | None = None
    """CA file for client certificates. A joining node also verifies the other servers with it."""
    tls_client_cert: str | None = None
    """Whether clients must present a certificate: yes, optional or no. None: yes with `tls_ca`, else no."""
    peer_tls_cert: str | None = None
    """Certificate file for peer connections, both inbound and outbound."""
    peer_tls_key: str | None = None
    """Private key file for `peer_tls_cert`."""
    peer_tls_ca: str | None = None
    """File of the cluster's own CA. A certificate signed by this CA authenticates the node that it names."""
    peer_secret_file: str | None = None
    """File with the shared secret by which the servers authenticate each other."""
    certs: str | None = None
    """A directory of `balsadb certs`, which has the defaults of all TLS settings and of `password_file`."""
    insecure: bool = False
    """Allow non-loopback ports without authentication. The HTTP port then serves backups to any caller."""
    max_clients: int = 10_000
    """Maximum number of client connections, capped by the open file limit; further ones are refused."""
    max_clients_per_address: int = 0
    """Maximum number of client connections from one address; 0 for no separate limit."""
    client_idle_ms: int = 0
    """A client that is idle for this long is closed; 0 disables the timeout, as in Redis."""
    backup_dir: str | None = None
    """Where this node stores scheduled backups; None disables them."""
    backup_every_ms: int = 3_600_000
    """Interval between scheduled backups."""
    backup_keep: int = 24
    """How many backups stay in the directory."""
    master_names: tuple[str, ...] = ("mymaster",)
    """The master names under which Sentinel clients find this cluster."""
    maxmemory: str = ""
    maxmemory_policy: str = ""
    """The cluster's memory limits and eviction policies: values separated by commas, of which those for
    single databases have the form `db1=VALUE`."""
    sentinel_listen: str | None = None
    """A second client port, on which INFO and HELLO say that the node is a Sentinel."""
    cluster_enabled: bool = True
    """False makes INFO and CLUSTER INFO say that the node is no part of a Redis Cluster."""
    unix_socket: str | None = None
    """Path of a Unix socket on which clients connect too, without TLS."""
    unix_socket_mode: int = 0o600
    """The permissions of that socket's file."""
    log_format: str = TEXT
    """How the lines of the event log are written: `text` (key=value) or `json`."""
    watchdog_ms: int = 30_000
    """The node exits if its event loop makes no progress for this long; 0 disables the watchdog."""
    skip_entry: int = 0
    """Index of a log entry that fails on every node and that the operator wants skipped; 0 for none."""
    trust_node: int = 0
    """Id of the node whose state replaces this node's if the two have diverged and no majority agrees on one
    state; 0 for none."""

    @property
    def record_cache_bytes(self) -> int:
        """The record cache's share of `cache_bytes`: 1/4 of the first 256 MiB, and 3/4 of the rest.

        RocksDB's block cache needs only a third as much memory per key as the record cache. But a hit in the
        block cache is about as slow as a read from the OS page cache, so extra memory is better spent on the
        record cache.
        """
        few, more = self._cache
        return few // 4 + more * 3 // 4

    @property
    def presence_bytes(self) -> int:
        """The share of `cache_bytes` for the filter that tells whether a key is on disk."""
        few, more = self._cache
        return few * 3 // 8 + more // 8

    @property
    def block_cache_bytes(self) -> int:
        """The part of `cache_bytes` for RocksDB."""
        return self.cache_bytes - self.record_cache_bytes - self.presence_bytes

    @property
    def _cache(self) -> tuple[int, int]:
        """`cache_bytes` as (the first 256 MiB, the rest); the caches get different shares of the two."""
        few = min(self.cache_bytes, 256 * MIB)
        return few, self.cache_bytes - few

    @property
    def memory_settings(self) -> tuple[tuple[bytes, bytes], ...]:
        """`maxmemory` and `maxmemory_policy` as the names and values of CONFIG SET."""
        return (
            *parse_by_database(self.maxmemory, "maxmemory"),
            *parse_by_database(self.maxmemory_policy, "maxmemory_policy"),
        )

    @property
    def cluster_text(self) -> str:
        """The `--cluster` value in canonical form, so that it can be compared between nodes."""
        return format_members(self.cluster)

    @property
    def client_certificates(self) -> str:
        """Whether clients must show a certificate: yes, optional or no."""
        return self.tls_client_cert or ("yes" if self.tls_ca is not None else "no")

    @property
    def peer_address(self) -> str:
        """Where the other servers reach this node."""
        if self.name is not None:
            return format_address(self.name, parse_address(self.peer_listen)[1])
        return self.cluster.get(self.id, self.peer_listen)


SETTINGS = tuple(
    name.replace("_", "-").replace("every-ms", "every").replace("after-ms", "after")
    for name in ServeConfig.__struct_fields__
)
"""The keys that are valid in the TOML file, in the order of the fields of `ServeConfig`."""
