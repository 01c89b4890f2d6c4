"""A WATCH of a missing key outlives a restart and a split, and still tells whether the key came and went."""

from __future__ import annotations

from contextlib import ExitStack

import pytest
import redis

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from e2e.splits import split
from kit.waiting import wait_until
from local_proxy import local_proxy

pytestmark = [pytest.mark.slow, pytest.mark.extra]


def restart(cluster, clerk):
    def status(name):
        words = clerk.execute("RAFT", "STATUS")
        return words[words.index(name) + 1]

    applied = status(b"applied_index")
    clerk.execute("RAFT", "SNAPSHOT")
    wait_until(lambda: status(b"snapshot_index") >= applied, 60, "it checkpoints")
    cluster.stop(1)
    cluster.start(1)
    cluster.wait_ready()


def split_off(cluster, _):
    split(cluster, "cache", 1)


def runs(pipe) -> bool:
    pipe.multi()
    try:
        return pipe.set("done", "yes").execute() == [True]
    except redis.WatchError:
        return False


@pytest.mark.parametrize("event", [restart, split_off])
def test_only_the_key_that_came_and_went_aborts_its_transaction(event):
    with ExitStack() as stack:
        cluster = stack.enter_context(LocalCluster(1))
        proxy = stack.enter_context(local_proxy(cluster.servers))
        clerk = stack.enter_context(BlockingClerk(cluster.servers, db=1, timeout=60))
        clients = (
            redis.Redis("127.0.0.1", proxy.port, db=1),
            balsadb.redis.Redis(host=cluster.servers[0], db=1),
        )

        def come_and_go(key):
            clerk.put(key, "v")
            clerk.delete(key)

        keys, watching = ("before", "after", "never"), []
        for key in keys:
            come_and_go(key)
        for client in map(stack.enter_context, clients):
            for key in keys:
                watching.append(stack.enter_context(client.pipeline()))
                watching[-1].watch(key)
        come_and_go("before")
        event(cluster, clerk)
        come_and_go("after")
        assert list(map(runs, watching)) == [False, False, True] * len(clients)
