"""The jobs that run in the background, in steps that the leader proposes (`replica.writes.pacer`).

A job keeps its position in the replicated state, so any leader can continue it. To add one, such as the
conversion of a format, write a function that works until its `Step` is over, and list it in `JOBS`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from balsadb.kv.apply.eviction import measure
from balsadb.kv.apply.expiring_keys import expire_backlog
from balsadb.kv.apply.pruning import begin_pass, is_bloated, may_prune, prune
from balsadb.kv.apply.sweeping import sweep
from balsadb.kv.search.indexes.upkeep import backfill_next, maintain_next
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shared import SharedState
from balsadb.kv.state.steps import Step
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.databases import Databases
from balsadb.protocol.errors import SYNTAX_ERROR, unknown_command
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, Reply

STEP: Final = b"RAFT.STEP"
STEP_SIZE_MAX: Final = 1_024


@dataclass(frozen=True)
class Progress:
    """The parts of the state that tell whether a job has work."""

    databases: Databases
    state: SharedState
    store: CachedStore
    has_expired: bool
    is_quiet: bool
    """True if the expiry index may have stale entries, and the log has been quiet for `pruning.quiet_ms`."""


@dataclass(frozen=True)
class Job:
    """One kind of background work."""

    name: bytes
    is_due: Callable[[Progress], bool]
    advance: Callable[[Keyspace, Step], None]

    def run_legacy(self, space: Keyspace) -> Reply:
        """Replay a step from below feature level 6, where each job had a command of its own."""
        self.advance(space, Step(space.features))
        return OK


EXPIRING: Final = Job(
    b"EXPIRE", lambda now: now.has_expired and not now.state.shards.holds_others, expire_backlog
)
MEASURING: Final = Job(b"MEASURE", lambda now: now.databases.unmeasured is not None, measure)
INDEXING: Final = Job(b"INDEX", lambda now: now.databases.has_unfinished_index, backfill_next)
COMPACTING: Final = Job(b"COMPACT", lambda now: now.databases.has_unsettled_index, maintain_next)
SWEEPING: Final = Job(b"SWEEP", lambda now: bool(now.state.shards.map.sweeps), sweep)
REWINDING: Final = Job(
    b"REWIND",
    lambda now: now.is_quiet or (is_bloated(now.databases, now.store) and may_prune(now.state, now.store)),
    begin_pass,
)
PRUNING: Final = Job(
    b"PRUNE", lambda now: now.databases.unpruned is not None and may_prune(now.state, now.store), prune
)
JOBS: Final = (EXPIRING, MEASURING, INDEXING, COMPACTING, SWEEPING, REWINDING, PRUNING)


def run_step(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `RAFT.STEP job size`, and reply with the work that it took."""
    if not space.features.work_steps:
        return unknown_command(argv)
    size = integer(argv[2]) or 0
    for job in JOBS:
        if job.name == argv[1] and 0 < size <= STEP_SIZE_MAX:
            step = Step(space.features, size)
            job.advance(space, step)
            return step.work
    return SYNTAX_ERROR
