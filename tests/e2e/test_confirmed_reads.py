"""Reads that clients confirm with a follower (rule R10), on real processes."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

import balsadb.redis
import balsadb.redis.asyncio
from balsadb import BlockingClerk, Clerk
from balsadb.client import ClerkOptions
from balsadb.client.core.cluster.follower_use import USERS_MAX
from balsadb.errors import ClientError
from balsadb.sim.checkers.linearizability import CheckResult, check
from balsadb.sim.history import Action, Operation
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.link_proxy import cluster_behind_proxies
from kit.waiting import wait_until
from local_proxy import local_proxy
from tiers import few

KINDS = "BlockingClerk", "Clerk", "balsadb.redis", "balsadb.redis.asyncio", "proxy"
SECONDS = 60
"""Longer than any fault, so that no read may fail."""


@contextlib.contextmanager
def caller(kind, servers, login=""):
    """Yield a function that calls a method of a client with default settings."""
    url = f"balsadb://{login}{','.join(servers)}/0"
    with contextlib.ExitStack() as stack:
        run = stack.enter_context(asyncio.Runner()).run
        if kind == "proxy":
            port = stack.enter_context(local_proxy(servers)).port
            client = redis.from_url(f"redis://{login}127.0.0.1:{port}", socket_timeout=SECONDS)
        elif kind.endswith("Clerk"):
            client = (Clerk if kind == "Clerk" else BlockingClerk)(url, timeout=SECONDS)
        else:
            module = balsadb.redis if kind == "balsadb.redis" else balsadb.redis.asyncio
            client = module.from_url(url, socket_timeout=SECONDS)

        async def awaited(name, *words):
            return await getattr(client, name)(*words)

        def call(name, *words):
            is_async = kind in ("Clerk", "balsadb.redis.asyncio")
            return run(awaited(name, *words)) if is_async else getattr(client, name)(*words)

        stack.callback(call, "aclose" if hasattr(client, "aclose") else "close")  # redis-py 5.0.0 has none
        yield call


def at(cluster, node, **settings):
    return redis.Redis(*parse_address(cluster.nodes[node].client_address), **settings)


def questions(cluster, nodes, **settings):
    """Return how many CLERK commands some nodes have got, nearly all of which ask a follower for its term."""
    total = 0
    for node in nodes:
        with at(cluster, node, **settings) as r:
            total += r.info("commandstats").get("cmdstat_clerk", {}).get("calls", 0)
    return total


def await_confirmations(cluster, read, count=100, **settings):
    followers = cluster.nodes.keys() - {cluster.wait_leader()}
    goal = questions(cluster, followers, **settings) + count

    def is_reached():
        for _ in range(20):
            read()
        return questions(cluster, followers, **settings) >= goal

    wait_until(is_reached, SECONDS, "reads that followers confirm")


@pytest.mark.promise
@pytest.mark.timeout(600)
@pytest.mark.parametrize("rounds", few([1, 5], 1))
def test_they_are_linearizable_while_leaders_are_frozen_cut_off_and_killed(rounds):
    history, stop, values = [], threading.Event(), itertools.count()

    def read(number, kind):
        with caller(kind, cluster.servers) as call:
            while not stop.is_set():
                called = time.monotonic()
                value = call("get", "k")
                history.append(Operation(number, Action.GET, b"k", b"", value, called, time.monotonic()))
                time.sleep(0.005)

    def write(node):
        """Write through one node, which knows of a new leader before any client does."""
        options = ClerkOptions(discover=False, prefer_leader=False)
        with BlockingClerk([cluster.nodes[node].client_address], timeout=SECONDS, options=options) as clerk:
            for _ in range(30):
                value, called = b"%d" % next(values), time.monotonic()
                with contextlib.suppress(ClientError):
                    clerk.put("k", value)
                history.append(Operation(0, Action.PUT, b"k", value, None, called, time.monotonic()))

    def cut(leader):
        """The followers see their connections end, and elect a leader while the old one still answers."""
        for (a, b), link in links.items():
            if leader in (a, b):
                link.cut_and_tell_target() if a == leader else link.cut()

    def heal(_):
        for link in links.values():
            link.heal()

    with cluster_behind_proxies(3) as (cluster, links), ThreadPoolExecutor(len(KINDS)) as threads:
        readers = [threads.submit(read, *one) for one in enumerate(KINDS, 1)]
        try:
            faults = (cut, heal), (cluster.pause, cluster.resume), (cluster.kill, cluster.start)
            for fault, repair in faults * rounds:
                await_confirmations(cluster, lambda: time.sleep(0.005), 500)
                leader = cluster.wait_leader()
                fault(leader)
                write(leader % 3 + 1)
                repair(leader)
                cluster.wait_ready()
        finally:
            stop.set()
        for reader in readers:
            reader.result()
    finding = check(history)
    assert finding.outcome is CheckResult.LINEARIZABLE, str(finding)[-3000:]


@pytest.fixture(scope="module")
def secured():
    with LocalCluster(password="a long password") as cluster:
        with at(cluster, 1, password="a long password") as r:
            r.execute_command("ACL SETUSER reader on >a-long-password ~k +get")
            r.set("k", "v")
        yield cluster


@pytest.mark.parametrize("kind", KINDS)
def test_each_client_asks_followers_without_a_permission_and_outlasts_a_frozen_one(secured, kind):
    def read():
        assert call("get", "k") == b"v"

    with caller(kind, secured.servers, "reader:a-long-password@") as call:
        for follower in secured.nodes.keys() - {secured.wait_leader()}:
            await_confirmations(secured, read, password="a long password")
            secured.pause(follower)
            try:
                for _ in range(200):
                    read()
            finally:
                secured.resume(follower)
        with pytest.raises((redis.ResponseError, ClientError), match="ermission"):
            call("get", "other")


def test_a_call_may_follow_a_lone_read_at_once(secured):
    async def read_after(turns, clerk):
        for _ in range(turns):
            await asyncio.sleep(0)
        return await clerk.get("k")

    async def main():
        async with Clerk(secured.servers, password="a long password") as clerk:
            for turns in [*range(8)] * 50:
                assert await asyncio.gather(clerk.get("k"), read_after(turns, clerk)) == [b"v", b"v"]

    asyncio.run(main())


def test_the_programs_own_login_code_does_not_run_for_a_follower(secured):
    logins = []

    class Provider(redis.CredentialProvider):
        def get_credentials(self):
            logins.append(True)
            return "reader", "a-long-password"

    leader = secured.wait_leader()
    servers = [secured.nodes[leader].client_address, *secured.servers]
    with balsadb.redis.from_url(f"balsadb://{','.join(servers)}/0", credential_provider=Provider()) as r:
        assert [r.get("k") for _ in range(100)] == [b"v"] * 100
    assert len(logins) == 1


def test_a_pool_needs_few_more_connections(cluster):
    threads = 3 * USERS_MAX
    with balsadb.redis.from_url(f"balsadb://{','.join(cluster.servers)}/0") as r:
        connections = [r.connection_pool.make_connection() for _ in range(threads)]

        def read():
            for connection in connections:
                connection.send_command("GET", "k")
                connection.read_response()

        await_confirmations(cluster, read)
        observers = [at(cluster, node) for node in cluster.nodes]

        def count():
            return sum(len(one.client_list()) - 1 for one in observers)

        assert threads < count() <= threads + USERS_MAX
        for connection in connections:
            connection.disconnect()
        wait_until(lambda: not count(), 30, "the connections to end")
        for one in observers:
            one.close()


def test_a_leader_skips_its_round_only_for_a_quorum_of_its_own_term(cluster):
    """With both followers frozen, only such a read gets an answer."""
    leader = cluster.wait_leader()
    with at(cluster, leader, protocol=2, socket_timeout=30) as r:
        r.rpush("list", "a")
        term, follower, _ = r.execute_command("CLERK HELLO")[5][0]
        for node in cluster.nodes.keys() - {leader}:
            cluster.pause(node)
        assert r.execute_command("CLERK READ", term, follower, "LRANGE", "list", 0, -1) == [b"a"]
        with pytest.raises(redis.ResponseError):
            r.execute_command("CLERK READ", term + b"0", follower, "LLEN", "list")
