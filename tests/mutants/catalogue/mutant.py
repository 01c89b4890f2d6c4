"""The definition of a mutant, and the fault mixes that trigger rare bugs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from msgspec import structs

from balsadb.sim.faults import DRIFT_MAX, FaultPlan
from mutants.planting import Edit


class Mutant(NamedTuple):
    """A deliberately planted bug."""

    name: str
    rule: str
    """The rule, or section of the Raft paper, that it breaks."""
    edits: tuple[Edit, ...]
    seeds: int
    """How many seeds are tried, of which one must fail; 0 for a scripted mutant."""
    focus: Mapping[str, float | bool]
    """Fields of the fault plan that are fixed, for bugs that need a rare fault mix."""
    scenario: str
    """For a scripted mutant, the test that must fail, relative to `tests/`."""
    first: int = 0
    """The first seed to try. For a long search, the seed that last found the bug."""
    fuzzed: str = ""
    """The target of the fuzzer whose seeds are tried instead of the simulator's, if any."""


def mutant(
    name: str,
    rule: str,
    seeds: int,
    *edits: tuple[str, str, str],
    focus: Mapping[str, float | bool] | None = None,
    first: int = 0,
) -> Mutant:
    """Describe a bug that the simulator finds within `seeds` seeds.

    An edit is a function, a piece of its source, and the replacement.
    """
    return Mutant(name, rule, tuple(Edit(*edit) for edit in edits), seeds, focus or {}, "", first)


def fuzzed(
    name: str, rule: str, seeds: int, *edits: tuple[str, str, str], target: str = "commands"
) -> Mutant:
    """Describe a bug that the fuzzer of the state machine finds within `seeds` seeds."""
    return mutant(name, rule, seeds, *edits)._replace(fuzzed=target)


def scripted(name: str, rule: str, scenario: str, *edits: tuple[str, str, str]) -> Mutant:
    """Describe a bug that makes the test `scenario` fail. A rule has at most one such mutant."""
    return Mutant(name, rule, tuple(Edit(*edit) for edit in edits), 0, {}, scenario)


