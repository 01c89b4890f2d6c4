"""What one node tells another for its dashboard: the reply to `INFO dashboard [history]`.

It is a section of INFO, not a command of its own, because ACL rules can't name it. A report holds only what
/status shows without a password.
"""

from __future__ import annotations

import msgspec

from balsadb.server.status.history import Samples
from balsadb.server.status.introspection import Introspection


class Figures(msgspec.Struct, frozen=True):
    """The fields of a member's status that other nodes' dashboards show. RAFT STATUS has the same names."""

    id: int
    cluster_id: str
    role: str
    term: int
    boot: int
    time_ms: int
    last_index: int
    durable_index: int
    commit_index: int
    applied_index: int
    commands: int
    connections: int = 0
    memory_bytes: int = 0
    memory_budget_bytes: int = 0
    memory_used_bytes: int = 0
    long_reads_running: int = 0
    long_reads_waiting: int = 0
    commit_p50_us: int = 0
    commit_p99_us: int = 0
    sync_p99_us: int = 0
    unready: str = ""
    disk_state: str = "ok"
    version: str = ""
    http_address: str = ""
    certificate: str = ""
    certificate_expiry_ms: int = 0
    shard: str = ""
    keys: int | None = None
    state_bytes: int | None = None
    writes_refused: int = 0


class Report(msgspec.Struct, frozen=True):
    """A member's figures and samples."""

    figures: Figures
    samples: Samples
    silent_ms: dict[int, int | None] = {}
    """The time since it last saw each other member. Only a leader notices a member that hangs."""


def make_report(introspection: Introspection, whole: bool) -> bytes:
    """Return this node's report as JSON, with its `whole` history or only the newest samples."""
    introspection.reports += 1
    figures = msgspec.convert(introspection.status(), Figures)
    samples = introspection.history.export(whole)
    return msgspec.json.encode(Report(figures, samples, introspection.silent_ms()))
