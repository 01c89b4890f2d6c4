"""The check of durability knows a configuration that has committed entries and was overwritten then."""

import random

import pytest
from msgspec import structs

from balsadb.sim.faults import draw
from balsadb.sim.world import World


@pytest.mark.extra
@pytest.mark.slow
def test_entries_that_it_has_committed_count_as_durable():
    """The leader leaves a joint configuration and commits with the new majority; its successor is joint."""
    world = World(2110, structs.replace(draw(random.Random(2110)), long_reads=0.0))
    world.run()
    assert world.log_checker.newest > 64
