"""The client that sends any command gets answers, and a turn that never ends fails its run."""

from __future__ import annotations

import functools
import gc

import pytest

from balsadb.sim import runs
from balsadb.sim.env import hangs
from balsadb.sim.faults import FaultPlan
from balsadb.sim.runs import Kind, run_seed
from balsadb.sim.world import World


@pytest.mark.slow
def test_the_client_gets_many_answers_and_leaves_keys_in_its_own_databases():
    outcome, world = run_seed(1, FaultPlan(nodes=1, any_command=True))
    assert outcome.kind is Kind.PASSED, outcome.problem
    assert world.clients[-1].answers > 20
    assert world.reference.statistics.keys_by_database[5]
    assert not any(world.reference.statistics.keys_by_database[1:5])


def test_a_turn_that_never_ends_fails_the_run_and_shows_where(monkeypatch):
    def spinning(world, server):
        while True:
            pass

    monkeypatch.setattr(World, "turned", spinning)
    monkeypatch.setattr(runs, "ending_hangs", functools.partial(hangs.ending_hangs, seconds=0.05))
    gc.disable()  # a full collection of what earlier tests have left would look like the hang
    try:
        outcome, _ = run_seed(1, FaultPlan(nodes=1))
    finally:
        gc.enable()
    assert outcome.kind is Kind.LIVENESS
    assert "a turn never ends" in outcome.problem
    assert "spinning" in outcome.problem
