"""Runs one seed or many, and reports the outcomes."""

from __future__ import annotations

import gc
import itertools
import multiprocessing
import random
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from enum import Enum

import msgspec

from balsadb.sim import faults
from balsadb.sim.checkers.reduction import explain
from balsadb.sim.env.hangs import Hang, ending_hangs
from balsadb.sim.failures import LivenessViolation, SafetyViolation
from balsadb.sim.faults import FaultPlan, draw_for_leases
from balsadb.sim.history import Operation
from balsadb.sim.members import MemberCounts
from balsadb.sim.outages.run import OutageRun
from balsadb.sim.search.checker import SearchChecker
from balsadb.sim.search.run import SearchRun
from balsadb.sim.shards.appender import Appender
from balsadb.sim.shards.losses import Losses
from balsadb.sim.shards.world import SplitWorld
from balsadb.sim.standbys import Standbys
from balsadb.sim.trace import explaining
from balsadb.sim.world import World
from balsadb.version import __version__

GARBAGE_OBJECTS = 50_000
"""The garbage collector's generation 0 threshold in worker processes."""
HANG_FRAMES = 12
"""Number of stack frames shown when a run hangs."""
SEEDS_PER_JOB = 8
"""Seeds that a worker process runs before it reports."""
Draw = Callable[[int], FaultPlan]
"""Returns the plan of a seed."""


class Kind(Enum):
    """How a run ended."""

    PASSED = "passed"
    SAFETY = "safety"
    """An invariant was violated."""
    LIVENESS = "liveness"
    """The cluster did not answer within the time limit after all faults had ended, or a turn hung."""
    CRASH = "crash"
    """A node's code failed: a broken invariant, or an unexpected exception."""


class Outcome(msgspec.Struct, frozen=True):
    """The result of one run."""

    seed: int
    kind: Kind
    problem: str
    """The description of the failure; empty if the run passed."""
    plan: FaultPlan
    found_by: str
    """The name of the checker or exception that ended the run; empty if it passed."""
    history: tuple[Operation, ...]
    """The non-linearizable operations on a key, if that was the failure."""
    events: tuple[str, ...]
    """The events that explain a failure; none when the run passed."""
    trace_hash: int
    """A hash of all events, for checking that two runs were identical."""
    simulated_us: int
    cpu_seconds: float
    operations: int
    """The number of operations in the clients' histories."""
    faults: int
    members: MemberCounts
    """Counts of membership changes and leadership transfers."""
    searches: Counter[str]
    """What the searches have reached, if the plan has any."""


def plan_of(seed: int, draw: Draw | None, length: int) -> FaultPlan:
    """Return the plan of a seed. `draw` replaces the usual plans."""
    return msgspec.structs.replace(draw(seed) if draw else faults.draw(random.Random(seed)), length=length)


def _make_world(seed: int, plan: FaultPlan | None) -> World | OutageRun:
    if plan is not None and plan.outages:
        return OutageRun(seed, plan)
    if plan is not None and plan.standbys:
        Standbys(world := World(seed, plan)).begin()
        return world
    return SplitWorld(seed, plan) if plan is not None and plan.shards else World(seed, plan)


def _count_operations(world: World | OutageRun) -> int:
    if isinstance(world, OutageRun):
        return len(world.journal.records)
    clients = [*world.clients, *getattr(world, "movers", ())]
    return sum(one.calls if isinstance(one, Appender) else len(one.history) for one in clients)


