"""Users of a cluster of real processes: made at one node, known at all of them, through real clients."""

from __future__ import annotations

import asyncio
import contextlib

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb import AuthenticationError, BlockingClerk, Clerk, ClerkOptions, CommandError
from balsadb.testing import LocalCluster
from tiers import few

ADMIN = "the operator's"


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(nodes=3, password=ADMIN) as cluster:
        cluster.wait_ready()
        yield cluster


@contextlib.contextmanager
def connected(cluster, node, username="default", password=ADMIN):
    host, port = cluster.nodes[node].client_address.split(":")
    login = {"username": username, "password": password}
    with redis.Redis(host, int(port), retry=Retry(NoBackoff(), 0), decode_responses=True, **login) as client:
        yield client


@pytest.mark.parametrize("users", few([3, 30]))
def test_a_user_made_at_one_node_is_known_at_all_at_once(cluster, users):
    """A log-in brings its node up to date first, so no user has to wait."""
    for number in range(users):
        maker, other = 1 + number % 3, 1 + (number + 1) % 3
        name = f"user{number}"
        with connected(cluster, maker) as admin:
            assert admin.acl_setuser(
                name, enabled=True, passwords=["+wonder"], keys=["k:*"], commands=["+get"]
            )
        with connected(cluster, other, name, "wonder") as client:
            assert client.get("k:1") is None
            with pytest.raises(redis.exceptions.NoPermissionError):
                client.set("k:1", "x")
        with connected(cluster, maker) as admin:
            assert admin.acl_deluser(name) == 1
        with connected(cluster, other, name, "wonder") as client, pytest.raises(redis.AuthenticationError):
            client.get("k:1")


def test_redis_py_reads_what_it_has_set(cluster):
    with connected(cluster, 2) as admin:
        admin.acl_setuser(
            "worker",
            enabled=True,
            passwords=["+one", "+two"],
            categories=["+@read", "-@dangerous"],
            commands=["+set"],
            keys=["jobs:*"],
        )
        found = admin.acl_getuser("worker")
        assert found["flags"] == ["on"]
        assert len(found["passwords"]) == 2
        assert (found["commands"], found["keys"]) == (["+set"], ["~jobs:*"])
        assert sorted(admin.acl_users()) == ["default", "worker"]
        assert admin.acl_whoami() == "default"
        assert "get" in admin.acl_cat("read")
        assert len(admin.acl_genpass()) == 64
        assert admin.acl_dryrun("worker", "set", "jobs:1", "x") == "OK"
        assert "no permissions" in admin.acl_dryrun("worker", "set", "other", "x")


def test_a_right_that_is_taken_away_is_gone_at_every_node(cluster):
    """The followers' commands reach the leader as batches: they say whose they are, and the state decides."""
    with connected(cluster, 1) as admin, contextlib.ExitStack() as stack:
        admin.acl_setuser("writer", enabled=True, passwords=["+w"], keys=["*"], commands=["+incrby", "+get"])
        clients = [stack.enter_context(connected(cluster, node, "writer", "w")) for node in (1, 2, 3)]
        assert [client.incr("n") for client in clients] == [1, 2, 3]
        admin.acl_setuser("writer", enabled=True, commands=["-incrby"])
        for client in clients:
            with pytest.raises(redis.exceptions.NoPermissionError):
                client.incr("n")
            assert client.get("n") == "3"


def test_clerks_work_for_users_exactly_once_through_the_loss_of_a_leader(cluster):
    with connected(cluster, 1) as admin:
        admin.acl_setuser(
            "clerk", enabled=True, passwords=["+c"], keys=["c:*"], categories=["+@read", "+@write"]
        )
    with BlockingClerk(cluster.servers, username="clerk", password="c", timeout=30.0) as clerk:
        assert clerk.increment("c:n") == 1
        with pytest.raises(CommandError, match="NOPERM"):
            clerk.increment("other")
        leader = cluster.wait_leader()
        cluster.kill(leader)
        try:
            assert [clerk.increment("c:n") for _ in range(5)] == [2, 3, 4, 5, 6]
        finally:
            cluster.start(leader)
            cluster.wait_ready()  # the tests after this one ask this node, too
    with (
        BlockingClerk(cluster.servers, username="clerk", password="wrong", timeout=20.0) as clerk,
        pytest.raises(AuthenticationError),
    ):
        clerk.get("c:n")


