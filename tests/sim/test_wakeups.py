"""Seeds in which a stage had work for which no turn was scheduled (rule B5)."""

import pytest

from balsadb.sim.runs import run_seed


@pytest.mark.slow
@pytest.mark.parametrize("seed", [952756, 952679], ids=["internal write", "large request"])
def test_work_that_a_long_read_causes_gets_a_turn(seed):
    assert not run_seed(seed)[0].problem


@pytest.mark.slow
def test_reads_that_have_timed_out_are_no_work_for_any_stage():
    assert not run_seed(954860)[0].problem
