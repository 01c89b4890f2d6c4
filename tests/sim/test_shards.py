"""Simulated splits and spreads (rules D1 to D11). `balsadb sim --splits` and `--spreads` run many more."""

import pytest

from balsadb.sim.faults import draw_for_losses, draw_for_searches, draw_for_shards, draw_for_spreads
from balsadb.sim.runs import Kind, describe, run_seed
from tiers import few


@pytest.mark.oracle
@pytest.mark.parametrize("seed", few([2, 15, *range(20, 38)], 2))
def test_a_database_moves_and_its_clients_follow(seed):
    outcome, world = run_seed(seed, draw_for_shards(seed))
    assert outcome.kind is Kind.PASSED, describe(outcome)
    assert world.children or world.reference.drifted


@pytest.mark.long
def test_a_newcomer_that_incessant_fences_have_starved_catches_up_once_they_wait_for_it():
    outcome, world = run_seed(3523, draw_for_spreads(3523))
    assert outcome.kind is Kind.PASSED, describe(outcome)
    assert world.children


@pytest.mark.long
def test_a_seed_decides_the_run():
    first, second = (run_seed(2, draw_for_shards(2))[1] for _ in range(2))
    assert [group.trace_hash for group in first.groups()] == [group.trace_hash for group in second.groups()]


@pytest.mark.slow
def test_searches_equal_the_documents_across_a_split():
    outcome, world = run_seed(203, draw_for_searches(203))
    assert outcome.kind is Kind.PASSED, describe(outcome)
    assert world.children
    assert outcome.searches["searches checked"] > 0


@pytest.mark.oracle
@pytest.mark.extra
@pytest.mark.parametrize("seed", few([26, 39, *range(100, 118)], 2))
def test_a_database_is_spread_and_its_clients_follow(seed):
    outcome, world = run_seed(seed, draw_for_spreads(seed))
    assert outcome.kind is Kind.PASSED, describe(outcome)
    assert len(world.children) == world.plan.spreads


@pytest.mark.oracle
@pytest.mark.parametrize("seed", range(4))
def test_a_lost_shard_starts_again_and_its_old_nodes_return(seed):
    outcome, world = run_seed(seed, draw_for_losses(seed))
    assert outcome.kind is Kind.PASSED, describe(outcome)
    assert len(world.abandoned) == world.plan.losses
