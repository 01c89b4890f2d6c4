"""What uses a node's memory, and its long reads, for INFO, MEMORY STATS, /status, /metrics and the dashboard.

A new use needs only a row in `USES`, and one in docs/monitoring.md.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from balsadb.server.clients.commands.memory import plain_name
from balsadb.server.clients.commands.statistics import LONG_READ_OUTCOMES, LONG_READ_STATES
from balsadb.server.runtime.memory import BASE_BYTES
from balsadb.server.status.parts import Parts

SESSION_BYTES_ABOUT: Final = 1024
"""The memory of a session without the replies that it keeps."""


class Use(NamedTuple):
    """One use of memory."""

    field: str
    """Its name in MEMORY STATS."""
    title: str
    """Its name on the dashboard."""
    size: Callable[[Parts], int]
    is_upper_bound: bool = False
    """If True, it gets at most the measured memory that the rows above it leave unexplained."""

    @property
    def name(self) -> str:
        """Its name in /status and /metrics."""
        return plain_name(self.field)


def _rocksdb(name: str) -> Callable[[Parts], int]:
    return lambda parts: parts.checkpoints.store.properties([name]).get(name, 0)


def _unwritten(parts: Parts) -> int:
    return parts.replica.view.changed_bytes + parts.checkpoints.waiting_bytes


def _sessions(parts: Parts) -> int:
    sessions = parts.replica.machine.state.sessions
    return len(sessions) * SESSION_BYTES_ABOUT + sessions.bytes


def _long_reads(parts: Parts) -> int:
    return parts.replica.long_reads.queue.counts().reserved_bytes


USES: Final = (
    Use("records.cached", "Record cache", lambda parts: parts.replica.store.cache.cached_bytes),
    Use("rocksdb.block-cache", "Block cache", _rocksdb("block-cache-usage")),
    # The filter is a node's only shared mapping, and only the kernel knows which of its pages were touched.
    Use("existence-filter", "Existence filter", lambda parts: parts.memory.shared_bytes()),
    Use("records.changed", "Unwritten changes", _unwritten),
    Use("rocksdb.memtables", "RocksDB memtables", _rocksdb("size-all-mem-tables")),
    Use("rocksdb.table-readers", "RocksDB indexes", _rocksdb("estimate-table-readers-mem")),
    Use("search.vectors", "Vectors", lambda parts: parts.replica.machine.state.search_cache.vector_bytes),
    Use("search.postings", "Postings", lambda parts: parts.replica.machine.state.search_cache.segment_bytes),
    Use("search.stems", "Stems", lambda parts: parts.replica.machine.state.search_cache.stem_bytes),
    Use("search.cursors", "Cursors", lambda parts: parts.replica.machine.state.search_cache.cursor_bytes),
    Use("clients.normal", "Client buffers", lambda parts: parts.registry.buffers.total_bytes),
    Use("requests", "Requests", lambda parts: parts.replica.requests.held_bytes),
    Use("sessions", "Sessions", _sessions),
    Use("long-reads", "Long reads, at most", _long_reads, is_upper_bound=True),
    Use("other", "Other", lambda parts: parts.memory.measure(), is_upper_bound=True),
)


def memory_uses(parts: Parts) -> dict[Use, int]:
    """Divide the memory of the process among its uses."""
    left = parts.memory.measure()
    sizes: dict[Use, int] = {}
    for use in USES:
        size = use.size(parts)
        sizes[use] = max(0, min(size, left)) if use.is_upper_bound else size
        left -= sizes[use]
    return sizes


def budget_facts(parts: Parts) -> dict[str, int]:
    """Return the status fields about the budget, and about the settings that must fit into it."""
    machine = parts.replica.machine
    budget = machine.state.budget
    script = parts.replica.view.settings.script_memory
    # Only the disk knows which indexes have vectors.
    vectors = machine.state.search_cache.bytes_max if machine.statistics.has_search_index else 0
    return {
        "memory_budget_bytes": budget.limit,
        "memory_used_bytes": budget.measure(),
        "memory_for_writes_bytes": budget.limit - budget.shared_bytes,
        "memory_script_bytes": script,
        "memory_needed_bytes": BASE_BYTES + parts.cache_bytes + script,
        "memory_vectors_bytes": vectors,
        "memory_limit_bytes": parts.memory.cgroup_bytes,
    }


def long_read_facts(parts: Parts) -> dict[str, int]:
    """Return the fields of INFO and the status that count long reads."""
    counts = parts.replica.long_reads.queue.counts()
    return {f"long_reads_{name}": getattr(counts, name) for name in (*LONG_READ_STATES, *LONG_READ_OUTCOMES)}
