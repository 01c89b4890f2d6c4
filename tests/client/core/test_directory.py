"""What a process learns about shards, and where its cores go (rule D4)."""

import random

import pytest

from balsadb.client.core.call import ClerkOptions, Connect
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.cluster.hello import Origin, ShardRow, read_hello
from balsadb.client.core.router import Router
from balsadb.client.protocol import operations
from balsadb.client.protocol.history import Pin

HOME = [b"home@0", list(range(16)), b"a:1", 0, 0]
CACHE = [b"cache@10", [1, 2], b"b:1,[fd00::2]:1", 0, 0]
YOUNG = [b"young@20", [2], b"c:1", 0, 0]


def hello(cluster, *rows, family=b"one", own=b"home@0"):
    return cluster.learn(
        read_hello([b"tag", None, 0, [family, own, list(rows)], [b"", [], 0]]), cluster.root, True
    )


def test_the_youngest_shard_has_a_database_in_whatever_order_the_news_comes():
    cluster = ClusterMap()
    hello(cluster, HOME, YOUNG)
    hello(cluster, HOME, CACHE)
    owners = [cluster.owner(database) for database in range(3)]
    assert owners[0] is cluster.root
    assert [owner.members for owner in owners[1:]] == [[("b", 1), ("fd00::2", 1)], [("c", 1)]]


def test_a_cluster_that_was_restored_has_no_shards():
    cluster = ClusterMap()
    hello(cluster, HOME, CACHE)
    hello(cluster, family=b"two")
    assert cluster.owner(1) is cluster.root


@pytest.mark.parametrize(
    "row", [*[[key, [1], b"b:1", 0, 0] for key in (b"x", b"x@-1", b"x@" + b"9" * 5000)], 7, [1, 2, 3, 4, 5]]
)
def test_a_malformed_row_is_ignored(row):
    cluster = ClusterMap()
    hello(cluster, row)
    assert cluster.owner(1) is cluster.root


def test_a_core_asks_the_given_servers_when_all_that_it_knows_of_its_shard_are_gone():
    cluster = ClusterMap()
    cluster.learn_shard(ShardRow(b"cache@10", [1], [("b", 1)]))
    core = Router([("a", 1)], ClerkOptions(), random.Random(1), database=1, cluster=cluster)
    call, tried = core.submit(operations.get(b"k").command, 1000.0), []
    for now in range(8):
        (connect,) = [action for action in core.actions(now) if isinstance(action, Connect)]
        tried.append(connect.address[0])
        core.connect_failed(connect.number, "refused", now, lasting=True)
    assert tried[:7] == ["b"] * 6 + ["a"]
    assert not call.done, "the nodes of a new shard refuse connections while they restart"


def hosts_tried(core):
    core.submit(operations.get(b"k").command, 1000.0)
    tried = set()
    for now in range(20):
        for connect in core.actions(now):
            tried.add(connect.address[0])
            core.connect_failed(connect.number, "refused", now)
    return tried


def test_each_given_server_is_asked_for_a_shard_that_is_gone():
    cluster = ClusterMap()
    hello(cluster, YOUNG)
    core = Router([("x", 1), ("y", 1)], ClerkOptions(), random.Random(1), database=2, cluster=cluster)
    assert hosts_tried(core) == {"c", "x", "y"}


def test_home_is_asked_if_only_a_shard_was_given():
    cluster = ClusterMap()
    hello(cluster, HOME, CACHE, YOUNG, own=YOUNG[0])
    core = Router([("c", 1)], ClerkOptions(), random.Random(1), database=2, cluster=cluster)
    assert hosts_tried(core) == {"a", "c"}


@pytest.mark.parametrize("is_older", [False, True])
def test_a_pin_that_moves_to_a_shard_breaks_if_that_was_recovered_meanwhile(is_older):
    cluster = ClusterMap()
    hello(cluster, HOME, CACHE)
    before = cluster.version
    cluster.move_to(Origin(b"one", CACHE[0], b"recovered"))
    pin = Pin()
    pin.follow(cluster.root.history, before if is_older else cluster.version)
    pin.follow(cluster.owner(1).history, cluster.version)
    assert pin.is_broken == is_older


def test_frozen_shards_share_one_timeout_of_a_frontend_that_connects_inline():
    cluster = ClusterMap()
    hello(cluster, *[[b"s@%d" % (n + 1), [1], b"s%d:1" % n, n * 4096, 1] for n in range(4)])
    core = Router([("a", 1)], ClerkOptions(), random.Random(1), database=1, cluster=cluster, single=True)
    call = core.submit(operations.execute("DBSIZE").command, 10.0)
    now = 0.0
    while not core.finished():
        for connect in core.actions(now):
            since = now
            now += core.status.login_seconds(connect.shard, now, 0.6)
            core.connect_failed(connect.number, "timed out", now)
            core.was_connecting(connect.shard, since, now)
        now += 0.01
        core.tick(now)
    assert call.error is not None
    assert now < 13
