"""/metrics: the node in the text format of Prometheus. Everything is read when it is asked for.

Names end with their unit, counters with `_total`. Label values are bounded: commands come from the command
table, error codes from a fixed set, and members from the configuration. `docs/monitoring.md` explains which
metrics to watch.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from itertools import accumulate, chain
from time import monotonic
from typing import Final

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    InfoMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from balsadb.kv.protocol.features import NEWEST
from balsadb.raft.roles import Role
from balsadb.server.clients.commands.info import raft_role
from balsadb.server.clients.commands.statistics import LONG_READ_OUTCOMES, LONG_READ_STATES
from balsadb.server.clients.commands.view import NodeStatus
from balsadb.server.status.introspection import Introspection
from balsadb.server.status.memory_facts import memory_uses
from balsadb.server.status.shard_facts import shard_metrics, with_shard_label
from balsadb.server.telemetry.counters import SECONDS, Histogram
from balsadb.version import __version__

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"

FRESH_SECONDS: Final = 0.1
"""How long a response is cached: building one blocks the event loop for 2 ms."""

_ROLES: Final = (*(role.value for role in Role), "learner", "standby")
_BOUNDS: Final = (*(f"{bound:g}" for bound in SECONDS), "+Inf")

ROCKSDB: Final[Mapping[str, tuple[str, str]]] = {
    "live-sst-files-size": ("rocksdb_files_bytes", "Bytes of the files that hold the state."),
    "cur-size-all-mem-tables": ("rocksdb_memtables_bytes", "Memory for checkpoints that are in no file yet."),
    "block-cache-usage": ("rocksdb_block_cache_bytes", "Memory for blocks of the files."),
    "estimate-table-readers-mem": ("rocksdb_table_readers_bytes", "Memory for indexes and filters."),
    "estimate-num-keys": ("rocksdb_estimated_keys", "Records in the files and in memory, roughly."),
    "estimate-pending-compaction-bytes": (
        "rocksdb_pending_compaction_bytes",
        "Bytes that compaction still has to rewrite.",
    ),
    "num-running-compactions": ("rocksdb_running_compactions", "Compactions in progress."),
    "num-running-flushes": ("rocksdb_running_flushes", "Flushes in progress."),
    "is-write-stopped": (
        "rocksdb_write_stopped",
        "1 while RocksDB has stopped writes (a write stall).",
    ),
    "background-errors": ("rocksdb_background_errors", "Errors of RocksDB's own threads since the start."),
}
"""Maps each exported RocksDB property to its metric name and help text."""


class NodeCollector(Collector):
    """Builds a node's metrics on each scrape."""

    def __init__(self, introspection: Introspection) -> None:
        self._introspection = introspection
        self._process = ProcessCollector(registry=None)

    def describe(self) -> Iterable[Metric]:
        """Return nothing, so that the Prometheus registry does not call `collect` to learn metric names."""
        return ()

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics as of now."""
        ownership = self._introspection.parts.replica.view.shards
        metrics = chain(self._own(), shard_metrics(ownership), self._process.collect())
        return with_shard_label(metrics, ownership.map)

    def _own(self) -> Iterator[Metric]:
        status = self._introspection.parts.view.status()
        yield InfoMetricFamily(
            "balsadb",
            "Which node this is.",
            {"version": __version__, "node": str(status.id), "cluster": status.cluster_id},
        )
        level = self._introspection.parts.view.level
        yield _gauge("feature_level", "The cluster's feature level, as this node has applied it.", level)
        yield _gauge("supported_level", "The newest feature level that this node's release supports.", NEWEST)
        yield from self._raft(status)
        yield from self._members(status)
        yield from self._commands()
        yield from self._faults()
        yield from self._stages()
        yield from self._sizes(status)
        yield from self._memory()
        yield from self._long_reads()
        yield from self._disk()
        yield from self._transfers()
        yield from self._backups()
        yield from self._trust()

    def _raft(self, status: NodeStatus) -> Iterator[Metric]:
        role = _family("role", "1 for the role that the node has now, 0 for the others.", "role")
        for name in _ROLES:
            role.add_metric([name], float(name == raft_role(status)))
        yield role
        leadership = self._introspection.leadership
        yield _gauge("ready", "1 when the node can serve, as /readyz says.", status.ready)
        yield _gauge("loading", "1 until the log found at the start has been applied.", status.loading)
        yield _gauge("term", "Current term.", status.term)
        yield _gauge(
            "leader_id", "Id of the leader that the node knows, 0 when it knows none.", status.leader
        )
        yield _counter("elections", "Times that this node asked for votes.", leadership.elections)
        yield _counter("elections_won", "Times that this node was elected.", leadership.wins)
        changes = leadership.leader_changes
        yield _counter("leader_changes", "Times that another leader became known.", changes)
        yield _gauge("last_index", "Last index of the log.", status.last_index)
        yield _gauge("first_index", "First index present in the log.", status.first_index)
        yield _gauge("durable_index", "Last index known to be on this node's disk.", status.durable_index)
        yield _gauge("commit_index", "Last index known to be committed.", status.commit_index)
        yield _gauge("applied_index", "Last index applied to the state.", status.applied_index)
        yield _gauge("snapshot_index", "Index of the last durable checkpoint.", status.snapshot_index)
        staleness = GaugeMetricFamily(
            "balsadb_readonly_staleness_seconds",
            "Upper bound of the staleness of READONLY reads, if known.",
        )
        if status.stale_ms is not None:
            staleness.add_metric([], status.stale_ms / 1000)
        yield staleness
        lag = status.last_index - status.commit_index
        yield _gauge("commit_lag_entries", "Entries in the log that are not known to be committed.", lag)
        lag = status.commit_index - status.applied_index
        yield _gauge("apply_lag_entries", "Committed entries that are not applied yet.", lag)
        yield _gauge(
            "log_time_seconds", "Log time, the clock of the database, since 1970.", status.log_time_ms / 1000
        )
        yield _counter(
            "malformed_entries", "Entries skipped because of a malformed payload; must be 0.", status.alarms
        )

    def _members(self, status: NodeStatus) -> Iterator[Metric]:
        configuration = status.configuration
        yield _gauge("voters", "Members that vote.", len({*configuration.voters, *configuration.outgoing}))
        yield _gauge("learners", "Members that replicate but don't vote.", len(configuration.learners))
        yield _gauge("change_in_progress", "1 while the members are being changed.", configuration.changing)
        connected = _family("member_connected", "1 when messages can be sent to that member.", "member")
        silence = _family(
            "member_silence_seconds",
            "Time since that member was last seen: by a message on a leader, by a connection elsewhere.",
            "member",
        )
        for node, silent_ms in self._introspection.silent_ms().items():
            connected.add_metric([str(node)], float(status.connected is None or node in status.connected))
            if silent_ms is not None:
                silence.add_metric([str(node)], silent_ms / 1000)
        lag = _family(
            "member_lag_entries", "On a leader, entries that are not on that member's disk.", "member"
        )
        for node, match in status.matched.items():
            if match:  # 0 means that the follower has not replied since this node became leader
                lag.add_metric([str(node)], status.last_index - match)
        behind = _family(
            "standby_lag_seconds",
            "That standby has all writes that were acknowledged longer ago than this; +Inf if unknown.",
            "member",
        )
        for node in configuration.standbys:
            behind.add_metric([str(node)], status.standby_lags.get(node, math.inf) / 1000)
        yield from (connected, silence, lag, behind)

    def _commands(self) -> Iterator[Metric]:
        counts = self._introspection.parts.registry.counts
        received = CounterMetricFamily(
            "balsadb_commands",
            "Commands received from clients; those in a MULTI count when they are queued.",
            labels=["command"],
        )
        for name, number in counts.received.items():
            if number:
                received.add_metric([name.decode()], number)
        failed = CounterMetricFamily(
            "balsadb_command_errors",
            "Error replies by command and by the first word of the error.",
            labels=["command", "code"],
        )
        for (name, code), number in list(counts.failed.items()):
            failed.add_metric([name.decode(), code.decode()], number)
        replies = CounterMetricFamily(
            "balsadb_error_replies", "Error replies by the first word of the error.", labels=["code"]
        )
        for code, number in counts.codes.items():
            replies.add_metric([code.decode()], number)
        yield from (received, failed, replies)

    def _faults(self) -> Iterator[Metric]:
        incidents, replica = self._introspection.parts.incidents, self._introspection.parts.replica
        last, stuck, dispute = incidents.last_fault, replica.gate.fault, replica.repair.dispute
        yield _counter("failed_commands", "Commands that have raised an exception here.", incidents.faults)
        failure = GaugeMetricFamily(
            "balsadb_failure_index",
            "Log entry of the command that has raised last, 0 for a read; with the class of its exception.",
            labels=["command", "error"],
        )
        if last is not None:
            failure.add_metric([last.command, last.error], last.index)
        yield failure
        skipped = incidents.skipped_entries
        yield _counter("skipped_entries", "Entries applied without a command that has failed.", skipped)
        index = 0 if stuck is None else stuck.index
        yield _gauge("stuck_index", "Failed entry at which this node waits, 0 for none.", index)
        index = replica.gate.diverged
        yield _gauge("diverged_index", "Entry since which this node differs from the majority, or 0.", index)
        index = 0 if dispute is None else dispute.index
        yield _gauge("disputed_index", "Entry since which nodes differ without a majority, or 0.", index)
        yield _counter("divergences", "Times that this node has diverged.", incidents.divergences)
        yield _counter("repairs", "Snapshots that replaced a failed or diverged state.", incidents.repairs)

    def _stages(self) -> Iterator[Metric]:
        stages, checkpoints = self._introspection.stages, self._introspection.parts.checkpoints
        yield _histogram("turn_duration", "One turn of the drive loop.", stages.turn)
        yield _histogram("wal_sync_duration", "One write to the log with its sync.", stages.sync)
        yield _histogram(
            "commit_duration",
            "From a batch's arrival in this node's log to its commit seen here.",
            stages.commit,
        )
        yield _histogram("apply_wait", "From a batch's commit until it is applied.", stages.apply)
        yield _histogram("cut_duration", "Writing one checkpoint to RocksDB.", checkpoints.took)

    def _memory_limits(self) -> Iterator[Metric]:
        machine = self._introspection.parts.replica.machine
        memory = machine.state.settings.memory
        used = _family("maxmemory_used_bytes", "Size of the data under each memory limit.", "databases")
        limits = _family("maxmemory_bytes", "Each memory limit.", "databases")
        for pool in memory.pools:
            label = "shared" if pool is memory.shared else f"db{pool.numbers[0]}"
            used.add_metric([label], pool.used(machine.databases))
            limits.add_metric([label], pool.limit)
        yield from (used, limits)
        yield _counter("evicted_keys", "Keys evicted because of a memory limit.", machine.observed.evicted)

    def _sizes(self, status: NodeStatus) -> Iterator[Metric]:
        parts = self._introspection.parts
        registry, replica, checkpoints = parts.registry, parts.replica, parts.checkpoints
        yield _gauge("keys", "Keys in all databases, roughly.", status.keys)
        by_database = _family("database_keys", "Keys in each database, roughly.", "database")
        for number, keys in enumerate(status.keys_by_database):
            by_database.add_metric([str(number)], keys)
        yield by_database
        yield from self._memory_limits()
        by_type = _family("type_keys", "Keys of each type, roughly.", "type")
        for name, keys in status.keys_by_type.items():
            by_type.add_metric([name], keys)
        yield by_type
        yield _gauge("sessions", "Sessions of Clerks that are open.", len(replica.machine.state.sessions))
        yield _gauge("log_bytes", "Bytes of the log's entries on disk.", parts.wal.bytes)
        yield _gauge("newest_cut_bytes", "Bytes of the checkpoint written last.", checkpoints.newest_bytes)
        yield _gauge("cuts_waiting", "Checkpoints that are not in RocksDB yet.", checkpoints.waiting)
        yield _counter("cuts", "Checkpoints of the state written.", checkpoints.written)
        yield _counter("cut_bytes", "Bytes of all checkpoints written.", checkpoints.written_bytes)
        yield _gauge("client_connections", "Open client connections.", len(registry.clients()))
        yield _counter(
            "client_connections_opened", "Client connections accepted.", registry.connections_received
        )
        buffered = registry.buffers.total_bytes
        yield _gauge("client_buffered_bytes", "Unfinished commands and unread replies of clients.", buffered)
        yield _gauge(
            "request_held_bytes", "Bytes of requests that have no answer yet.", replica.requests.held_bytes
        )
        yield _gauge("waiting_commands", "Blocked commands, such as BLPOP.", replica.queues.waiting)
        depth = _family("queue_depth", "Queue length at each stage of the request path.", "queue")
        for name, number in replica.depths.items():
            depth.add_metric([name], number)
        yield depth
        yield _gauge("uptime_seconds", "Time since the process started.", status.uptime_ms / 1000)
        properties = checkpoints.store.properties(list(ROCKSDB))
        for name, value in properties.items():
            yield _gauge(ROCKSDB[name][0], ROCKSDB[name][1], value)

    def _memory(self) -> Iterator[Metric]:
        parts = self._introspection.parts
        budget = parts.replica.machine.state.budget
        yield _gauge("memory_budget_bytes", "The setting memory-bytes, or its default.", budget.limit)
        yield _gauge("memory_used_bytes", "Memory that counts towards the budget.", budget.measure())
        uses = _family("memory_by_use_bytes", "What the memory is used for, roughly.", "use")
        for use, size in memory_uses(parts).items():
            uses.add_metric([use.name], size)
        yield uses

    def _long_reads(self) -> Iterator[Metric]:
        counts = self._introspection.parts.replica.long_reads.queue.counts()
        current = _family("long_reads", "Long reads that are running or waiting.", "state")
        for state in LONG_READ_STATES:
            current.add_metric([state], getattr(counts, state))
        ended = CounterMetricFamily("balsadb_long_reads_ended", "Long reads by outcome.", labels=["outcome"])
        for outcome in LONG_READ_OUTCOMES:
            ended.add_metric([outcome], getattr(counts, outcome))
        yield from (current, ended)

    def _disk(self) -> Iterator[Metric]:
        parts = self._introspection.parts
        budget, is_refusing = parts.disk.budget, parts.replica.view.settings.disks_full
        yield _gauge("disk_spare_bytes", "Free disk space beyond the node's reserve.", budget.spare)
        yield _gauge("disk_low", "1 while less than a quarter of the disk space is spare.", budget.is_low)
        yield _gauge("disk_full", "1 while only the reserve is left on this node's disk.", budget.is_full)
        yield _gauge("writes_refused", "1 while the cluster refuses commands that add data.", is_refusing)

    def _transfers(self) -> Iterator[Metric]:
        parts = self._introspection.parts
        dropped = parts.peers.dropped_messages
        yield _counter("peer_messages_dropped", "Messages to members that were away or slow.", dropped)
        yield _counter("transfer_sent_bytes", "Snapshot bytes sent to followers.", parts.sender.sent_bytes)
        done = _family("transfer_done_bytes", "Snapshot bytes that a follower has received.", "member")
        whole = _family("transfer_size_bytes", "Size of the snapshot sent to a follower.", "member")
        for node, (sent, total) in parts.sender.progress.items():
            done.add_metric([str(node)], sent)
            whole.add_metric([str(node)], total)
        yield from (done, whole)
        here, coming = parts.receiver.progress or (0, 0)
        yield _gauge("receiving_done_bytes", "Bytes received of the incoming snapshot.", here)
        yield _gauge("receiving_size_bytes", "Size of the incoming snapshot, 0 for none.", coming)

    def _backups(self) -> Iterator[Metric]:
        schedule = self._introspection.backup_schedule
        age = GaugeMetricFamily(
            "balsadb_backup_age_seconds", "Age of the cluster's newest good backup that this node knows of."
        )
        problem = _family(
            "backup_problem", "1 while this node should make backups and can't, for this reason.", "reason"
        )
        reason, size, made, failed, limit_ms = "", 0, 0, 0, 0
        if schedule is not None:
            reason, size = schedule.problem, schedule.newest_bytes
            made, failed, limit_ms = schedule.made, schedule.failed, schedule.age_limit_ms
            if schedule.cluster_age_ms >= 0:
                age.add_metric([], schedule.cluster_age_ms / 1000)
        yield age
        yield _gauge(
            "backup_age_limit_seconds", "Maximum backup age; 0 without --backup-dir.", limit_ms / 1000
        )
        problem.add_metric([reason], int(bool(reason)))
        yield problem
        yield _gauge("backup_bytes", "Bytes of the backup made last.", size)
        yield _counter("backups", "Scheduled backups that this node has taken.", made)
        yield _counter("backup_failures", "Scheduled backups that failed.", failed)

    def _trust(self) -> Iterator[Metric]:
        listener, trust = self._introspection.parts.listener, self._introspection.parts.peers.trust
        refusals = CounterMetricFamily(
            "balsadb_peer_refusals",
            "Peer connections closed because authentication failed, by cause.",
            labels=["reason"],
        )
        for reason in ("tls", "identity", "secret"):
            refusals.add_metric([reason], trust.refusals[reason])
        yield refusals
        failures = listener.tls_failures
        yield _counter("tls_failures", "Failed TLS handshakes of clients.", failures)
        expiry = _family(
            "certificate_expiry_seconds", "When the certificate of a port expires, in Unix time.", "port"
        )
        for port, certificates in (("client", listener.certificates), ("peer", trust.certificates)):
            if certificates is not None:
                expiry.add_metric([port], certificates.expires_s)
        yield expiry
        watched = self._introspection.parts.credentials.expiry
        expiry = _family("ca_expiry_seconds", "When the first CA of a port expires, in Unix time.", "port")
        for port, until_s in watched.authorities().items():
            expiry.add_metric([port], until_s)
        yield expiry
        expiry = GaugeMetricFamily(
            "balsadb_client_certificate_expiry_seconds",
            "When the first client certificate of the last day expires, if within 28 days, in Unix time.",
        )
        if (of_clients := watched.of_clients) is not None:
            expiry.add_metric([], of_clients)
        yield expiry


class Metrics:
    """A per-node Prometheus registry, so that two nodes in one process don't mix their metrics."""

    def __init__(self, introspection: Introspection) -> None:
        self._registry = CollectorRegistry()
        self._registry.register(NodeCollector(introspection))
        self._text = b""
        self._made = -FRESH_SECONDS

    def text(self) -> bytes:
        """Return all metrics in the Prometheus text format."""
        now = monotonic()
        if now - self._made >= FRESH_SECONDS:
            self._text, self._made = generate_latest(self._registry), now
        return self._text


def _gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(f"balsadb_{name}", text, float(value))


def _family(name: str, text: str, label: str) -> GaugeMetricFamily:
    return GaugeMetricFamily(f"balsadb_{name}", text, labels=[label])


def _counter(name: str, text: str, value: float) -> Metric:
    return CounterMetricFamily(f"balsadb_{name}", text, value)


def _histogram(name: str, text: str, histogram: Histogram) -> Metric:
    buckets = list(zip(_BOUNDS, map(float, accumulate(histogram.counts)), strict=True))
    return HistogramMetricFamily(f"balsadb_{name}_seconds", text, buckets, histogram.sum)
