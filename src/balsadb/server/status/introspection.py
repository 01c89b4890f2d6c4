"""All that a node knows about itself, for /metrics, /status and the dashboard.

Nothing here is on the request path. Measurements taken while the node works are in `telemetry/counters.py`;
everything else is read from the components on demand.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, Final

from balsadb.kv.protocol.features import NEWEST
from balsadb.raft.roles import Leader
from balsadb.raft.types import Configuration, Millis, NodeId
from balsadb.server.clients.commands.facts import Facts, member_facts, node_facts
from balsadb.server.clients.commands.info import peak_bytes, resident_bytes, swapped_bytes
from balsadb.server.clients.commands.view import NodeStatus
from balsadb.server.clients.services.subscriptions import Kind
from balsadb.server.peers.reach import Reach
from balsadb.server.runtime.periodic import Periodic
from balsadb.server.runtime.ticker import TICK_SECONDS
from balsadb.server.status.fault_facts import fault_facts
from balsadb.server.status.history import History
from balsadb.server.status.memory_facts import budget_facts, long_read_facts, memory_uses
from balsadb.server.status.parts import Parts
from balsadb.server.status.shard_facts import ShardFacts, list_shards
from balsadb.server.telemetry.change_reporter import ChangeReporter, LevelReporter, report_overrides
from balsadb.server.telemetry.counters import Stages
from balsadb.server.telemetry.latency import SYNC
from balsadb.server.telemetry.leadership import Leadership
from balsadb.shards.parting import are_parting
from balsadb.version import __version__, is_compiled

if TYPE_CHECKING:
    from balsadb.server.backup.schedule import BackupSchedule

RECENT_CHANGES_MS: Final = 600_000
"""The period that the status field `recent_leader_changes` covers."""
SAMPLE_SECONDS: Final = 1.0
"""Interval between the samples for the dashboard's charts."""
_COMPILED: Final = int(is_compiled())


