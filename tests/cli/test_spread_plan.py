"""Which new shard takes which slots."""

import pytest

from balsadb.cli.shard.plan import plan_spreads, slots_after

WHOLE = {"home": range(16384)}


@pytest.mark.parametrize(("names", "copies"), [("bcd", 1), ("bcdefgh", 4)])
def test_the_parts_are_equal_and_few_nodes_copy_again(names, copies):
    steps = plan_spreads(WHOLE, names, dict.fromkeys(names, "home"))
    size = 16384 // (len(names) + 1)
    assert set(slots_after(WHOLE, steps).values()) == {range(at, at + size) for at in range(0, 16384, size)}
    assert sum(step.parent != "home" for step in steps) == copies


@pytest.mark.parametrize("names", ["cd", "dc"])
def test_nodes_stay_with_the_shard_that_they_copy(names):
    steps = plan_spreads({"home": range(8192), "b": range(8192, 16384)}, names, {"c": "home", "d": "b"})
    assert {step.name: step.parent for step in steps} == {"c": "home", "d": "b"}
