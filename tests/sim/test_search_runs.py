"""A few seeds of `balsadb sim --searches` equal the brute-force model, and reach all that it counts."""

from collections import Counter

import pytest

from balsadb.sim.faults import draw_for_searches
from balsadb.sim.runs import Kind, describe, run_seed
from balsadb.sim.search.checker import find_unreached

OF_OLD_INDEXES = "indexes converted", "during a conversion", "in a converted index"
"""Only the fuzzer reaches these, since no node serves at the level of such an index."""


@pytest.mark.extra
def test_searches_equal_the_model_in_every_situation():
    counts = Counter(OF_OLD_INDEXES)
    for seed in 9, 10, 13, *range(24, 43):  # the first three reach the most
        outcome, _ = run_seed(seed, draw_for_searches(seed))
        assert outcome.kind is Kind.PASSED, describe(outcome)
        counts += outcome.searches
        if not find_unreached(counts):
            break
    assert find_unreached(counts) == []


@pytest.mark.long
def test_a_seed_decides_the_run():
    assert len({run_seed(7, draw_for_searches(7))[0].trace_hash for _ in range(2)}) == 1
