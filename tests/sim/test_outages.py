"""Runs with long outages pass and repeat themselves, and their checks tell right from wrong."""

from __future__ import annotations

import random

import pytest
from msgspec import structs
from typer.testing import CliRunner

from balsadb.cli.main import app
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan, draw_for_outages
from balsadb.sim.outages.journal import Journal, Told
from balsadb.sim.outages.site import Site
from balsadb.sim.runs import Kind, describe, run_seed
from tiers import few


@pytest.mark.oracle
@pytest.mark.parametrize("seed", [*few(range(40), 4), 1891])  # in 1891 a node exits after its outage
def test_programs_are_told_the_truth_and_stay_with_their_cluster(seed):
    outcome, _ = run_seed(seed, draw_for_outages(seed))
    assert outcome.kind is Kind.PASSED, describe(outcome)


@pytest.mark.slow
def test_the_command_in_a_report_repeats_a_longer_run():
    plan = structs.replace(draw_for_outages(1), length=2)
    outcome, _ = run_seed(1, plan)
    assert outcome.faults == 2 * plan.outages
    again = describe(outcome).partition("again: balsadb")[2].partition("with every event")[0]
    assert f"trace {outcome.trace_hash:08x}" in CliRunner().invoke(app, again.split()).output


@pytest.fixture
def site():
    return Site(FaultPlan(), random.Random(0))


@pytest.mark.parametrize(
    ("told", "runs", "foreign_runs", "problem"),
    [
        (Told.DONE, 0, 0, "returned, and has not run"),
        (Told.NOT_DONE, 1, 0, "failed definitely, and has run"),
        (Told.UNKNOWN, 2, 0, "has run 2 times"),
        (Told.UNKNOWN, 0, 1, "has run in the foreign cluster"),
    ],
)
def test_a_lost_doubled_or_misplaced_write_is_found(site, told, runs, foreign_runs, problem):
    journal = Journal(site)
    record = journal.begin("a program", True, 1.0)
    journal.end(record, told, "")
    site.own.values = lambda: [record.value] * runs
    site.build("foreign").values = lambda: [record.value] * foreign_runs
    with pytest.raises(SafetyViolation, match=problem):
        journal.check()


def test_a_call_that_is_sent_late_or_ends_late_is_found(site):
    journal = Journal(site)
    record = journal.begin("a program", True, 3.0)
    record.send_by = 1.0
    site.wait(2.0)
    with pytest.raises(SafetyViolation, match="first sent long after"):
        journal.sending(record.value)
    with pytest.raises(SafetyViolation, match="takes longer"):
        site.wait(2.0)
