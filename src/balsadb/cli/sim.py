"""`balsadb sim`: runs simulated clusters and reports their failures."""

from __future__ import annotations

import os
import random
import sys
import time
from collections import Counter
from functools import partial

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

from balsadb.errors import UsageError
from balsadb.sim.faults import (
    draw_for_confirmed_reads,
    draw_for_leases,
    draw_for_losses,
    draw_for_outages,
    draw_for_proxy,
    draw_for_searches,
    draw_for_shards,
    draw_for_spreads,
    draw_for_standbys,
)
from balsadb.sim.members import MemberCounts
from balsadb.sim.runs import Draw, Kind, Outcome, describe, plan_of, run_many, run_seed
from balsadb.sim.search.checker import describe_counts

STATUS = {Kind.PASSED: 0, Kind.SAFETY: 10, Kind.LIVENESS: 11, Kind.CRASH: 12}
"""The exit status for each outcome. With several runs, the most severe outcome decides (`SEVERITY`)."""
SEVERITY = (Kind.SAFETY, Kind.CRASH, Kind.LIVENESS)
_DRAWS: dict[str, Draw] = {
    "--proxy": draw_for_proxy,
    "--leases": draw_for_leases,
    "--splits": draw_for_shards,
    "--spreads": draw_for_spreads,
    "--searches": draw_for_searches,
    "--outages": draw_for_outages,
    "--losses": draw_for_losses,
    "--confirmed-reads": draw_for_confirmed_reads,
    "--standbys": draw_for_standbys,
}

REPORTED_MAX = 5
"""Number of failures that are reported in full; the others are only listed."""


def sim(
    seed: int | None,
    runs: int | None,
    minutes: float | None,
    trace: bool,
    jobs: int | None,
    proxy: bool,
    leases: bool = False,
    splits: bool = False,
    spreads: bool = False,
    searches: bool = False,
    outages: bool = False,
    length: int = 1,
    losses: bool = False,
    confirmed_reads: bool = False,
    standbys: bool = False,
) -> None:
    """Run the simulation with one seed, or with many."""
    if runs is not None and minutes is not None:
        raise UsageError("--runs and --minutes both say how long; give one of them")
    flags = proxy, leases, splits, spreads, searches, outages, losses, confirmed_reads, standbys
    kinds = dict(zip(_DRAWS, flags, strict=True))
    if len(given := [flag for flag, is_given in kinds.items() if is_given]) > 1:
        raise UsageError(f"{given[0]} and {given[1]} both say what to run; give one of them")
    draw = partial(plan_of, draw=_DRAWS[given[0]] if given else None, length=length)
    if runs is None and minutes is None:
        if seed is None:
            raise UsageError("say what to run: --seed N for one seed, --runs M or --minutes T for many")
        _one(seed, trace, draw)
    elif trace:
        raise UsageError("--trace shows one run; give --seed N and neither --runs nor --minutes")
    else:
        first = random.SystemRandom().randrange(2**40) if seed is None else seed
        _many(first, runs, minutes, jobs or os.cpu_count() or 1, draw)


def _one(seed: int, trace: bool, draw: Draw) -> None:
    outcome, world = run_seed(seed, draw(seed))
    if trace:
        for event in world.events:
            print(event)
    if outcome.kind is Kind.PASSED:
        print(
            f"seed {seed} passed: {outcome.simulated_us / 1e6:.1f} simulated s, "
            f"{outcome.operations} operations, {outcome.faults} faults, trace {outcome.trace_hash:08x}"
        )
        print(describe_counts(outcome.searches) if outcome.searches else outcome.members)
    else:
        print(describe(outcome))
    raise SystemExit(STATUS[outcome.kind])


def _many(first: int, runs: int | None, minutes: float | None, jobs: int, draw: Draw) -> None:
    began = time.monotonic()
    print(f"seeds from {first} on, {jobs} at a time")
    failed: list[Outcome] = []
    count = simulated_us = operations = 0
    cpu = 0.0
    members = MemberCounts()
    searches: Counter[str] = Counter()
    columns = (
        TextColumn("{task.description}"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
    )
    with Progress(*columns, console=Console(stderr=True), disable=not sys.stderr.isatty()) as progress:
        task = progress.add_task("simulating", total=runs)
        for outcome in run_many(first, runs, None if minutes is None else minutes * 60, jobs, draw):
            count += 1
            simulated_us += outcome.simulated_us
            operations += outcome.operations
            members += outcome.members
            searches += outcome.searches
            cpu += outcome.cpu_seconds
            progress.advance(task)
            if outcome.kind is not Kind.PASSED:
                failed.append(outcome)
                if len(failed) <= REPORTED_MAX:
                    progress.console.print(describe(outcome) + "\n", markup=False, highlight=False)
    elapsed = (time.monotonic() - began) / 60
    print(f"{count} seeds, {operations} operations, {len(failed)} failed")
    print(describe_counts(searches) if searches else members)
    print(
        f"{count / elapsed:.0f} seeds and {simulated_us / 3.6e9 / elapsed:.2f} simulated hours a minute, "
        f"{cpu / max(1, count):.2f} CPU-seconds a seed"
    )
    if failed:
        print("failed seeds: " + ", ".join(f"{o.seed} ({o.kind.value})" for o in failed))
    kinds = {outcome.kind for outcome in failed}
    raise SystemExit(next((STATUS[kind] for kind in SEVERITY if kind in kinds), 0))
