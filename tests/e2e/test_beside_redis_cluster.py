"""redis-py, node-redis and ioredis see the same of two shards as of a Redis Cluster, also with nodes down."""

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from balsadb import BlockingClerk
from balsadb.client.core.cluster.hello import read_hello
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.test_cluster_clients import LIBRARY, direct, heard, listening
from e2e.test_real_clients import node_with_clients
from installed import require
from kit.waiting import wait_until
from real_redis import free_port, real_redis
from spreads import spread_over

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

FOR_MASTERS = (
    *[("FUNCTION LOAD", LIBRARY)] * 2,
    ("FUNCTION LOAD", "REPLACE", LIBRARY),
    *[("FUNCTION DELETE", "lib")] * 2,
    ("FUNCTION FLUSH",),
    ("FUNCTION KILL",),
    ("SCRIPT KILL",),
    ("SCRIPT EXISTS", "0" * 40),
    ("FLUSHDB",),
    ("FLUSHALL", "ASYNC"),
    ("DBSIZE",),
    ("KEYS", "*"),
)
FOR_ALL = (
    ("PING",),
    ("SCRIPT LOAD", "return 1"),
    ("SCRIPT FLUSH",),
    ("ACL SETUSER", "some", "on", ">secret"),
    ("ACL USERS",),
    ("CONFIG SET", "notify-keyspace-events", ""),
    ("CONFIG RESETSTAT",),
    ("SLOWLOG RESET",),
    ("CLIENT SETNAME", "some"),
)


def ask(server, *words):
    with direct(server, protocol=2) as client:
        return client.execute_command(*words)


def start_redis_cluster(stack, directory):
    """Return the addresses of two masters, each followed by its two replicas."""
    servers = []
    for number in range(6):
        (directory / str(number)).mkdir()
        bus = free_port()
        options = f"--cluster-enabled yes --cluster-port {bus} --cluster-node-timeout 4000"
        options += " --repl-diskless-sync-delay 0 --repl-ping-replica-period 1"
        port = stack.enter_context(real_redis(directory / str(number), *options.split()))
        for other in servers:
            ask(other, "CLUSTER", "MEET", "127.0.0.1", port, bus)
        servers.append(f"127.0.0.1:{port}")
    for first, (master, *replicas) in (0, servers[:3]), (8192, servers[3:]):
        ask(master, "CLUSTER", "ADDSLOTSRANGE", first, first + 8191)
        name = ask(master, "CLUSTER", "MYID")
        for replica in replicas:
            wait_until(lambda name=name, replica=replica: name in ask(replica, "CLUSTER", "NODES"))
            ask(replica, "CLUSTER", "REPLICATE", name)
    return servers


def await_topology(servers):
    """Wait until each of these nodes offers exactly these nodes, and all name the same masters."""

    def offered(server):
        ranges = sorted(ask(server, "CLUSTER", "SLOTS"))
        nodes = frozenset(f"127.0.0.1:{node[1]}" for one in ranges for node in one[2:])
        is_ok = b"cluster_state:ok" in ask(server, "CLUSTER", "INFO")
        return is_ok and nodes == set(servers) and tuple(one[2][1] for one in ranges)

    wait_until(lambda: len(views := set(map(offered, servers))) == 1 and all(views))


def topology(server):
    def flags(lines):
        return sorted((words[2].removeprefix(b"myself,"), words[7]) for words in map(bytes.split, lines))

    masters = [one[2][2] for one in ask(server, "CLUSTER", "SLOTS")]
    return (
        flags(ask(server, "CLUSTER", "NODES").splitlines()),
        [flags(ask(server, "CLUSTER", "REPLICAS", master)) for master in masters],
        [sorted(node[-1] == b"online" for node in one[3]) for one in ask(server, "CLUSTER", "SHARDS")],
    )


def outcome(client, words, nodes):
    try:
        reply = client.execute_command(*words, target_nodes=nodes)
    except redis.ResponseError as error:
        return f"error: {error}"
    return list(reply.values()) if isinstance(reply, dict) else reply


def through_redis_py(servers):
    with redis.RedisCluster(*parse_address(servers[-1]), socket_timeout=30) as client, ExitStack() as stack:
        client.mset_nonatomic({"a": 1, "b": 2})
        client.function_load(LIBRARY)
        restore = "FUNCTION RESTORE", ask(client.get_primaries()[0].name, "FUNCTION", "DUMP")
        commands = [("FUNCTION FLUSH",), restore, restore, ("FUNCTION FLUSH",), *FOR_MASTERS]
        seen = [(words[0], outcome(client, words, client.PRIMARIES)) for words in commands]
        seen += [(words[0], outcome(client, words, client.ALL_NODES)) for words in FOR_ALL]
        nodes = [stack.enter_context(direct(server)) for server in servers]
        listeners = [stack.enter_context(listening(node, "?", "psubscribe")) for node in nodes]
        for channel in "a", "b":
            with listening(client, channel) as listener:
                for number, publisher in enumerate([client, *nodes]):
                    publisher.publish(channel, number)
                    seen.append((channel, [heard(one) for one in (listener, *listeners)]))
    return {f"redis-py {place} {what}": reply for place, (what, reply) in enumerate(seen)}


def observe(servers, environment):
    await_topology(servers)
    seen = {"topology": list(map(topology, servers)), **through_redis_py(servers)}
    program = [require("node"), Path(__file__).with_name("cluster_clients.js"), servers[0].split(":")[1]]
    done = subprocess.run(program, capture_output=True, text=True, timeout=120, env=environment, check=False)
    assert done.returncode == 0, done.stderr
    seen |= json.loads(done.stdout)
    errors = [str(reply) for reply in seen.values() if "error: " in str(reply)]
    assert all("Library" in error or "NOTBUSY" in error for error in errors), errors
    return seen


def test_clients_see_a_redis_cluster(tmp_path):
    environment = node_with_clients(tmp_path)
    with ExitStack() as stack:
        theirs = start_redis_cluster(stack, tmp_path)
        healthy = observe(theirs, environment)
        for replica in theirs.pop(5), theirs.pop(2):
            with direct(replica) as client:
                client.shutdown(nosave=True)
        degraded = observe(theirs, environment)
    with LocalCluster() as home:
        shards = spread_over(home, 0, 2)

        def running():
            return [node.client_address for shard in shards for node in shard.running]

        assert observe(running(), environment) == healthy
        home.kill(home.wait_leader())
        shards[1].kill(shards[1].wait_leader() % 3 + 1)
        assert observe(running(), environment) == degraded
        assert all(len(read_hello(ask(server, "CLERK", "HELLO")).members) == 3 for server in running())
        with BlockingClerk(running()) as clerk:
            assert [len(one[2:]) for one in clerk.execute("CLUSTER", "SLOTS")] == [3, 3]
        for shard in shards:
            shard.start()
            shard.wait_ready()
        await_topology(running())
