"""Waits outlast an outage, and what belongs to a history ends with it."""

import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.errors import CommandError, LeaseLost, NoServer
from balsadb.testing import LocalCluster, free_ports
from e2e.shard_tools import split
from e2e.test_backup import succeed
from kit.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extra]


def test_an_idle_watch_survives_a_failover_after_other_keys_have_filled_the_history():
    with (
        LocalCluster(3) as cluster,
        ThreadPoolExecutor(1) as pool,
        BlockingClerk(cluster.servers, timeout=60) as clerk,
        BlockingClerk(cluster.servers, timeout=60) as watcher,
    ):
        change = pool.submit(next, watcher.watch("config/", since=watcher.revision()))
        wait_until(lambda: b"blocked_clients:1" in clerk.execute("INFO", "clients"))
        for _ in range(20):
            clerk.put("page", bytes(1 << 20))
        written = clerk.revision()
        wait_until(lambda: change.done() or max(watcher._revisions._watched, default=0) >= written)
        cluster.kill(cluster.wait_leader())
        clerk.put("config/colour", "blue")
        assert change.result(60).value == b"blue"


def test_waits_outlast_the_timeout():
    with (
        LocalCluster(1) as cluster,
        ThreadPoolExecutor(4) as pool,
        BlockingClerk(cluster.servers, timeout=60) as clerk,
    ):
        changes = clerk.watch("k", since=clerk.revision())
        clerk.timeout = 0.1
        cluster.kill()
        waits = [clerk.lock("l").acquire, clerk.queue("q").get, changes.__next__, clerk.barrier("b", 1).wait]
        lock, job, change, party = map(pool.submit, waits)
        with pytest.raises(NoServer):
            clerk.lock("l").acquire(timeout=1)
        cluster.start()
        cluster.wait_ready()
        with BlockingClerk(cluster.servers, timeout=60) as other:
            other.put("k", "v")
            other.queue("q").put("work")
        assert lock.result(60)
        assert job.result(60).value == b"work"
        assert change.result(60).value == b"v"
        assert party.result(60) == 0


def test_waiters_keep_their_own_timeout():
    with (
        LocalCluster(1) as cluster,
        ThreadPoolExecutor(2) as pool,
        BlockingClerk(cluster.servers, timeout=600) as clerk,
    ):
        held = clerk.lock("l", ttl=600, renew=False)
        held.acquire()
        waits = [pool.submit(wait, timeout=5) for wait in (clerk.lock("l").acquire, clerk.queue("q").get)]
        wait_until(lambda: b"blocked_clients:2" in clerk.execute("INFO", "clients"), 60, "both wait")
        cluster.kill()
        assert [wait.result(9) for wait in waits] == [False, None]


def test_a_wait_at_a_wrong_address_fails():
    with BlockingClerk(f"127.0.0.1:{free_ports(1)[0]}") as clerk, pytest.raises(NoServer):
        clerk.lock("l").acquire()


def back_up_and_restore(cluster, path):
    succeed("backup", path, "--servers", cluster.servers[0])
    for shard in cluster, *cluster.shards.values():
        shard.kill()
    shutil.rmtree(cluster.nodes[1].data_dir)
    succeed("restore", path, "--config", cluster.nodes[1].config_path)
    cluster.start()
    cluster.wait_ready()


def test_waits_in_a_shard_follow_a_restore(tmp_path):
    with (
        LocalCluster(1) as cluster,
        ThreadPoolExecutor(2) as pool,
        BlockingClerk(cluster.servers, db=1, timeout=60) as clerk,
    ):
        cluster.start_shard("cache", 1).wait_ready()
        split(cluster, "cache", 1)
        change = pool.submit(next, clerk.watch("k", since=clerk.revision()))
        job = pool.submit(clerk.queue("q").get)
        wait_until(lambda: b"blocked_clients:2" in clerk.execute("INFO", "clients"), 60, "both wait")
        back_up_and_restore(cluster, tmp_path / "file")
        with BlockingClerk(cluster.servers, db=1, timeout=60) as other:
            other.queue("q").put("work")
        assert job.result(60).value == b"work"
        with pytest.raises(CommandError, match="COMPACTED the cluster was restored"):
            change.result(60)


def test_a_restore_ends_leases_jobs_revisions_and_watches(tmp_path, caplog):
    with (
        LocalCluster(1) as cluster,
        BlockingClerk(cluster.servers, timeout=60) as clerk,
        balsadb.redis.Redis(cluster.servers[0], socket_timeout=60) as client,
    ):
        lock = clerk.lock("l", ttl=600)
        lock.acquire()
        clerk.queue("q").put("work")
        job = clerk.queue("q", visibility=600).get()
        revision = clerk.revision()
        transaction = client.pipeline()
        transaction.watch("k")
        back_up_and_restore(cluster, tmp_path / "file")

        for use in job.ack, job.retry, lock.extend:
            with pytest.raises(LeaseLost, match="restored"):
                use()
        assert not lock.held
        with pytest.raises(LeaseLost):
            lock.release()
        for iterator in clerk.scan(at=revision), clerk.watch(since=revision):
            with pytest.raises(CommandError, match="COMPACTED the cluster was restored"):
                next(iterator)
        transaction.multi()
        with pytest.raises(redis.WatchError):
            transaction.set("k", 1).execute()
        assert caplog.text.count("has left cluster") == 2
        assert clerk.queue("q").qsize() == 1
        assert list(clerk.scan(at=clerk.revision()))


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_circuit_breaker_fails_calls_until_the_cluster_is_back(fault):
    with LocalCluster(1) as cluster:
        url = f"balsadb://{cluster.servers[0]}?circuit_breaker=true"
        with (
            balsadb.redis.Redis.from_url(url, socket_timeout=60) as patient,
            balsadb.redis.Redis(cluster.servers[0], socket_timeout=0.3, circuit_breaker=True) as hasty,
        ):
            patient.set("k", "v")
            getattr(cluster, fault)(1)
            with pytest.raises(redis.ConnectionError):
                hasty.get("k")
            for _ in range(20):
                with pytest.raises(redis.ConnectionError, match="circuit_breaker"):
                    patient.set("k", "other")
            (probe,) = [one for one in threading.enumerate() if one.name == "balsadb-probe"]
            time.sleep(0.2)
            (cluster.start if fault == "kill" else cluster.resume)(1)
            probe.join(60)
            assert patient.get("k") == b"v"
