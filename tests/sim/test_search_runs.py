"""A few seeds of `balsadb sim --searches` equal the brute-force model, and reach all that it counts."""

from collections import Counter

from balsadb.sim.faults import draw_for_searches
from balsadb.sim.runs import Kind, describe, run_seed
from balsadb.sim.search.checker import find_unreached


def test_searches_equal_the_model_in_every_situation():
    counts = Counter()
    for seed in range(4, 23):
        outcome, _ = run_seed(seed, draw_for_searches(seed))
        assert outcome.kind is Kind.PASSED, describe(outcome)
        counts += outcome.searches
        if not find_unreached(counts):
            break
    assert find_unreached(counts) == []