def run_seed(seed: int, plan: FaultPlan | None = None) -> tuple[Outcome, World | OutageRun]:
    """Run one seed to its end."""
    began = time.process_time()
    world = _make_world(seed, plan)
    plan = world.plan
    checker = SearchChecker()
    kind, problem = Kind.PASSED, ""
    failure: Exception | None = None
    try:
        with ending_hangs(lambda: world.scheduler.now_us):
            if isinstance(world, World) and plan.searches:
                SearchRun(world, checker).run()
            else:
                (Losses(world) if isinstance(world, SplitWorld) and world.plan.losses else world).run()
    except Hang as hang:
        stack = "".join(traceback.format_tb(hang.__traceback__, limit=-HANG_FRAMES)).rstrip()
        kind, problem = Kind.LIVENESS, f"a turn never ends: {hang}\n{stack}"
        failure = LivenessViolation(problem)
    except SafetyViolation as violation:
        kind, problem, failure = Kind.SAFETY, str(violation), violation
    except LivenessViolation as violation:
        kind, problem, failure = Kind.LIVENESS, str(violation), violation
    except Exception as error:
        kind, problem, failure = Kind.CRASH, "".join(traceback.format_exception(error)).rstrip(), error
    outcome = Outcome(
        seed=seed,
        kind=kind,
        problem=problem,
        plan=plan,
        found_by=getattr(failure, "checker", type(failure).__name__) if failure else "",
        history=getattr(failure, "history", ()),
        events=tuple(explaining(world.events, failure)) if failure else (),
        trace_hash=world.trace_hash,
        simulated_us=world.scheduler.now_us,
        cpu_seconds=time.process_time() - began,
        operations=_count_operations(world) + checker.counts["searches checked"],
        faults=world.faults if isinstance(world, OutageRun) else world.nemesis.count,
        members=world.members.counts,
        searches=checker.counts,
    )
    return outcome, world


def _run_seeds(seeds: list[int], draw: Draw | None) -> list[Outcome]:
    # Runs create much garbage but few cycles. With the default threshold, the collector took a tenth of the
    # time.
    gc.set_threshold(GARBAGE_OBJECTS)
    return [run_seed(seed, draw(seed) if draw else None)[0] for seed in seeds]


def run_many(
    first: int, runs: int | None, seconds: float | None, jobs: int, draw: Draw | None = None
) -> Iterator[Outcome]:
    """Run `runs` seeds from `first` on, or as many as begin within `seconds`, on `jobs` processes.

    `draw` replaces the usual plans.
    """
    seeds = itertools.count(first) if runs is None else iter(range(first, first + runs))
    deadline = None if seconds is None else time.monotonic() + seconds
    # Spawn fresh interpreters, so that no module state or random seed of this process can affect a run.
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn")) as pool:
        in_flight: set[Future[list[Outcome]]] = set()
        while True:
            while len(in_flight) < 2 * jobs and (deadline is None or time.monotonic() < deadline):
                batch = list(itertools.islice(seeds, SEEDS_PER_JOB))
                if not batch:
                    break
                in_flight.add(pool.submit(_run_seeds, batch, draw))
            if not in_flight:
                return
            done, in_flight = wait(in_flight, return_when=FIRST_COMPLETED)
            for future in done:
                yield from future.result()


def describe(outcome: Outcome) -> str:
    """Return a report with everything needed to understand and reproduce a failure."""
    plan = msgspec.structs.asdict(outcome.plan)
    again = f"balsadb sim --seed {outcome.seed}" + " --proxy" * (
        outcome.plan.proxy_only and not outcome.plan.lone_reads
    )
    if outcome.plan.lone_reads:
        again += " --confirmed-reads"
    elif outcome.plan.standbys:
        again += " --standbys"
    elif outcome.plan.losses:
        again = f"balsadb sim --seed {outcome.seed} --losses"
    elif outcome.plan.searches:
        again = f"balsadb sim --seed {outcome.seed} --searches"
    elif outcome.plan.shards:
        kind = "spreads" if outcome.plan.spreads else "splits"
        again = f"balsadb sim --seed {outcome.seed} --{kind}"
    elif outcome.plan.outages:
        again += " --outages"
    elif outcome.plan == plan_of(outcome.seed, draw_for_leases, outcome.plan.length):
        again += " --leases"
    if outcome.plan.length > 1:
        again += f" --length {outcome.plan.length}"
    after = f"after {outcome.simulated_us / 1e6:.3f} simulated s"
    lines = [
        f"seed {outcome.seed} failed ({outcome.kind.value}) {after}",
        f"balsadb {__version__}",
        "faults: " + ", ".join(f"{name}={value}" for name, value in plan.items()),
        "",
        outcome.problem,
        *(f"  {line}" for line in (explain(outcome.history) if outcome.history else ())),
        "",
        f"the last {len(outcome.events)} events that have to do with it (simulated microseconds, what):",
        *(f"  {line}" for line in outcome.events),
        "",
        f"again: {again}    with every event: {again} --trace",
    ]
    return "\n".join(lines)
