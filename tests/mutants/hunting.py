"""Looks for one bug on purpose, in a process of its own that has no other use."""

from __future__ import annotations

import contextlib
import io
import os
import random
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pytest
from msgspec import structs

from balsadb.sim.checkers.linearizability import CheckResult
from balsadb.sim.faults import draw
from balsadb.sim.runs import Kind, Outcome, run_seed
from fuzz.commands import seeds as commands
from fuzz.searches import campaign as searches
from fuzz.sizes import campaign as sizes
from mutants.catalogue import MUTANTS, Mutant
from mutants.planting import planted

TESTS = Path(__file__).parent.parent
PLAIN_RUNS = int(os.environ.get("BALSADB_PLAIN_RUNS", "0"))
"""Not 0: a bug is sought in so many runs of `balsadb sim --seed 0`, without its mixture of faults."""
RARE_CLIENTS = {"feeds": False, "bulk": False, "any_command": False, "proxy": False, "long_reads": 0.0}
"""They are there only for the bugs that need them."""


class Catch(NamedTuple):
    """How a bug was found."""

    runs: int
    """Simulated runs up to the first one that failed; 0 for a scenario."""
    kind: Kind
    found_by: str
    """The checker, the exception, or the scenario."""
    problem: str


def hunt(name: str) -> Catch:
    """Plant a mutant and look for it."""
    mutant = next(mutant for mutant in MUTANTS if mutant.name == name)
    if mutant.fuzzed:
        return _fuzz(mutant)
    return _play(mutant) if mutant.scenario else _search(mutant)


def _fuzz(mutant: Mutant) -> Catch:
    fuzzer = {"commands": commands, "searches": searches, "sizes": sizes}[mutant.fuzzed]
    with planted(mutant.edits):
        for seed in range(mutant.seeds):
            if (result := fuzzer.run_seed(seed)).error is not None:
                break
        else:
            return Catch(mutant.seeds, Kind.PASSED, "", f"{mutant.seeds} seeds passed")
    if result.replay(result.steps).error is not None:
        raise AssertionError(f"seed {seed} of the fuzzer fails without a bug")
    return Catch(seed + 1, Kind.SAFETY, f"fuzzer, {result.problem}", repr(result.error))


def _search(mutant: Mutant) -> Catch:
    seeds = range(PLAIN_RUNS) or range(mutant.first, mutant.first + mutant.seeds)
    with planted(mutant.edits):
        outcomes = (run_seed(seed)[0] for seed in seeds) if PLAIN_RUNS else failures(seeds, mutant.focus)
        # A search that gives up has found nothing, and another seed may show the same more plainly.
        failed = next((one for one in outcomes if one.kind is not Kind.PASSED and not gave_up(one)), None)
    if failed is None:
        return Catch(len(seeds), Kind.PASSED, "", f"{len(seeds)} seeds passed")
    return Catch(failed.seed - seeds.start + 1, failed.kind, failed.found_by, failed.problem)


def gave_up(outcome: Outcome) -> bool:
    """Tell whether the checker of linearizability could not judge."""
    return outcome.problem.startswith(f"linearizability: {CheckResult.GAVE_UP.value}")


def failures(seeds: Iterable[int], focus: Mapping[str, float | bool]) -> Iterator[Outcome]:
    """Run seeds with some fields of the fault plan fixed, and yield what fails."""
    for seed in seeds:
        plan = structs.replace(draw(random.Random(seed), lease_clients=0.0), **{**RARE_CLIENTS, **focus})
        outcome, _ = run_seed(seed, plan)
        if outcome.kind is not Kind.PASSED:
            yield outcome


def first_failure(seeds: Iterable[int], focus: Mapping[str, float | bool]) -> Outcome | None:
    """Return what fails first; a checker that gives up counts."""
    return next(failures(seeds, focus), None)


def _play(mutant: Mutant) -> Catch:
    scenario = mutant.scenario
    _check_scenario(scenario)
    with planted(mutant.edits):
        status, told = _run_test(scenario)
    found = status == pytest.ExitCode.TESTS_FAILED
    return Catch(0, Kind.SAFETY if found else Kind.PASSED, scenario if found else "", told)


@cache
def _check_scenario(scenario: str) -> None:
    """Check that a scenario passes without a bug: once in a process, for all bugs that it judges."""
    status, told = _run_test(scenario)
    if status != pytest.ExitCode.OK:
        raise AssertionError(f"{scenario} fails without a bug:\n{told}")


def _run_test(scenario: str) -> tuple[int, str]:
    told = io.StringIO()
    here = Path.cwd()
    os.chdir(TESTS.parent)  # where the configuration of pytest is
    try:
        # Runs beside each other would tidy up the one directory that pytest keeps for all of them.
        with (
            TemporaryDirectory(prefix="balsadb-mutant-") as place,
            contextlib.redirect_stdout(told),
            contextlib.redirect_stderr(told),
        ):
            options = ["-q", "-p", "no:cacheprovider", f"--basetemp={place}/tests"]
            options += [f"--failed-logs={place}/logs"]
            # The package has a pytest plugin, and was imported before pytest could rewrite its assertions.
            options += ["-W", "ignore::pytest.PytestAssertRewriteWarning"]
            status = pytest.main([*options, str(TESTS / scenario)])
    finally:
        os.chdir(here)
    return int(status), told.getvalue()
