"""Clients that wait, listen and follow keys are told something, and the same each time."""

from __future__ import annotations

import pytest

from balsadb.sim.faults import FaultPlan
from balsadb.sim.runs import Kind, run_seed
from balsadb.sim.workloads.feeds.feeds import Feeds
from sim.lab.cluster import LabCluster
from sim.lab.members import Asked, leave, put_up, settled, until_voters, words_for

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


@pytest.mark.parametrize(("nodes", "aliases"), [(1, {1: 9}), (2, {})])
def test_a_subscriber_is_led_to_a_member_only_if_it_knows_none(nodes, aliases):
    with LabCluster(nodes) as cluster:
        mover = Feeds(cluster, 1, 1).movers[0]
        leader = settled(cluster)
        put_up(cluster, 9, leader)
        Asked(cluster, leader, "REPLACE", 1, *words_for(9))
        until_voters(cluster, 9, set(cluster.servers) - {1})
        leave(cluster, 1)
        mover.stopped = mover._site.healthy = True
        mover._connection.enqueue([[b"SUBSCRIBE", b"news"]])
        mover._advance([])
        mover._sockets.wake()
        assert cluster.wait(lambda: bool(mover._subscriptions), 3_000)
        assert mover._site.aliases == aliases
        mover._sockets.stop()
