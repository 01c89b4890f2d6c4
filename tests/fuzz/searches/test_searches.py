"""A few seeds of the fuzzer equal the brute-force model, and reach all that it counts."""

from collections import Counter

import pytest

from balsadb.sim.search.checker import find_unreached
from fuzz.commands.seeds import describe
from fuzz.searches.campaign import run_seed


@pytest.mark.oracle
def test_searches_equal_the_model():
    result = run_seed(40)
    assert result.error is None, describe(40, result, "searches")


@pytest.mark.extra
def test_searches_equal_the_model_in_every_situation():
    counts = Counter()
    for seed in range(40):
        result = run_seed(seed)
        assert result.error is None, describe(seed, result, "searches")
        counts += result.counts
        if not find_unreached(counts):
            break
    assert find_unreached(counts) == []
    assert counts["aborted searches"]
    assert counts["searches without numpy"]
