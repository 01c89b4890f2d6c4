"""The constraints between settings. They are checked once, so that other modules can rely on them."""

from __future__ import annotations

from balsadb.errors import UsageError
from balsadb.kv.protocol.shard_map import HOME
from balsadb.settings.serve import MIB, ServeConfig
from balsadb.settings.values import AUTO, CLUSTER_MEMBERS_MAX, flag
from balsadb.util.address import parse_address

ELECTION_HEARTBEATS_MIN = 3
"""Minimum election timeout, in heartbeats: one lost heartbeat must not depose a leader."""
SNAPSHOT_LOG_BYTES_MIN = 4 * MIB
"""Lower bound of `--snapshot-log-bytes`. A WAL segment is a quarter of that setting, and segments below 1 MiB
would fill faster than files can be created."""
MEMORY_BYTES_MIN = 128 * MIB
"""Lower bound of `--memory-bytes`. A smaller value was probably meant in another unit."""


def check_relations(config: ServeConfig) -> None:
    """Raise UsageError if settings contradict each other."""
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
    if config.memory_bytes and config.memory_bytes < MEMORY_BYTES_MIN:
        raise UsageError(f"--memory-bytes must be at least {MEMORY_BYTES_MIN // MIB}MiB")
    if config.standby:
        _check_standby(config)
    if config.shards:
        _check_service(config)


def _check_standby(config: ServeConfig) -> None:
    if config.shards or config.shard is not None:
        raise UsageError("a cluster can have shards or standbys, but not both; omit --standby")
    if config.cluster and config.name is None:
        raise UsageError("a standby joins a cluster that runs; give --name and --peers, or --join")


def _check_service(config: ServeConfig) -> None:
    """Reject settings that the nodes of `--shards` can't share."""
    names = [HOME, *config.shards]
    if config.shard is not None:
        raise UsageError(
            "--shards runs nodes beside one of home, and --shard runs only one; give one of them"
        )
    if config.dial:
        raise UsageError(
            "--dial names ids, which differ between shards; give each shard a service with --shard"
        )
    if (config.skip_entry or config.trust_node or config.repair_shard) and config.repair_shard not in names:
        raise UsageError(
            f"--skip-entry and --trust-node are for one shard; write --repair-shard {'|'.join(names)}"
        )
    if 0 < config.memory_bytes < (least := len(names) * MEMORY_BYTES_MIN):
        raise UsageError(f"{len(names)} nodes share --memory-bytes, so it must be at least {least // MIB}MiB")


def _check_certificates(config: ServeConfig) -> None:
    """Reject TLS flags that are useless without another flag; they are most likely a mistake."""
    for needed, others in (
        (("tls_cert", "tls_key"), ("tls_ca", "tls_client_cert")),
        (("peer_tls_cert", "peer_tls_key", "peer_tls_ca"), ()),
    ):
        given = [name for name in (*needed, *others) if getattr(config, name) is not None]
        missing = [flag(name) for name in needed if getattr(config, name) is None]
        if given and missing:
            raise UsageError(
                f"{flag(given[-1])} is of no use without {' and '.join(missing)}; "
                f"a variable BALSADB_{given[-1].upper()} counts, too"
            )
    if config.tls_ca == "system":
        raise UsageError("--tls-ca: clients are known by a CA of your own; name its file")
    if config.client_certificates != "no" and config.tls_cert is not None and config.tls_ca is None:
        raise UsageError("--tls-client-cert: with which CA? name its file with --tls-ca")