class Introspection:
    """Collects the status and metrics of one node."""

    def __init__(self, parts: Parts) -> None:
        """Create the metric collectors, and have the driver report each turn and each log sync to them."""
        self.parts = parts
        core = parts.replica.node.core
        self._log = parts.replica.node.log
        self.stages = Stages(self._log.last_index)
        self.leadership = Leadership(core, self._connected, parts.clock.wall_ms, self._why_handing_over)
        self.backup_schedule: BackupSchedule | None = None
        """Set if this node takes scheduled backups."""
        self.stopping = False
        """True once shutdown has begun. A leadership transfer is then logged with shutdown as its reason."""
        self._change_reporter = ChangeReporter(
            core, self._connected, parts.addresses, is_parting=self._is_parting
        )
        self._level_reporter = LevelReporter()
        self._shard_facts = ShardFacts()
        self.reach = Reach(core, self._connected, round(TICK_SECONDS * 1000))
        self.reports = 0
        """How often other nodes have asked for their dashboards. The sampled rate leaves that out."""
        self.history = History(
            lambda: parts.registry.scheduler.commands_processed - self.reports,
            {"commit": self.stages.commit, "sync": self.stages.sync, "turn": self.stages.turn},
        )
        self._sampling = Periodic("taking a sample", SAMPLE_SECONDS, self._sample)
        parts.driver.on_measure = self._turn_ended
        parts.driver.log.on_synced = self._synced

    def start(self) -> None:
        """Start sampling throughput and latency periodically, for the metrics history."""
        self._sampling.start()

    def stop(self) -> None:
        """Stop the periodic sampling of throughput and latency."""
        self._sampling.stop()

    def _connected(self) -> frozenset[int]:
        return self.parts.peers.connected

    def _is_parting(self, node: NodeId) -> bool:
        replica = self.parts.replica
        return are_parting(replica.view.shards.map, replica.configuration, replica.view.id, node)

    def _turn_ended(self, began: float) -> None:
        self.stages.turn_ended(began, self._log)
        self.leadership.look()
        self._change_reporter.look()

    def _synced(self, seconds: float) -> None:
        self.stages.sync.add(seconds)
        self.parts.registry.slow_log.latency.add(SYNC, seconds)

    def _why_handing_over(self, role: Leader) -> str:
        if self.stopping:
            return "it stops"
        if self.parts.replica.queues.changes.transfers.is_for_balance(role):
            return "that balances the leaders of the shards"
        seconds = self.parts.driver.log.write_seconds
        if seconds * 1000 >= self.parts.replica.options.slow_write_ms:
            return f"its disk is slow, a write to the log takes {seconds:.1f} s"
        return ""

    def _sample(self) -> None:
        now_ms = self.parts.clock.monotonic_ms()
        raft = self.parts.replica.node
        self.history.take(now_ms, self.parts.clock.wall_ms(), leads=raft.leader == raft.id)
        self.reach.look(now_ms)
        self._shard_facts.look(self.parts.replica.view.shards, now_ms)
        self._level_reporter.look(self.parts.view.level, lambda: self.parts.view.status().ready)
        report_overrides(self.parts.replica.machine.observed, self.parts.view.cluster_settings)

    # ---------------------------------------------------------------- answers

    def silent_ms(self) -> dict[int, Millis | None]:
        """Return the time since each other member was last seen; see `peers/reach.py`."""
        return self.reach.silent_ms(self.parts.clock.monotonic_ms())

    def figures(self) -> Facts:
        """Return the metrics that RAFT STATUS lists after its Raft fields, also those that /status omits."""
        fault = self.parts.incidents.last_fault
        return {
            **self._open_figures(),
            "failure_trace": "" if fault is None else fault.traceback,
            "weak_password": int(self.parts.credentials.has_weak_password),
        }

    def _open_figures(self) -> Facts:
        """Return the metrics that both RAFT STATUS and /status show. /status needs no login."""
        parts, history, settings = self.parts, self.history, self.parts.replica.view.settings
        volume = os.statvfs(parts.checkpoints.store.path)
        size = "live-sst-files-size"
        times = {
            f"{stage}_p{percent}_us": history.recent_us(stage, percent / 100)
            for stage, percent in (("commit", 50), ("commit", 99), ("sync", 50), ("sync", 99), ("turn", 99))
        }
        return {
            "version": __version__,
            "compiled": _COMPILED,
            "slow_checksums": 0,
            "feature_level": parts.replica.view.features.level,
            "supported_level": NEWEST,
            "time_ms": parts.clock.wall_ms(),
            "unready": parts.view.status().unready or "",
            **times,
            "recent_leader_changes": self.leadership.recent(parts.clock.wall_ms() - RECENT_CHANGES_MS),
            "commands": parts.registry.scheduler.commands_processed,
            "connections": len(parts.registry.clients()),
            "sessions": len(parts.replica.machine.state.sessions),
            "log_bytes": parts.wal.bytes,
            "state_bytes": parts.checkpoints.store.properties([size]).get(size, 0),
            "memory_bytes": resident_bytes() or parts.memory.measure(),
            **budget_facts(parts),
            **long_read_facts(parts),
            "disk_bytes": volume.f_frsize * volume.f_blocks,
            "disk_free_bytes": volume.f_frsize * volume.f_bavail,
            "disk_spare_bytes": parts.disk.budget.spare,
            "disk_state": parts.disk.budget.state,
            "disk_sharers": parts.disk.sharers,
            "writes_refused": int(settings.disks_full),
            **self._backups(),
            **parts.credentials.facts(),
            **fault_facts(parts.replica, parts.incidents),
            **self._shard_facts.look(parts.replica.view.shards, parts.clock.monotonic_ms()),
        }

    def _backups(self) -> dict[str, int | str]:
        schedule = self.backup_schedule
        if schedule is None:
            return {
                "backups": "",
                "backup_problem": "",
                "backup_retention": "",
                "backup_age_ms": -1,
                "cluster_backup_age_ms": -1,
                "backup_age_limit_ms": 0,
            }
        return {
            "backups": "working" if schedule.busy else "on",
            "backup_problem": schedule.problem,
            "backup_retention": schedule.retention,
            "backup_age_ms": schedule.age_ms,
            "cluster_backup_age_ms": schedule.cluster_age_ms,
            "backup_age_limit_ms": schedule.age_limit_ms,
        }

    def memory(self) -> dict[str, int]:
        """Return memory usage by MEMORY STATS field, with Redis' field names where they exist."""
        parts = self.parts
        resident = resident_bytes() or parts.memory.measure()
        return {
            "peak.allocated": max(peak_bytes(), resident),
            "total.allocated": resident,
            "swapped": swapped_bytes(),
            "budget": parts.replica.machine.state.budget.limit,
            "budget.used": parts.memory.measure(),
            **{use.field: size for use, size in memory_uses(parts).items()},
            "keys.count": parts.replica.view.statistics.keys_about,
        }

    def tallies(self) -> dict[str, int]:
        """Return the counters that INFO shows besides the node's status, by field name."""
        parts, samples = self.parts, self.history.samples
        subscriptions, observed = parts.registry.subscriptions, parts.replica.machine.observed
        return {
            "maxclients": parts.registry.clients_max,
            **long_read_facts(parts),
            "aof_current_size": parts.wal.bytes,
            "instantaneous_ops_per_sec": round(samples[-1].commands_per_second) if samples else 0,
            "rejected_connections": parts.registry.connections_refused,
            "total_error_replies": sum(parts.registry.counts.codes.values()),
            "evicted_clients": parts.registry.buffers.evicted,
            "total_net_repl_input_bytes": parts.peers.received_bytes,
            "total_net_repl_output_bytes": parts.peers.sent_bytes + parts.sender.sent_bytes,
            "eventloop_cycles": self.stages.turn.total,
            "eventloop_duration_sum": round(self.stages.turn.sum * 1e6),
            "sync_full": parts.sender.begun,
            "cluster_connections": len(parts.peers.inbound) + len(parts.peers.connected),
            "rdb_last_bgsave_time_sec": -1
            if self.backup_schedule is None
            else self.backup_schedule.took_ms // 1000,
            "rdb_saves": 0 if self.backup_schedule is None else self.backup_schedule.made,
            "expired_keys": observed.expired,
            "evicted_keys": observed.evicted,
            "keyspace_hits": observed.hits,
            "keyspace_misses": observed.misses,
            "pubsub_channels": subscriptions.count(Kind.CHANNEL),
            "pubsub_patterns": subscriptions.count(Kind.PATTERN),
            "pubsubshard_channels": subscriptions.count(Kind.SHARD),
        }

    def status(self) -> Facts:
        """Return the /status fields: RAFT STATUS without the traceback, plus members, transfers and more."""
        parts = self.parts
        status = parts.view.status()
        return {
            **node_facts(status),
            **self._open_figures(),
            "keys_by_type": status.keys_by_type,
            "memory_uses": [
                {"name": use.name, "title": use.title, "bytes": size}
                for use, size in memory_uses(parts).items()
            ],
            "members": self._members(status),
            "change": change_facts(status.configuration),
            "leader_changes": [change._asdict() for change in self.leadership.changes],
            "transfers": [
                {"to": node, "sent_bytes": sent, "total_bytes": total}
                for node, (sent, total) in sorted(parts.sender.progress.items())
            ],
            "receiving": self._receiving(),
            "queues": parts.replica.depths,
            "shard_list": list_shards(parts.replica.view.shards.map),
        }

    def _members(self, status: NodeStatus) -> list[Facts]:
        silent = self.silent_ms()
        members = []
        for node in status.configuration.everyone():
            facts = member_facts(status, node, silent.get(node), self.parts.replica.view.shards.map)
            # A new leader knows a follower's match index only after that follower's first reply.
            known = node == status.id or status.matched.get(node, 0) > 0
            facts["matched_index"] = facts["matched_index"] if known else None
            facts["lag"] = status.last_index - facts["matched_index"] if known else None
            members.append(facts)
        return members

    def _receiving(self) -> dict[str, int] | None:
        progress = self.parts.receiver.progress
        return None if progress is None else {"received_bytes": progress[0], "total_bytes": progress[1]}


def change_facts(configuration: Configuration) -> dict[str, Any] | None:
    """Describe the membership change in progress; None if there is none."""
    if not configuration.changing:
        return None
    joint = bool(configuration.outgoing)
    adding = set(configuration.voters) - set(configuration.outgoing) if joint else configuration.promote
    removing = set(configuration.outgoing) - set(configuration.voters) if joint else configuration.retire
    return {
        "adding": sorted(adding),
        "removing": sorted(removing),
        "step": "the voters are being changed" if joint else "the new nodes are catching up",
    }
