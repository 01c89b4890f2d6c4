"""Server settings and their validation.

Flags override `BALSADB_*` environment variables, which override a TOML file. The CLI merges the three, and
`make_config` turns them into a `ServeConfig` or raises UsageError. The names are the same everywhere: flag
`--peer-listen`, variable `BALSADB_PEER_LISTEN`, file key `peer-listen`.

Constraints between settings are checked here, once, so that other modules can rely on them.
"""

from __future__ import annotations

import re
import tomllib
import unicodedata
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from balsadb.errors import UsageError
from balsadb.kv.protocol.setting_types import BadSettingError
from balsadb.kv.state.memory_limits import MEMORY_SETTINGS
from balsadb.raft.types import NUMBER_MAX
from balsadb.server.telemetry.event_log import FORMATS, TEXT
from balsadb.util.address import format_address, is_ip_address, parse_address
from balsadb.util.certs_directory import FILES as CERTS_FILES
from balsadb.util.certs_directory import find_files
from balsadb.util.text_file import read_text

MIB = 1024 * 1024

NODE_ID_MAX = 65_535
"""Upper bound of `--id`. Operators choose node ids by hand, so a larger one is most likely a typo."""
CLUSTER_MEMBERS_MAX = 64
"""Maximum number of initial members. Five or seven are sensible; this only catches mistakes."""
ELECTION_HEARTBEATS_MIN = 3
"""Minimum election timeout, in heartbeats: one lost heartbeat must not depose a leader."""
SNAPSHOT_LOG_BYTES_MIN = 4 * MIB
"""Lower bound of `--snapshot-log-bytes`. A WAL segment is a quarter of that setting, and segments below 1 MiB
would fill faster than files can be created."""
CACHE_BYTES_MIN = 16 * MIB
"""Lower bound of `--cache-bytes`. With less, even a small data set would be read from disk constantly."""
TIMEOUT_MS_MAX = 3_600_000
"""Upper bound of timeouts: one hour. A larger value was probably meant in another unit."""
CLIENTS_MAX = 1_000_000
"""Upper bound of `--max-clients`; no machine has the ports or the memory for more."""
IDLE_MS_MAX = 7 * 24 * TIMEOUT_MS_MAX
"""Upper bound of `--client-idle-ms`: one week. To allow longer idle times, disable the timeout."""

BACKUPS_MAX = 100_000
"""Upper bound of `--backup-keep`."""
MASTER_NAMES_MAX = 64
"""Limit on the number of `--master-names`; each name is a separate entry in Sentinel replies."""

AUTO = "auto"
"""Value of `--http-listen` that lets the node choose the address; see `http.default_address`."""
OFF = "off"
"""Value of `--http-listen` that disables the HTTP port."""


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
        """The share of `cache_bytes` for the filter that tells whether a key is on disk: 8 bytes per key."""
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
            *_by_database(self.maxmemory, "maxmemory"),
            *_by_database(self.maxmemory_policy, "maxmemory_policy"),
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

_EXAMPLES = {
    "id": "N",
    "name": "HOST",
    "peers": "HOST,HOST,HOST",
    "data_dir": "DIR",
    "listen": "HOST:7001",
    "peer_listen": "HOST:8001",
    "cluster": "1=HOST:8001,...",
}

TIMES = ("election_timeout_ms", "heartbeat_ms", "request_timeout_ms")
"""Names of the settings in milliseconds whose minimum is 10, the length of one Raft tick."""

SIZES = ("snapshot_log_bytes", "cache_bytes")
"""Settings in bytes."""


