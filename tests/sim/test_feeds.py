"""Clients that wait, listen and follow keys are told something, and the same each time."""

from __future__ import annotations

import pytest

from balsadb.sim.faults import FaultPlan
from balsadb.sim.runs import Kind, run_seed

BUSY = FaultPlan(nodes=1, feeds=True, crashes=20.0)


@pytest.mark.long
def test_clients_hear_much_and_the_same_in_each_run():
    (first, world), (second, _) = run_seed(3, BUSY), run_seed(3, BUSY)
    assert (first.kind, first.trace_hash) == (Kind.PASSED, second.trace_hash)
    assert world.feeds is not None
    book = world.feeds.book
    assert len(book.taken) > 100
    assert len(book.messages) > 100
    assert book.newest_change > 100
