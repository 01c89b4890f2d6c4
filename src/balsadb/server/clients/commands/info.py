"""INFO and ROLE: the node's status in the format that Redis tools expect."""

from __future__ import annotations

import os
import platform
import resource
import sys
from collections.abc import Callable, Mapping
from itertools import zip_longest
from typing import Final

from balsadb.kv.state.memory_limits import POLICY
from balsadb.protocol.errors import wrong_arity
from balsadb.protocol.reply import Reply, Verbatim
from balsadb.raft.types import NO_NODE, Configuration, NodeId
from balsadb.server.clients.commands import sentinel, statistics
from balsadb.server.clients.commands.connection import REDIS_MODE, REDIS_VERSION
from balsadb.server.clients.commands.memory import memory_fields
from balsadb.server.clients.commands.modules import MODULES
from balsadb.server.clients.commands.statistics import Fields
from balsadb.server.clients.commands.topology import Site, head, sees_sentinel, sites, split_address
from balsadb.server.clients.commands.view import NodeStatus, NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word
from balsadb.version import __version__

_SYSTEM: Final = f"{platform.system()} {platform.release()} {platform.machine()}"
_PAGE_BYTES: Final = resource.getpagesize()
_TALLIES: Final = ("instantaneous_ops_per_sec", "pubsub_channels", "pubsub_patterns", "pubsubshard_channels")
_CPU_USERS: Final = {"": resource.RUSAGE_SELF, "_children": resource.RUSAGE_CHILDREN}
if sys.platform == "linux":
    _CPU_USERS["_main_thread"] = resource.RUSAGE_THREAD
_EVERYTHING: Final = frozenset((b"ALL", b"EVERYTHING"))


