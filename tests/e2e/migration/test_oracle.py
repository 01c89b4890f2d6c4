"""Status 0 of an import means equal data, whatever happens to the source during `--follow`.

A seed chooses the writes, flushes, expiries and broken connections. Both sides are read without any code of
the import.
"""

import random
import signal
import threading
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

import pytest
import redis as redis_py

from balsadb.testing import LocalCluster
from e2e.migration.contents import contents, raw
from e2e.migration.migrating import PATIENCE_SECONDS, port_of
from e2e.migration.sources import EXPIRY, Redis
from e2e.migration.test_sources import in_step, run
from installed import require
from kit.relay import Relay
from kit.waiting import wait_until
from tiers import few

pytestmark = pytest.mark.promise

KINDS = "valkey", "redis", "balsadb"
RUNS = [(kind, 1 + (number + turn) % 12) for turn in range(12) for number, kind in enumerate(KINDS)]
"""Twelve seeds for each source. The first three runs have different ones."""
DATABASES = 0, 1, 7
LASTING = (
    "SET {key} {n}",
    "SET {key} {n} EXAT {later}",
    "MSET {key} {n} {other} {n}",
    "APPEND {key} {n}",
    "RPUSH {key} {n} {m}",
    "LMOVE {key} {other} LEFT RIGHT",
    "SADD {key} {n} member",
    "SREM {key} member",
    "HSET {key} field{m} {n}",
    "HDEL {key} field{m}",
    "ZADD {key} {n} member{m}",
    "XADD stream{m} * field {n}",
    "XGROUP CREATE stream{m} group 0 MKSTREAM",
    "XREADGROUP GROUP group reader{m} COUNT 1 STREAMS stream{m} >",
    "XAUTOCLAIM stream{m} group claimer 0 0 COUNT 1",
    "DEL {key}",
    "RENAME {key} {other}",
    "COPY {key} {other} REPLACE",
    "MOVE {key} {database}",
    "PERSIST {key}",
    "EXPIREAT {key} {later}",
    "EXPIRE {key} 0",
    "EXPIREAT {key} 1",
    "EVAL return(redis.call('INCR',KEYS[1])) 1 {key}",
)
BRIEF = "SET {key} {n} PX {n}", "PEXPIRE {key} {n}"
"""Their keys expire within a second."""
UNANNOUNCED = "FLUSHDB", "FLUSHALL", "SWAPDB 0 {database}", "CONFIG SET notify-keyspace-events E"


class Application:
    """Writes to the source at random."""

    def __init__(self, port, seed):
        self.random = random.Random(seed)
        self._clients = {database: raw(port, database) for database in DATABASES}

    def write(self, count, templates=LASTING + BRIEF, key=None):
        pick = self.random
        for _ in range(count):
            one, other = (f"key{pick.randrange(25)}" for _ in range(2))
            words = {"key": key or one, "other": other, "n": pick.randrange(1, 1_000), "m": pick.randrange(3)}
            words |= {"later": EXPIRY + 60 * pick.randrange(9), "database": pick.choice(DATABASES)}
            command = pick.choice(templates).format(**words).split()
            with suppress(redis_py.ResponseError):  # such as for a key of another type
                self._clients[pick.choice(DATABASES)].execute_command(*command)

    def set_everywhere(self, key, value):
        for client in self._clients.values():
            client.execute_command("SET", key, value)

    def close(self):
        for client in self._clients.values():
            client.close()


@contextmanager
def source_port(kind, directory):
    if kind == "balsadb":
        with LocalCluster(nodes=3) as cluster:
            follower = next(node for node in cluster.running if node.id != cluster.wait_leader())
            yield int(follower.client_address.rpartition(":")[2])
    else:
        with Redis(directory, program=require(f"{kind}-server")) as server:
            yield server.port


def lasting_contents(port):
    """Return a server's data once its brief keys have expired."""

    def read():
        found = contents(port)
        return all(expiry is None or expiry >= EXPIRY // 60 for _, expiry, _ in found.values()) and [found]

    # A key may expire while it is read.
    return wait_until(read, PATIENCE_SECONDS, despite=(KeyError, redis_py.ResponseError))[0]


def disturb(application, relay):
    """Write in a way that the import can't learn of from events."""
    match application.random.choice(["cut", "reset", "command"]):
        case "cut":
            relay.cut_and_tell_target()
            application.write(30)
            relay.reset()
            relay.heal()
        case "reset":
            relay.reset()
        case "command":
            application.write(1, UNANNOUNCED)
    application.write(60)


@pytest.mark.parametrize(("kind", "seed"), few(RUNS, 3))
def test_status_0_means_equal_data(cluster, new, tmp_path, kind, seed):
    with ExitStack() as stack:
        port = stack.enter_context(source_port(kind, tmp_path))
        relay = stack.enter_context(Relay(f"127.0.0.1:{port}"))
        url, application = f"redis://{relay.address}", Application(port, seed)
        stack.callback(application.close)
        application.write(300)
        process = stack.enter_context(in_step(url, cluster))
        said = ["In step"]
        reader = threading.Thread(target=lambda: [said.append(line) for line in process.stdout], daemon=True)
        reader.start()

        def is_in_step(mark):
            assert process.poll() is None, said
            return new.get("mark") == mark and said[-1].startswith("In step")

        for _ in range(5):
            disturb(application, relay)
        lone = {f"lone{number}": template for number, template in enumerate(LASTING + BRIEF)}
        for key in lone:
            application.set_everywhere(key, 1)
        for mark in b"1", b"2", b"3":  # so that the writes after these reach the import only by events
            application.set_everywhere("mark", mark)
            wait_until(partial(is_in_step, mark), PATIENCE_SECONDS)
        application.write(200)
        for key, template in lone.items():  # no other write to these keys can make up for a missed event
            application.write(1, [template], key)
        if seed % 4 == 0:
            disturb(application, relay)
        moments = [lasting_contents(port)]
        process.send_signal(signal.SIGINT)
        # With an even seed, some writes come too late, and the import may fail.
        for _ in range(0 if seed % 2 else application.random.randrange(20, 200)):
            if process.poll() is None:
                application.write(1, LASTING)
                moments.append(contents(port))
        status = process.wait(PATIENCE_SECONDS)
        reader.join()
        assert status == 0 or (status == 1 and len(moments) > 1), said
        if status == 0:
            assert lasting_contents(port_of(new)) in moments, "status 0, but the data differs"
        if len(moments) > 1:
            application.set_everywhere("mark", 4)  # a database that is empty in the source would be refused
            status, said = run(url, cluster.servers[0], "--continue")
            assert status == 0, said
            assert contents(port_of(new)) == contents(port), "status 0, but the data differs"
