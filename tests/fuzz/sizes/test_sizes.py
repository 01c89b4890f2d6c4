"""A few seeds find nothing, though their keys cross every threshold in both directions."""

from collections import Counter

import pytest

from fuzz.commands.seeds import describe
from fuzz.sizes.campaign import SHORT_SEEDS, run_seed
from fuzz.sizes.machines import EVENTS, THRESHOLDS
from installed import find

CROSSINGS_MIN = 3


@pytest.mark.oracle
def test_keys_that_grow_and_shrink_stay_sound():
    result = run_seed(100)
    assert result.error is None, describe(100, result, "sizes")


@pytest.mark.extra
def test_keys_cross_every_threshold_and_stay_sound():
    expected = [*EVENTS, *(f"{name}, {way}" for name in THRESHOLDS for way in ("up", "down"))]
    counts = Counter()
    for seed in range(2 * SHORT_SEEDS):
        result = run_seed(seed)
        assert result.error is None, describe(seed, result, "sizes")
        counts += result.counts
        rare = {name: counts[name] for name in expected if counts[name] < CROSSINGS_MIN}
        if not rare and seed + 1 >= SHORT_SEEDS:
            break
    assert rare == {}
    assert counts["replies compared with Redis"] > 1_000 or not find("redis-server")