def info(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """INFO [section ...]. An unknown section gives nothing, as in Redis."""
    wanted = {word(argument) for argument in argv[1:]} or {b"DEFAULT"}
    if b"DASHBOARD" in wanted:  # for other nodes, and not part of INFO everything; see `status/report.py`
        return Verbatim(b"# Dashboard\r\nreport:%b\r\n" % view.report(b"HISTORY" in wanted))
    status = view.status()
    parts = []
    for title, section in (_SENTINEL_SECTIONS if sees_sentinel(client, status) else _SECTIONS).items():
        is_default = b"DEFAULT" in wanted and title != "Commandstats"
        if not (is_default or wanted & _EVERYTHING or title.upper().encode() in wanted):
            continue
        lines = "".join(f"{name}:{value}\r\n" for name, value in section(status, view))
        parts.append(f"# {title}\r\n{lines}")
    return Verbatim("\r\n".join(parts).encode("utf-8", "surrogateescape"))


def last_backup_s(status: NodeStatus, view: NodeView) -> int:
    """Return the Unix time of the newest scheduled backup. Without one it is the start, as in Redis."""
    figures = view.figures()
    ages_ms = [int(figures.get(name, -1)) for name in ("backup_age_ms", "cluster_backup_age_ms")]
    return (view.wall_ms() - min((age for age in ages_ms if age >= 0), default=status.uptime_ms)) // 1000


def role(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """ROLE: the leader is a master, all other nodes are its replicas."""
    if len(argv) != 1:
        return wrong_arity(b"role")
    status = view.status()
    if sees_sentinel(client, status):
        return [b"sentinel", [*status.master_names]]
    if status.leader == status.id:
        replicas: list[Reply] = [
            [site.host, b"%d" % site.port, b"%d" % site.offset] for site in _replicas(status)
        ]
        return [b"master", status.commit_index, replicas]
    master = _master(status)
    if master is None:
        return [b"slave", b"", 0, b"connect", status.applied_index]
    state = b"connected" if _hears_leader(status) else b"connect"
    return [b"slave", master.host, master.port, state, status.applied_index]


def raft_role(status: NodeStatus) -> str:
    """Return the node's Raft role for display."""
    return learner_role(status.configuration, status.id) or status.role


def learner_role(configuration: Configuration, node: NodeId) -> str:
    """Return "standby" or "learner" for a member that does not vote, and else an empty string."""
    return (
        "standby" if node in configuration.standbys else "learner" if node in configuration.learners else ""
    )


def ids_shown(ids: tuple[NodeId, ...]) -> str:
    """Return ids as `1,2,3`."""
    return ",".join(str(node) for node in ids)


def _tallied(view: NodeView, *names: str) -> Fields:
    tallies = view.tallies()
    return [(name, tallies[name]) for name in names]


def _shard(view: NodeView, field: str) -> Fields:
    """Name the shard that the figures are of, which a client that follows its database does not know."""
    shards = view.shards.ownership.map
    return [(field, shards.itself.name)] if len(shards.shards) > 1 else []


def _server(status: NodeStatus, view: NodeView, as_sentinel: bool = False) -> Fields:
    uptime_s = status.uptime_ms // 1000
    return [
        ("redis_version", REDIS_VERSION.decode()),
        ("balsadb_version", __version__),
        ("redis_mode", "sentinel" if as_sentinel else REDIS_MODE.decode()),
        ("os", _SYSTEM),
        ("arch_bits", 64 if sys.maxsize > 2**32 else 32),
        ("process_id", os.getpid()),
        ("run_id", status.run_id),
        ("tcp_port", status.sentinel_port if as_sentinel else split_address(status.client_address)[1]),
        ("server_time_usec", view.wall_us()),
        ("uptime_in_seconds", uptime_s),
        ("uptime_in_days", uptime_s // 86_400),
        ("io_threads_active", 0),
        *_shard(view, "shard"),
    ]


def _clients(status: NodeStatus, view: NodeView) -> Fields:
    waited, needed = view.waited_keys
    return [
        ("connected_clients", len(view.registry.clients())),
        *_tallied(view, "cluster_connections", "maxclients"),
        ("blocked_clients", view.waiting),
        ("tracking_clients", view.registry.tracking.clients),
        ("pubsub_clients", sum(any(client.subscribed.values()) for client in view.registry.clients())),
        ("total_blocking_keys", waited),
        ("total_blocking_keys_on_nokey", needed),
        *_tallied(view, *(f"long_reads_{state}" for state in statistics.LONG_READ_STATES)),
    ]


def _memory(status: NodeStatus, view: NodeView) -> Fields:
    resident = resident_bytes() or peak_bytes()
    peak = max(peak_bytes(), resident)
    scripts, libraries, functions = status.programs
    # `used_memory` is the figure that `maxmemory` limits. Without that limit it is the process's RSS, because
    # Python does not report how much of its memory holds data.
    shared, sizes = view.cluster_settings.memory.shared, status.bytes_by_database
    used = sum(sizes[number] for number in shared.numbers) if shared.limit and sizes else resident
    return [
        ("used_memory", used),
        ("used_memory_human", _human(used)),
        ("used_memory_rss", resident),
        ("used_memory_peak", peak),
        ("used_memory_peak_human", _human(peak)),
        ("total_system_memory", _PAGE_BYTES * os.sysconf("SC_PHYS_PAGES")),
        ("active_defrag_running", 0),
        *memory_fields(view),
        *_memory_limits(status, view),
        *_shard(view, "maxmemory_shard"),
        ("number_of_cached_scripts", scripts),
        ("number_of_functions", functions),
        ("number_of_libraries", libraries),
    ]


def _memory_limits(status: NodeStatus, view: NodeView) -> Fields:
    memory, sizes = view.cluster_settings.memory, status.bytes_by_database
    fields: Fields = [
        ("maxmemory", memory.shared.limit),
        ("maxmemory_human", _human(memory.shared.limit)),
        ("maxmemory_policy", view.cluster_settings.shown[POLICY].decode()),
    ]
    if sizes:
        fields += [("used_memory_dataset", sum(sizes)), ("used_memory_measuring", int(status.is_measuring))]
    for number, size in enumerate(sizes):
        has_limit = memory.pool_of[number] is not memory.shared
        if size or has_limit:
            fields.append((f"used_memory_db{number}", size))
            fields.append((f"maxmemory_policy_db{number}", memory.policies[number].decode()))
        if has_limit:
            fields.append((f"maxmemory_db{number}", memory.pool_of[number].limit))
    return fields


def peak_bytes() -> int:
    """Return the peak RSS of the process."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def swapped_bytes() -> int:
    """Return the bytes of the process that are swapped out; 0 if the OS does not report them."""
    try:
        with open("/proc/self/status", "rb") as file:
            lines = dict(line.split(b":", 1) for line in file)
            return int(lines[b"VmSwap"].split()[0]) * 1024
    except OSError, ValueError, KeyError:
        return 0  # not Linux


def resident_bytes() -> int:
    """Return the RSS of the process; 0 where the system does not report it."""
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * _PAGE_BYTES
    except OSError, ValueError, IndexError:
        return 0  # not Linux


def _human(count: int) -> str:
    return f"{count / 2**20:.2f}M" if count < 2**30 else f"{count / 2**30:.2f}G"


def _persistence(status: NodeStatus, view: NodeView) -> Fields:
    return [
        ("loading", int(status.loading)),
        ("async_loading", 0),
        ("rdb_changes_since_last_save", 0),
        *_backups(status, view),
        ("aof_enabled", 1),
        ("aof_rewrite_in_progress", 0),
        ("aof_rewrite_scheduled", 0),
        ("aof_last_rewrite_time_sec", -1),
        ("aof_current_rewrite_time_sec", -1),
        ("aof_last_bgrewrite_status", "ok"),
        ("aof_last_write_status", "ok"),
        ("aof_delayed_fsync", 0),
        ("module_fork_in_progress", 0),
        *((f"{name}_last_cow_size", 0) for name in ("rdb", "aof", "module_fork")),
        ("aof_current_size", view.tallies()["aof_current_size"]),
    ]


def _backups(status: NodeStatus, view: NodeView) -> Fields:
    """Report the node's backups in the fields that Redis uses for RDB snapshots."""
    figures = view.figures()
    return [
        ("rdb_bgsave_in_progress", int(figures.get("backups") == "working")),
        ("rdb_last_save_time", last_backup_s(status, view)),
        *_tallied(view, "rdb_saves", "rdb_last_bgsave_time_sec"),
        ("rdb_last_bgsave_status", "err" if figures.get("backup_problem") else "ok"),
    ]


def _statistics(status: NodeStatus, view: NodeView) -> Fields:
    return [
        *statistics.counters(view),
        *_tallied(view, *_TALLIES),
        ("tracking_total_keys", view.registry.tracking.keys),
        ("tracking_total_items", view.registry.tracking.items),
        ("tracking_total_prefixes", view.registry.tracking.prefixes),
        # Work that a Redis does and a node never does.
        *(
            (name, 0)
            for name in (
                "total_forks",
                "latest_fork_usec",
                "migrate_cached_sockets",
                "slave_expires_tracked_keys",
            )
        ),
        *((f"active_defrag_{name}", 0) for name in ("hits", "misses", "key_hits", "key_misses")),
        *((f"io_threaded_{name}_processed", 0) for name in ("reads", "writes")),
    ]


def _replication(status: NodeStatus, view: NodeView) -> Fields:
    replication_id = status.cluster_id[:40].ljust(40, "0")
    if status.leader == status.id:
        replicas = _replicas(status)
        fields: Fields = [("role", "master"), ("connected_slaves", sum(site.connected for site in replicas))]
        for number, site in enumerate(replicas):
            state = "online" if site.connected else "offline"
            host = site.host.decode("utf-8", "replace")
            line = f"ip={host},port={site.port},state={state},offset={site.offset},lag=0"
            fields.append((f"slave{number}", line))
    else:
        master = _master(status)
        silent_ms = view.silent_ms().get(master.id) if master else None
        silence = "master_last_io_seconds_ago" if _hears_leader(status) else "master_link_down_since_seconds"
        fields = [
            ("role", "slave"),
            ("master_host", master.host.decode("utf-8", "replace") if master else ""),
            ("master_port", master.port if master else 0),
            ("master_link_status", "up" if master and _hears_leader(status) else "down"),
            (silence, -1 if silent_ms is None else silent_ms // 1000),
            ("slave_repl_offset", status.applied_index),
            # Every node accepts writes and forwards them to the leader.
            ("slave_read_only", 0),
            ("connected_slaves", 0),
        ]
    # The Raft log is the replication backlog. Its offsets count entries, not bytes.
    return [
        *fields,
        ("master_replid", replication_id),
        ("master_repl_offset", status.commit_index),
        ("second_repl_offset", -1),
        ("repl_backlog_active", 1),
        ("repl_backlog_first_byte_offset", status.first_index),
        ("repl_backlog_histlen", view.tallies()["aof_current_size"]),
    ]


def _cpu(status: NodeStatus, view: NodeView) -> Fields:
    fields: Fields = []
    for suffix, who in _CPU_USERS.items():
        usage = resource.getrusage(who)
        fields.append((f"used_cpu_sys{suffix}", f"{usage.ru_stime:.6f}"))
        fields.append((f"used_cpu_user{suffix}", f"{usage.ru_utime:.6f}"))
    return fields


def _cluster(status: NodeStatus, view: NodeView) -> Fields:
    # Cluster-aware clients check `cluster_enabled` before they send CLUSTER SLOTS.
    return [("cluster_enabled", int(status.cluster_enabled))]


def _keyspace(status: NodeStatus, view: NodeView) -> Fields:
    return [
        (f"db{number}", f"keys={keys},expires={expiring},avg_ttl=0")
        for number, (keys, expiring) in enumerate(
            zip_longest(status.keys_by_database, status.expiring_by_database, fillvalue=0)
        )
        if keys
    ]


def _raft(status: NodeStatus, view: NodeView) -> Fields:
    return [
        ("raft_id", status.id),
        ("raft_role", raft_role(status)),
        ("raft_term", status.term),
        ("raft_leader", status.leader),
        ("raft_commit_index", status.commit_index),
        ("raft_applied_index", status.applied_index),
        ("raft_first_index", status.first_index),
        ("raft_last_index", status.last_index),
        ("raft_durable_index", status.durable_index),
        ("raft_snapshot_index", status.snapshot_index),
        ("raft_voters", ids_shown(status.configuration.voters)),
        ("raft_outgoing_voters", ids_shown(status.configuration.outgoing)),
        ("raft_learners", ids_shown(status.configuration.learners)),
        ("raft_cluster_id", status.cluster_id),
        ("raft_boot", status.boot),
        ("raft_ready", int(status.ready)),
        ("raft_log_time_ms", status.log_time_ms),
        ("raft_alarms", status.alarms),
        ("readonly_staleness_ms", -1 if status.stale_ms is None else status.stale_ms),
        ("readonly_staleness_limit_ms", status.stale_limit_ms),
    ]


def _replicas(status: NodeStatus) -> list[Site]:
    return [site for site in sites(status) if site.id != status.id and site.port]


def _master(status: NodeStatus) -> Site | None:
    """Return the current or last known leader; None if that is this node or no leader is known."""
    first = head(status)
    return next((site for site in sites(status) if site.id == first != status.id), None)


def _hears_leader(status: NodeStatus) -> bool:
    if status.leader == NO_NODE:
        return False
    return status.connected is None or status.leader in status.connected


_SECTIONS: Final[Mapping[str, Callable[[NodeStatus, NodeView], Fields]]] = {
    "Server": _server,
    "Clients": _clients,
    "Memory": _memory,
    "Persistence": _persistence,
    "Stats": _statistics,
    "Replication": _replication,
    "CPU": _cpu,
    "Commandstats": lambda status, view: statistics.commands(view),
    "Modules": lambda status, view: [("module", f"name={name},ver={version}") for name, version in MODULES],
    "Errorstats": lambda status, view: statistics.errors(view),
    "Cluster": _cluster,
    "Keyspace": _keyspace,
    "Raft": _raft,
}
_SENTINEL_SECTIONS: Final[Mapping[str, Callable[[NodeStatus, NodeView], Fields]]] = {
    "Server": lambda status, view: _server(status, view, as_sentinel=True),
    **{title: _SECTIONS[title] for title in ("Clients", "Stats", "CPU")},
    "Sentinel": lambda status, view: sentinel.watched(status),
}