def make_config(settings: Mapping[str, object]) -> ServeConfig:
    """Build and check a configuration from settings by field name. A `None` means "not given"."""
    given = {name: value for name, value in settings.items() if value is not None}
    if "certs" in given:
        given = _from_certs(_text(given["certs"], "certs")) | given
    if "name" in given or "peers" in given:
        given, identity = _from_name(given)
    elif "cluster" not in given and ("join" in given or "peer_listen" in given):
        # A node that joins, or joined at an earlier start, needs --peer-listen. An initial member's peer
        # address comes from --cluster.
        _demand(given, ("id", "data_dir", "listen", "peer_listen"))
        identity = _make_identity(given, {})
    else:
        _demand(given, ("id", "data_dir", "listen", "cluster"))
        identity = make_identity(given)
    node_id, cluster = identity.id, identity.cluster
    if cluster and "join" in given:
        raise UsageError("--join is for a new node, and --cluster names the initial ones; give one of them")
    listen = _address(given["listen"], "listen")
    others: dict[str, Any] = {
        name: _number(given[name], name, 10, TIMEOUT_MS_MAX) for name in TIMES if name in given
    }
    for name, low, high in (
        ("max_clients", 1, CLIENTS_MAX),
        ("max_clients_per_address", 0, CLIENTS_MAX),
        ("client_idle_ms", 0, IDLE_MS_MAX),
        ("backup_keep", 1, BACKUPS_MAX),
        ("watchdog_ms", 0, IDLE_MS_MAX),
        ("skip_entry", 0, NUMBER_MAX),
        ("trust_node", 0, NUMBER_MAX),
    ):
        if name in given:
            others[name] = _number(given[name], name, low, high)
    others |= {name: given[name] for name in ("name", "peers") if name in given}
    others |= {name: _bytes(given[name], name) for name in SIZES if name in given}
    others |= {name: _text(given[name], name) for name in FILES if name in given}
    for name in ("maxmemory", "maxmemory_policy"):
        others[name] = str(given.get(name, ""))
        _by_database(others[name], name)
    if "backup_every" in given:
        others["backup_every_ms"] = _duration_ms(given["backup_every"], "backup_every")
    if "rejoin_after" in given:
        if "name" not in given:
            raise UsageError("--rejoin-after is of no use without --name")
        others["rejoin_after_ms"] = _duration_ms(given["rejoin_after"], "rejoin_after")
    if (asked := given.get("tls_client_cert")) is not None:
        others["tls_client_cert"] = _choice(asked, "tls_client_cert", ("yes", "optional", "no"))
    if (asked := given.get("dashboard_commands")) is not None:
        others["dashboard_commands"] = _choice(asked, "dashboard_commands", ("yes", "read-only", "no"))
    if "sentinel_listen" in given:
        others["sentinel_listen"] = _address(given["sentinel_listen"], "sentinel_listen")
    if "unix_socket_mode" in given:
        if "unix_socket" not in given:
            raise UsageError("--unix-socket-mode is of no use without --unix-socket")
        others["unix_socket_mode"] = _mode(given["unix_socket_mode"], "unix_socket_mode")
    config = ServeConfig(
        id=node_id,
        data_dir=identity.data_dir,
        listen=listen,
        peer_listen=_address(given.get("peer_listen", cluster.get(node_id)), "peer_listen"),
        http_listen=_http_address(given.get("http_listen", AUTO)),
        cluster=cluster,
        join=_address(given["join"], "join") if "join" in given else None,
        dial=_members(given.get("dial", ""), "dial"),
        advertise=_address(given.get("advertise", listen), "advertise"),
        insecure=_truth(given.get("insecure", False), "insecure"),
        cluster_enabled=_yes(given.get("cluster_enabled", True), "cluster_enabled"),
        master_names=_names(given.get("master_names", "mymaster"), "master_names"),
        log_format=_choice(given.get("log_format", TEXT), "log_format", FORMATS),
        **others,
    )
    _check_relations(config)
    if config.backup_dir is None and (idle := [n for n in ("backup_every", "backup_keep") if n in given]):
        raise UsageError(f"{_flag(idle[0])} is of no use without --backup-dir")
    return config


def _from_certs(directory: str) -> dict[str, object]:
    """Return the settings that a directory of `balsadb certs` stands for."""
    files = find_files(directory, *(setting for setting in CERTS_FILES if setting != "password_file"))
    return {**files, "tls_client_cert": "optional" if "password_file" in files else "yes"}


def _by_database(text: str, name: str) -> list[tuple[bytes, bytes]]:
    """Parse a value such as `2gb,db1=500mb` into the names and values of CONFIG SET."""
    found: dict[bytes, bytes] = {}
    for part in filter(None, text.lower().replace(" ", "").split(",")):
        database, _, value = part.rpartition("=")
        setting = f"{_flag(name)[2:]}-{database}".rstrip("-").encode()
        if setting not in MEMORY_SETTINGS:
            raise UsageError(f"{_flag(name)}: {database!r} is no database; they are db0 to db15")
        try:
            found[setting] = MEMORY_SETTINGS[setting].parse(re.sub("ib$", "b", value).encode())
        except BadSettingError as error:
            raise UsageError(f"{_flag(name)} {part}: {error.args[0].decode()}") from None
    return sorted(found.items())