COUPS = {"nodes": 5, "election_ticks": 10, "coups": 300.0, "crashes": 60.0, "small_caches": True}
"""Frequent leader changes that leave entries uncommitted."""
STRAGGLING_COUPS = {
    "nodes": 3,
    "election_ticks": 10,
    "coups": 300.0,
    "straggling": 0.2,
    "small_caches": False,
}
"""Messages that are delayed into a later term."""
SPLIT_VOTES = {"nodes": 3, "election_ticks": 10, "coups": 200.0, "crashes_in_writes": 0.005, "slow_sync": 0.1}
"""Competing candidates in one term, with slow disks."""
QUICK_RESTARTS = {
    "nodes": 3,
    "duplication": 0.5,
    "straggling": 0.2,
    "crashes": 60.0,
    "relapses": 0.5,
    "coups": 0.0,
}
"""Processes that restart while their messages are in flight."""
LONG_REIGNS = {"nodes": 3, "election_ticks": 50, "coups": 60.0, "partitions": 0.0}
"""Deposed leaders that are slow to notice it."""
SLOW_LINKS = {"nodes": 5, "delay_us_max": 30_000, "coups": 200.0, "small_caches": False}
"""Read rounds that are in flight while a new leader is elected."""
LATE_REPLIES = structs.asdict(FaultPlan(nodes=5, delay_us_max=30_000, straggling=0.1, collecting=False))
"""Replies that writes overtake, under a stable leader."""
RELAPSES = {"crashes": 60.0, "relapses": 0.5, "crashes_in_writes": 0.005}
"""Power losses right after a restart, which may have read unsynced data."""
FLIPS = {"nodes": 3, "bit_flips": 60.0, "padding_bytes": 5_000}
WRONG_CLOCKS = {"nodes": 3, "clock_jumps": 60.0, "coups": 120.0, "crashes": 0.0, "all_down": 0.0}
"""Clocks that jump by up to an hour, with frequent leader changes."""
CHANGES = {"changes": 120.0}
"""Frequent membership changes."""
TYPES = {"types": True, "small_checkpoints": True, "crashes": 60.0, "nodes": 3}
"""Collections that are often checkpointed and reloaded."""
FEEDS = {"feeds": True, "nodes": 3, "crashes": 20.0, "coups": 120.0, "small_checkpoints": True}
"""Blocking, pub/sub and change feed clients, with crashes and leader changes."""
BULK = {"bulk": True, "types": False, "nodes": 3, "small_checkpoints": True}
"""Thousands of keys that are created, expired and deleted."""
ANY_COMMAND = {"any_command": True, "types": False, "nodes": 1}
"""Any command of the command table, on a single node."""
MANY_COMMANDS = structs.asdict(FaultPlan(any_command=True, nodes=1, proxy_only=True, length=10))
"""The same without faults, so that hundreds of them get a reply."""
AT_REST = structs.asdict(FaultPlan(proxy_only=True, pauses=30.0, transfers=30.0, resets=30.0))
"""A cluster without clients, whose nodes sleep between faults."""
LONG_READS = {"long_reads": 0.5}
"""Half of all reads run on read views."""
SUSPENDED_READS = structs.asdict(FaultPlan(long_reads=0.5, slow_commands=0.02, scaled_limits=True))
"""Read views that stay open while a healthy cluster writes."""
CHECKPOINTED_READS = SUSPENDED_READS | {"small_checkpoints": True, "nodes": 1, "proxy_only": True}
"""The same on a single node, which makes checkpoints meanwhile."""
PROXY = {
    "proxy": True,
    "proxy_only": True,
    "nodes": 3,
    "proxy_cuts": 0.1,
}
"""A proxy whose connections to nodes are often cut."""
HEALTHY_PROXY = structs.asdict(FaultPlan(proxy=True, proxy_only=True, proxy_cuts=0.05, flawless=True))
"""The same on a healthy cluster, where no command may fail."""
LEASES = structs.asdict(FaultPlan(leases=True, clock_drift=DRIFT_MAX, ambushes=120.0, election_ticks=20))
"""Leaders with leases that are often replaced, on drifting clocks. Other faults would leave few leases."""
CONFIRMED_READS = structs.asdict(
    FaultPlan(clerks=True, lone_reads=True, stops_clocks=True, coups=90.0, pauses=30.0)
)
"""Deposed leaders that are slow to notice it, and Clerks that confirm their reads."""
SPLITS = structs.asdict(FaultPlan(shards=True, election_ticks=20, delay_us_max=5_000, proxy_cuts=0.1))
"""A split with few faults besides those that aim at its steps, so that clients get much done."""
SPREADS = SPLITS | {"spreads": 1, "divides": True}
LOSSES = SPLITS | {"losses": 1}
ROUGH_SPLITS = SPLITS | {
    "small_checkpoints": True,
    "crashes": 60.0,
    "coups": 60.0,
    "clogs": 30.0,
    "clock_jumps": 60.0,
}
"""Newcomers that fall behind and take snapshots, and leaders that change during a fence."""
OUTAGES = structs.asdict(FaultPlan(outages=2))
"""Long outages, foreign clusters and restores."""
SEARCHES = structs.asdict(FaultPlan(searches=True, proxy_only=True, nodes=1))
"""Searches on a single node."""
FOCUSES = {
    "coups": COUPS,
    "stragglers": STRAGGLING_COUPS,
    "votes": SPLIT_VOTES,
    "restarts": QUICK_RESTARTS,
    "reigns": LONG_REIGNS,
    "slow links": SLOW_LINKS,
    "late replies": LATE_REPLIES,
    "relapses": RELAPSES,
    "flips": FLIPS,
    "confirmed reads": CONFIRMED_READS,
    "clocks": WRONG_CLOCKS,
    "changes": CHANGES,
    "types": TYPES,
    "feeds": FEEDS,
    "bulk": BULK,
    "any command": ANY_COMMAND,
    "many commands": MANY_COMMANDS,
    "long reads": LONG_READS,
    "checkpointed reads": CHECKPOINTED_READS,
    "suspended reads": SUSPENDED_READS,
    "at rest": AT_REST,
    "leases": LEASES,
    "proxy": PROXY,
    "healthy proxy": HEALTHY_PROXY,
    "splits": SPLITS,
    "spreads": SPREADS,
    "rough splits": ROUGH_SPLITS,
    "outages": OUTAGES,
    "searches": SEARCHES,
}
"""The fault mixes by name. The unmodified code must pass under each."""