def test_a_clerk_hears_of_the_keys_that_its_user_may_read_at_every_node(cluster):
    """Rights are given and taken at one node while the Clerks wait at all of them."""

    async def follow(node: int, heard: asyncio.Queue[bytes], since: int) -> None:
        servers = cluster.servers[node:] + cluster.servers[:node]
        async with Clerk(
            servers, username="reader", password="r", options=ClerkOptions(prefer_leader=False)
        ) as clerk:
            async for change in clerk.watch("w:", since=since):
                heard.put_nowait(change.key)

    async def play() -> None:
        permissions = {"w:a:*": ["w:a:", "w:all:"], "w:b:*": ["w:b:", "w:all:"]}
        queues: list[asyncio.Queue[bytes]] = [asyncio.Queue() for _ in cluster.servers]
        async with Clerk(cluster.servers, password=ADMIN) as admin:
            await admin.execute("ACL", "SETUSER", "reader", "on", ">r", "+get", "+hello", "~w:all:*")
            since = await admin.revision()
            readers = [asyncio.create_task(follow(node, heard, since)) for node, heard in enumerate(queues)]
            for round in range(10):
                for pattern, prefixes in permissions.items():
                    await admin.execute("ACL", "SETUSER", "reader", "resetkeys", "~w:all:*", f"~{pattern}")
                    for prefix in ("w:a:", "w:b:", "w:all:"):
                        await admin.put(f"{prefix}{round}", pattern)
                    for heard in queues:
                        async with asyncio.timeout(30):
                            assert [await heard.get() for _ in prefixes] == [
                                f"{prefix}{round}".encode() for prefix in prefixes
                            ]
            await admin.execute("ACL", "DELUSER", "reader")
            await admin.put("w:all:last", "secret")
            async with asyncio.timeout(30):
                ends = await asyncio.gather(*readers, return_exceptions=True)
        # The deletion finds a Clerk's request waiting at its node, or overtakes it.
        assert {(type(end), end.code) for end in ends} <= {
            (CommandError, "NOPERM"),
            (AuthenticationError, "NOAUTH"),
        }
        assert all(heard.empty() for heard in queues)

    asyncio.run(play())


def test_a_watch_whose_user_is_deleted_between_two_requests_hears_no_more(cluster):
    with (
        BlockingClerk(cluster.servers, password=ADMIN) as admin,
        BlockingClerk(cluster.servers, username="idle", password="i") as clerk,
    ):
        admin.execute("ACL", "SETUSER", "idle", "on", ">i", "+get", "+hello", "~i:*")
        changes = iter(clerk.watch("i:", since=admin.revision()))
        admin.put("i:first", "open")
        assert next(changes).key == b"i:first"
        admin.execute("ACL", "DELUSER", "idle")
        admin.put("i:last", "secret")
        with pytest.raises(CommandError, match=r"^(NOAUTH|NOPERM the user was deleted)"):
            next(changes)


def test_all_nodes_hold_the_same_users_also_after_a_start(cluster):
    with connected(cluster, 1) as admin:
        admin.acl_setuser("stays", enabled=True, passwords=["+s"], keys=["*"], categories=["+@all"])
        admin.execute_command("RAFT", "SNAPSHOT")
        users = admin.acl_list()
    cluster.kill(3)
    cluster.start(3)
    cluster.wait_ready()
    with connected(cluster, 3, "stays", "s") as client:
        assert client.acl_list() == users
        index, digest = client.execute_command("RAFT", "DIGEST")
    for node in (1, 2, 3):
        with connected(cluster, node) as admin:
            assert admin.execute_command("RAFT", "DIGEST", index) == [index, digest]