FILES = (
    "backup_dir",
    "certs",
    "password_file",
    "tls_cert",
    "tls_key",
    "tls_ca",
    "peer_tls_cert",
    "peer_tls_key",
    "peer_tls_ca",
    "peer_secret_file",
    "unix_socket",
)
"""Settings that are names of files."""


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
    cluster = _members(given["cluster"], "cluster")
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
        raise UsageError(f"a node with --name gets its id and its cluster from --peers; omit {_flag(other)}")
    name, peers = _host(given["name"], "name"), given["peers"]
    text = ",".join(map(str, peers)) if isinstance(peers, list | tuple) else _text(peers, "peers")
    hosts = tuple(_host(host, "peers") for host in re.split(r"[,;\s]+", text) if host)
    if not 1 <= len(set(hosts)) == len(hosts) <= CLUSTER_MEMBERS_MAX:
        raise UsageError(f"--peers must name 1 to {CLUSTER_MEMBERS_MAX} nodes, each of them once")
    named = {"listen": "0.0.0.0:7001", "peer_listen": "0.0.0.0:8001", **given, "name": name, "peers": hosts}
    port, peer_port = (parse_address(_address(named[one], one))[1] for one in ("listen", "peer_listen"))
    named.setdefault("advertise", format_address(name, port))
    data_dir = _text(given["data_dir"], "data_dir")
    if name not in hosts:
        # Nodes that don't know of this one could found a second cluster beside it after they lose their
        # disks.
        raise UsageError(f"--peers does not name {name}; it must name all nodes, on every node")
    cluster = {node: format_address(host, peer_port) for node, host in enumerate(hosts, 1)}
    return named, Identity(hosts.index(name) + 1, data_dir, cluster)


def _host(value: object, name: str) -> str:
    host = _text(value, name).strip().lower()
    if not (is_ip_address(host) or re.fullmatch(r"[a-z0-9_][a-z0-9_.-]{0,252}", host)):
        raise UsageError(f"{_flag(name)}: {host!r} is no host name or IP address; write it without a port")
    return host


def _make_identity(given: Mapping[str, object], cluster: dict[int, str]) -> Identity:
    return Identity(_number(given["id"], "id", 1, NODE_ID_MAX), _text(given["data_dir"], "data_dir"), cluster)


def _demand(given: Mapping[str, object], names: tuple[str, ...]) -> None:
    """Raise one UsageError that lists all missing settings."""
    if missing := [name for name in names if name not in given]:
        *most, last = map(_flag, missing)
        flags = f"{', '.join(most)} and {last} are" if most else f"{last} is"
        raise UsageError(
            f"{flags} missing; write {' '.join(f'{_flag(name)} {_EXAMPLES[name]}' for name in missing)}"
        )


def read_config_file(path: str | Path) -> dict[str, object]:
    """Read a TOML file into settings by field name. An unknown key raises UsageError."""
    data = read_text(str(path), "--config")
    try:
        text = data.decode().replace("\r\n", "\n").replace("\r", "\n")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise UsageError(f"--config {path}: line {line} is not in UTF-8; save the file as UTF-8") from None
    if "\0" in text:
        raise UsageError(f"--config {path} is no text, or in UTF-16 without a BOM; save it as UTF-8")
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise UsageError(f"--config {path} is not TOML: {error}{_slip(text, str(error))}") from None
    settings: dict[str, object] = {}
    for key, value in table.items():
        name = key.lower().replace("_", "-")
        if name not in SETTINGS:
            raise UsageError(f"--config {path}: unknown key {key!r}; known are {', '.join(SETTINGS)}")
        if settings.setdefault(name.replace("-", "_"), value) is not value:
            raise UsageError(f"--config {path} has {name} twice")
    return settings


def _slip(text: str, error: str) -> str:
    """Return a hint for TOML errors that are easy to overlook: non-ASCII characters and missing quotes."""
    place = re.search(r"at line (\d+)", error)
    line = text.split("\n")[int(place[1]) - 1] if place else ""
    if strange := next((c for c in line if not c.isascii()), None):
        return f": there is a {unicodedata.name(strange, 'strange character').lower()} in this line"
    if re.match(r"""[^=]*=\s*[^\s"'\[{]""", line):
        return '; a text stands between "quotes"'
    return ""


