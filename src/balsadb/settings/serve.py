"""The settings of a server. A new one needs only a field of `ServeConfig`."""

from __future__ import annotations

from typing import Annotated

import msgspec

from balsadb.errors import UsageError
from balsadb.settings.setting import Setting, choice, number, settings_of
from balsadb.settings.values import (
    NODE_ID_MAX,
    check_by_database,
    format_members,
    parse_by_database,
    parse_duration_ms,
    parse_host,
    parse_host_port,
    parse_hosts,
    parse_http_address,
    parse_master_names,
    parse_member_table,
    parse_mode,
    parse_shard,
    parse_shards,
    parse_size,
    parse_truth,
)
from balsadb.util.address import format_address, parse_address

MIB = 1024 * 1024
TIMEOUT_MS = (10, 3_600_000)
"""Bounds of timeouts: one Raft tick, and one hour. A larger value was probably meant in another unit."""
IDLE_MS = (0, 7 * 24 * 3_600_000)
"""Bounds of idle times: up to one week. To allow longer ones, disable the timeout."""
CLIENTS_MAX = 1_000_000
"""Upper bound of `--max-clients`; no machine has the ports or the memory for more."""
NUMBER_MAX = 2**62
"""Upper bound of log indexes and node ids, as in `raft.types`."""

CACHE_BYTES_MIN = 16 * MIB
"""Lower bound of `--cache-bytes`. With less, even a small data set would be read from disk constantly."""


def _parse_cache_bytes(value: object, name: str) -> int:
    size = parse_size(value, name)
    if size < CACHE_BYTES_MIN:
        raise UsageError(f"--cache-bytes must be at least {CACHE_BYTES_MIN // MIB}MiB")
    return size


class ServeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """All settings of `balsadb serve`; `groups.py` orders its help. Addresses are validated `HOST:PORT`."""

    id: Annotated[int, number("ID", "This node's id, 1 or greater.", 1, NODE_ID_MAX, example="N")]
    """With `name`, `server.bootstrap` sets it and `cluster` before the start."""
    name: Annotated[
        str | None,
        Setting("HOST", "The host name at which peers and clients reach this node.", parse_host),
    ] = None
    """The node gets its id from the cluster."""
    peers: Annotated[
        tuple[str, ...],
        Setting(
            "HOST,HOST,...",
            "The names of all nodes, in the same order on every node.",
            parse_hosts,
            example="HOST,HOST,HOST",
        ),
    ] = ()
    """They have the same ports as this node."""
    standby: Annotated[
        bool,
        Setting("", "Join as a copy that never votes, as at a second site.", parse_truth, bool | None),
    ] = False
    rejoin_after_ms: Annotated[
        int,
        Setting(
            "TIME",
            "Join again if still running this long after a removal: 30s, 5m.  [default: never]",
            parse_duration_ms,
            name="rejoin_after",
            needs="name",
        ),
    ] = 0
    """With 0, a removed node stays out until its next start."""
    data_dir: Annotated[str, Setting("DIR", "Where its data is.")]
    """It is created if it does not exist."""
    listen: Annotated[
        str,
        Setting(
            "HOST:PORT",
            "Where clients connect.  [default: 0.0.0.0:7001 with --name, 127.0.0.1:7001 for a single node]",
            parse_host_port,
            example="HOST:7001",
        ),
    ]
    peer_listen: Annotated[
        str,
        Setting(
            "HOST:PORT",
            "Where other servers connect.  [default: 0.0.0.0:8001 with --name, or as in --cluster]",
            parse_host_port,
            example="HOST:8001",
        ),
    ] = ""
    http_listen: Annotated[
        str | None,
        Setting(
            "HOST:PORT|auto|off",
            "Where the dashboard, backups, /metrics and /readyz answer.  "
            "[default: auto, 2000 above --listen]",
            parse_http_address,
        ),
    ] = None
    """`AUTO` lets the node choose, and None disables the port."""
    dashboard_commands: Annotated[
        str,
        choice(
            "yes|read-only|no",
            "May the dashboard run commands, within each user's permissions?  [default: {}]",
        ),
    ] = "yes"
    cluster: Annotated[
        dict[int, str],
        Setting(
            "1=HOST:PORT,2=HOST:PORT,...",
            "Peer addresses of all initial members; the same text on every node.",
            parse_member_table,
            example="1=HOST:8001,...",
        ),
    ]
    """By ascending id, including this node. It is empty on a node that joined later."""
    dial: Annotated[
        dict[int, str],
        Setting(
            "ID=HOST:PORT",
            "Reach a peer at another address than its own (NAT, proxies). May be repeated.",
            parse_member_table,
            list[str] | None,
        ),
    ] = {}
    advertise: Annotated[
        str,
        Setting(
            "HOST:PORT",
            "What clients are told as this node's address.  [default: --name, or --listen]",
            parse_host_port,
        ),
    ] = ""
    election_timeout_ms: Annotated[
        int, number("MS", "Leader silence before an election.  [default: {}]", *TIMEOUT_MS)
    ] = 500
    """The actual timeout is random, between this and twice this."""
    heartbeat_ms: Annotated[
        int, number("MS", "Interval between a leader's heartbeats.  [default: {}]", *TIMEOUT_MS)
    ] = 50
    snapshot_log_bytes: Annotated[
        int,
        Setting(
            "SIZE",
            "Log kept before a snapshot; a segment file is a quarter of it.  [default: 64MiB]",
            parse_size,
        ),
    ] = 64 * MIB
    """A checkpoint is due after half this many log bytes. A WAL segment has at most 64 MiB."""
    memory_bytes: Annotated[
        int,
        Setting(
            "SIZE",
            "Memory budget of the whole process.  [default: the cgroup's limit, or the machine's memory]",
            parse_size,
        ),
    ] = 0
    """0 for the default. If the node runs inside a program, the program's memory counts too."""
    cache_bytes: Annotated[
        int,
        Setting(
            "SIZE",
            "Memory for data that is also on disk.  [default: a quarter of the budget, from 256MiB to 1GiB]",
            _parse_cache_bytes,
        ),
    ] = 0
    """The total of the record cache, the existence filter and RocksDB's block cache; 0 for the default."""
    vector_cache_bytes: Annotated[
        int,
        Setting(
            "SIZE", "Memory for the vectors of the fields that are searched.  [default: 1GiB]", parse_size
        ),
    ] = 1024 * MIB
    request_timeout_ms: Annotated[
        int,
        number(
            "MS", "When a request without an outcome is answered with an error.  [default: {}]", *TIMEOUT_MS
        ),
    ] = 2500
    join: Annotated[
        str | None,
        Setting(
            "HOST:PORT",
            "For a new node: the client address of any server of the cluster that it joins.",
            parse_host_port,
        ),
    ] = None
    """Needed only for the first start."""
    shard: Annotated[
        str | None,
        Setting("NAME", "With --join: be a node of this shard. See balsadb shard.", parse_shard),
    ] = None
    """The node gets its id from the cluster, unless `id` is given."""
    shards: Annotated[
        dict[str, int],
        Setting(
            "NAME,NAME,...",
            "Also run a node of each of these shards, at the next ports or at NAME=PORT.",
            parse_shards,
            variable_suffix="_LIST",
        ),
    ] = {}
    """The client port of each, or 0 to let the service choose."""
    max_clients: Annotated[int, number("N", "Clients at once.  [default: {}]", 1, CLIENTS_MAX)] = 10_000
    """The open file limit caps it."""
    max_clients_per_address: Annotated[
        int, number("N", "Clients of one address at once; 0: no other bound.  [default: {}]", 0, CLIENTS_MAX)
    ] = 0
    client_idle_ms: Annotated[
        int, number("MS", "Close a client that is idle for this long; 0: never.  [default: {}]", *IDLE_MS)
    ] = 0
    backup_dir: Annotated[
        str | None,
        Setting("DIR|s3://BUCKET/PREFIX", "Put backups of the cluster here, when no other node does."),
    ] = None
    backup_every_ms: Annotated[
        int,
        Setting(
            "TIME",
            "How often: 30m, 1h, 1d.  [default: 1h]",
            parse_duration_ms,
            name="backup_every",
            needs="backup_dir",
        ),
    ] = 3_600_000
    backup_keep: Annotated[
        int, number("N", "How many of them stay there.  [default: {}]", 1, 100_000, needs="backup_dir")
    ] = 24
    master_names: Annotated[
        tuple[str, ...],
        Setting(
            "NAME,...",
            "Under which names clients of Redis Sentinel find the cluster.  [default: mymaster]",
            parse_master_names,
        ),
    ] = ("mymaster",)
    sentinel_listen: Annotated[
        str | None,
        Setting(
            "HOST:PORT", "A second client port, for clients that insist on a real Sentinel.", parse_host_port
        ),
    ] = None
    """On this port, INFO and HELLO say that the node is a Sentinel."""
    cluster_enabled: Annotated[
        bool,
        Setting("yes|no", "Tell clients that this is a Redis Cluster?  [default: yes]", parse_truth),
    ] = True
    unix_socket: Annotated[str | None, Setting("PATH", "A Unix socket where clients connect too.")] = None
    """It has no TLS."""
    unix_socket_mode: Annotated[
        int, Setting("OCTAL", "Its permissions.  [default: {:o}]", parse_mode, needs="unix_socket")
    ] = 0o600
    tls_cert: Annotated[
        str | None,
        Setting("FILE", "Certificate that clients are shown; the client port then speaks TLS only."),
    ] = None
    tls_key: Annotated[str | None, Setting("FILE", "Its private key.")] = None
    tls_ca: Annotated[str | None, Setting("FILE", "CAs of the clients' certificates.")] = None
    """A joining node also verifies the other servers with it."""
    tls_client_cert: Annotated[
        str | None, choice("yes|optional|no", "Must clients show one?  [default: yes with a CA, else no]")
    ] = None
    tls_optional: Annotated[
        bool,
        Setting(
            "", "Also accept connections without TLS, while you turn it on or off.", parse_truth, bool | None
        ),
    ] = False
    """Certificates then authenticate nobody."""
    peer_tls_cert: Annotated[
        str | None,
        Setting("FILE", "Certificate of this node, which names it balsadb://node/ID, for other servers."),
    ] = None
    peer_tls_key: Annotated[str | None, Setting("FILE", "Its private key.")] = None
    peer_tls_ca: Annotated[
        str | None, Setting("FILE", "The CA of the servers, which signs nothing else.")
    ] = None
    peer_secret_file: Annotated[
        str | None, Setting("FILE", "A secret that all servers prove to know; the same on every node.")
    ] = None
    password_file: Annotated[
        str | None, Setting("FILE", "File with the password that clients need; or set BALSADB_PASSWORD.")
    ] = None
    """It is the password of the user `default`."""
    insecure: Annotated[
        bool, Setting("", "Open ports to other machines without authentication.", parse_truth, bool | None)
    ] = False
    """The HTTP port then serves backups to any caller."""
    log_format: Annotated[
        str, choice("text|json", "How the lines on standard error are written.  [default: {}]")
    ] = "text"
    certs: Annotated[
        str | None,
        Setting("DIR", "A directory from balsadb certs; it replaces the TLS flags and --password-file."),
    ] = None
    maxmemory: Annotated[
        str,
        Setting(
            "SIZE,dbN=SIZE",
            "Limit on the size of the data, or of single databases: 2gb,db1=500mb.  [default: none]",
            check_by_database,
        ),
    ] = ""
    maxmemory_policy: Annotated[
        str,
        Setting(
            "POLICY,dbN=POLICY",
            "What to evict at the limit, as in Redis: db1=allkeys-lru.  [default: noeviction]",
            check_by_database,
        ),
    ] = ""
    read_leases: Annotated[
        str | None,
        choice("yes|no", "Answer reads without a round trip; trusts the clocks' rates.  [default: no]"),
    ] = None
    auto_finish_upgrades: Annotated[
        bool,
        Setting("", "Finish an upgrade with its last node; no way back.", parse_truth, bool | None),
    ] = False
    watchdog_ms: Annotated[
        int,
        number(
            "MS", "When a node whose event loop makes no progress ends; 0: never.  [default: {}]", *IDLE_MS
        ),
    ] = 30_000
    skip_entry: Annotated[
        int,
        number(
            "INDEX",
            "Skip a log entry that stops every node; give it to all of them. See docs/troubleshooting.md.",
            0,
            NUMBER_MAX,
        ),
    ] = 0
    """0 for none."""
    trust_node: Annotated[
        int,
        number(
            "ID", "Take this node's data if the nodes have diverged and no majority agrees.", 0, NUMBER_MAX
        ),
    ] = 0
    """0 for none."""
    repair_shard: Annotated[
        str | None,
        Setting(
            "NAME", "With --shards: the shard that --skip-entry and --trust-node are for.", needs="shards"
        ),
    ] = None
    service_nodes: int = 1
    """How many nodes the service of this node runs. They share `memory_bytes` equally."""
    is_password_in_environment: bool = False
    """Whether BALSADB_PASSWORD is set. It is no flag and no key of a file, where others could read it."""

    @property
    def has_password(self) -> bool:
        """Whether the user `default` has a password."""
        return self.password_file is not None or self.is_password_in_environment

    @property
    def fixed_cache_bytes(self) -> int:
        """`cache_bytes`, or the part of its default that the caches keep when memory is short."""
        return self.cache_bytes or max(CACHE_BYTES_MIN, 256 * MIB // self.service_nodes)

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
        return self.fixed_cache_bytes - self.record_cache_bytes - self.presence_bytes

    @property
    def _cache(self) -> tuple[int, int]:
        """`cache_bytes` as (the first 256 MiB, the rest); the caches get different shares of the two."""
        few = min(self.fixed_cache_bytes, 256 * MIB)
        return few, self.fixed_cache_bytes - few

    @property
    def memory_settings(self) -> tuple[tuple[bytes, bytes], ...]:
        """`maxmemory` and `maxmemory_policy` as the names and values of CONFIG SET."""
        return (
            *parse_by_database(self.maxmemory, "maxmemory"),
            *parse_by_database(self.maxmemory_policy, "maxmemory_policy"),
        )

    @property
    def cluster_settings(self) -> tuple[tuple[bytes, bytes], ...]:
        """The flags that change settings of the whole cluster, as the names and values of CONFIG SET."""
        leases = () if self.read_leases is None else ((b"read-leases", self.read_leases.encode()),)
        return *self.memory_settings, *leases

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


SETTINGS = settings_of(ServeConfig)
"""Every setting, by its key in the TOML file."""