def parse_members(text: str, what: str = "--cluster") -> dict[int, str]:
    """Read `1=HOST:8001,2=HOST:8002` into addresses by ascending id."""
    members: dict[int, str] = {}
    for part in filter(None, re.split(r"[,;\s\ufeff]+", re.sub(r"\s*=\s*", "=", text))):
        number, equals, address = part.partition("=")
        if not equals:
            raise UsageError(f"{what}: {part!r} is not ID=HOST:PORT")
        node_id = _number(number, what, 1, NODE_ID_MAX)
        if node_id in members:
            raise UsageError(f"{what}: node {node_id} is named twice")
        members[node_id] = format_address(*parse_address(address, what))
    return dict(sorted(members.items()))


def format_members(members: Mapping[int, str]) -> str:
    """Write members so that `parse_members` reads them back."""
    return ",".join(f"{node_id}={address}" for node_id, address in sorted(members.items()))


def _check_relations(config: ServeConfig) -> None:
    if len(config.cluster) > CLUSTER_MEMBERS_MAX:
        raise UsageError(
            f"--cluster names {len(config.cluster)} members; at most {CLUSTER_MEMBERS_MAX} are possible"
        )
    if len(set(config.cluster.values())) < len(config.cluster):
        raise UsageError("--cluster gives two nodes the same address")
    if config.cluster and (strangers := sorted(config.dial.keys() - config.cluster.keys())):
        raise UsageError(f"--dial names node {strangers[0]}, which --cluster does not")
    if config.id in config.dial:
        raise UsageError(f"--dial names node {config.id}, which is this node itself")
    listening = [a for a in (config.listen, config.peer_listen, config.http_listen) if a is not None]
    if len(set(listening)) < len(listening):
        raise UsageError("--listen, --peer-listen and --http-listen must be different addresses")
    if config.sentinel_listen is not None:
        ports = {parse_address(address)[1] for address in listening if address != AUTO}
        if parse_address(config.sentinel_listen)[1] in ports:
            raise UsageError("--sentinel-listen needs a port of its own")
    if parse_address(config.advertise)[0] in ("0.0.0.0", "::"):
        raise UsageError(
            f"clients can't be sent to {config.advertise}; "
            "say with --advertise HOST:PORT where they reach this node"
        )
    if not config.cluster and parse_address(config.peer_address)[0] in ("0.0.0.0", "::"):
        raise UsageError(f"--peer-listen: other servers can't be sent to {config.peer_address}; name a host")
    if config.election_timeout_ms < ELECTION_HEARTBEATS_MIN * config.heartbeat_ms:
        raise UsageError(
            f"--election-timeout-ms {config.election_timeout_ms} is less than "
            f"{ELECTION_HEARTBEATS_MIN} times --heartbeat-ms {config.heartbeat_ms}; "
            "one lost heartbeat would depose the leader"
        )
    _check_certificates(config)
    if config.snapshot_log_bytes < SNAPSHOT_LOG_BYTES_MIN:
        raise UsageError(f"--snapshot-log-bytes must be at least {SNAPSHOT_LOG_BYTES_MIN // MIB}MiB")
    if config.cache_bytes < CACHE_BYTES_MIN:
        raise UsageError(f"--cache-bytes must be at least {CACHE_BYTES_MIN // MIB}MiB")


def _check_certificates(config: ServeConfig) -> None:
    """Reject TLS flags that are useless without another flag; they are most likely a mistake."""
    for needed, others in (
        (("tls_cert", "tls_key"), ("tls_ca", "tls_client_cert")),
        (("peer_tls_cert", "peer_tls_key", "peer_tls_ca"), ()),
    ):
        given = [name for name in (*needed, *others) if getattr(config, name) is not None]
        missing = [_flag(name) for name in needed if getattr(config, name) is None]
        if given and missing:
            raise UsageError(
                f"{_flag(given[-1])} is of no use without {' and '.join(missing)}; "
                f"a variable BALSADB_{given[-1].upper()} counts, too"
            )
    if config.tls_ca == "system":
        raise UsageError("--tls-ca: clients are known by a CA of your own; name its file")
    if config.client_certificates != "no" and config.tls_cert is not None and config.tls_ca is None:
        raise UsageError("--tls-client-cert: with which CA? name its file with --tls-ca")


def _flag(name: str) -> str:
    return name if name.startswith("--") else "--" + name.replace("_", "-")


def _text(value: object, name: str) -> str:
    # An environment variable that was set from a file written on Windows may include a line ending or a
    # byte-order mark.
    text = value.strip("\ufeff\r\n") if isinstance(value, str) else ""
    if not text:
        raise UsageError(f"{_flag(name)} must be a text")
    return text


def _truth(value: object, name: str) -> bool:
    truth = {"true": True, "false": False}.get(str(value).strip().lower())
    if truth is None:
        raise UsageError(f"{_flag(name)} must be true or false")
    return truth


def _yes(value: object, name: str) -> bool:
    """Parse Redis' yes and no, or TOML's true and false."""
    return _choice(value, name, ("yes", "no", "true", "false")) in ("yes", "true")


def _mode(value: object, name: str) -> int:
    """Parse file permissions in octal digits."""
    # A TOML number is refused: 0o660 would arrive as 432, which are octal digits too.
    if not isinstance(value, str) or not re.fullmatch(r"0?[0-7]{3}", value.strip()):
        raise UsageError(f'{_flag(name)}: {value!r} is not a text of three octal digits, such as "660"')
    return int(value, 8)


def _choice(value: object, name: str, choices: Sequence[str]) -> str:
    text = str(value).strip().lower()
    if text not in choices:
        raise UsageError(f"{_flag(name)}: {value!r} is none of {', '.join(choices)}")
    return text


def _address(value: object, name: str) -> str:
    return format_address(*parse_address(_text(value, name), _flag(name)))


def _http_address(value: object) -> str | None:
    word = str(value).strip().lower()
    if word == OFF:
        return None
    return AUTO if word == AUTO else _address(value, "http_listen")


def _number(value: object, name: str, low: int, high: int) -> int:
    text = str(value).strip()
    # Reject True and "1_0", although Python accepts both as integers.
    if isinstance(value, bool) or not re.fullmatch(r"[0-9]{1,18}", text) or not low <= int(text) <= high:
        raise UsageError(f"{_flag(name)}: {value!r} is not a number from {low:,} to {high:,}")
    return int(text)


def _bytes(value: object, name: str) -> int:
    match = re.fullmatch(r"([0-9]{1,15})\s*(|B|KiB|MiB|GiB)", str(value).strip(), re.IGNORECASE)
    if isinstance(value, bool) or match is None:
        raise UsageError(f"{_flag(name)}: {value!r} is not a size; write 64MiB, 1GiB or a number of bytes")
    return int(match[1]) << {"": 0, "b": 0, "kib": 10, "mib": 20, "gib": 30}[match[2].lower()]


def _duration_ms(value: object, name: str) -> int:
    match = re.fullmatch(r"([0-9]{1,9})\s*(s|m|h|d)", str(value).strip(), re.IGNORECASE)
    if match is None or not int(match[1]):
        raise UsageError(f"{_flag(name)}: {value!r} is not a time; write 30m, 1h or 1d")
    return int(match[1]) * {"s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}[match[2].lower()]


def _names(value: object, name: str) -> tuple[str, ...]:
    """Parse the Sentinel master names of `--master-names` from a comma-separated string or a TOML list."""
    text = ",".join(map(str, value)) if isinstance(value, list | tuple) else _text(value, name)
    names = tuple(dict.fromkeys(part for part in re.split(r"[,\s]+", text) if part))
    if not 1 <= len(names) <= MASTER_NAMES_MAX or not all(re.fullmatch(r"[!-~]{1,128}", n) for n in names):
        raise UsageError(
            f"{_flag(name)}: {text!r} is not 1 to {MASTER_NAMES_MAX} names in ASCII with commas between them"
        )
    return names


def _members(value: object, name: str) -> dict[int, str]:
    """Parse member addresses from a string (`1=HOST:8001,...`), a list of strings, or a TOML table."""
    if isinstance(value, Mapping):
        value = [f"{node_id}={address}" for node_id, address in value.items()]
    if isinstance(value, list | tuple):
        value = ",".join(map(str, value))
    if not isinstance(value, str):
        raise UsageError(f'{_flag(name)} must be a text such as "1=HOST:8001,2=HOST:8002" or a table')
    return parse_members(value, _flag(name))
