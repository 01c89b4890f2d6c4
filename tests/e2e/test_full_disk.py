"""A disk that takes no more: the node stops with a sentence, the others go on, and nothing is lost (rule W4).

Mostly the kernel refuses a process's writes past a size that is set while it runs. That is a full disk as far
as the process can tell, and needs no disk of its own.
"""

from __future__ import annotations

import contextlib
import os
import resource
import sys
import threading

import pytest

from balsadb.testing import LocalCluster
from e2e import shared_disk, small_disk, small_disks
from e2e.load import Connection, expected, read_everywhere, start_appenders
from e2e.small_disk import with_mounts
from kit.waiting import wait_until
from tiers import few

KIB = 1024
FULL_BYTES = 256 * KIB
"""No byte of any file behind this can be written any more; the log gets there soon."""
VALUE = os.urandom(16 * KIB)

FAILING_SYNCS = """
import errno, os, runpy, sys

def fdatasync(descriptor, real=os.fdatasync, flag=sys.argv.pop(1)):
    if os.path.exists(flag):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    real(descriptor)

os.fdatasync = fdatasync
runpy.run_module("balsadb.cli.serve", run_name="__main__")
"""
"""A node whose syncs fail as soon as the file exists that the first argument names."""

pytestmark = pytest.mark.needs("prlimit")


@pytest.fixture
def cluster():
    """Three nodes that make the state durable early, so that it meets the end of the disk, too."""
    with LocalCluster(nodes=3, settings={"snapshot-log-bytes": "4MiB"}) as own:
        own.wait_ready()
        yield own


def fill_until_it_stops(cluster, node) -> None:
    """Write through another node until `node` has stopped."""
    other = next(n for n in cluster.nodes.values() if n.id != node.id and n.running)
    connection = Connection(other.client_address)
    numbers = iter(range(10_000))

    def stopped() -> bool:
        if node.running:
            assert connection.call(b"SET", b"filler-%d" % next(numbers), VALUE) in (b"OK", "OK")
        return not node.running

    try:
        wait_until(stopped, 30, "the end of the node")
    finally:
        connection.close()


@pytest.mark.promise
@pytest.mark.parametrize("victim", few(["leader", "follower"]))
def test_a_node_whose_disk_is_full_stops_and_comes_back_with_everything(cluster, victim):
    leader = cluster.wait_leader()
    node = cluster.nodes[leader if victim == "leader" else leader % 3 + 1]
    others = [n.client_address for n in cluster.nodes.values() if n.id != node.id]
    stop = threading.Event()
    appenders = start_appenders(others, 2, stop)
    wait_until(lambda: all(a.acknowledged > 20 for a in appenders), 20, "load")
    resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (FULL_BYTES, FULL_BYTES))
    fill_until_it_stops(cluster, node)
    assert "event=stopped status=3 " in node.log_tail()
    assert "could not " in node.log_tail() or "can't be " in node.log_tail()
    at_stop = [a.acknowledged for a in appenders]

    def going_on() -> bool:
        return all(a.acknowledged > n + 20 for a, n in zip(appenders, at_stop, strict=True))

    wait_until(going_on, 20, "more writes")
    cluster.start(node.id)  # the new process has its full space again
    cluster.wait_ready()
    stop.set()
    for appender in appenders:
        appender.join(20)
    assert [error for a in appenders for error in a.errors] == []
    for appender in appenders:
        (value,) = set(read_everywhere(cluster.servers, appender.key))
        assert value == expected(appender.acknowledged)


@pytest.mark.promise
def test_a_cluster_whose_disks_are_all_full_acknowledges_nothing_and_comes_back_with_everything(cluster):
    stop = threading.Event()
    appenders = start_appenders(cluster.servers, 1, stop)
    wait_until(lambda: all(a.acknowledged > 20 for a in appenders), 20, "load")
    for node in cluster.nodes.values():
        resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (FULL_BYTES, FULL_BYTES))
    wait_until(
        lambda: (
            not any(n.running for n in cluster.nodes.values()) or not any(a.is_alive() for a in appenders)
        ),
        60,
        "the end",
    )
    stop.set()
    for appender in appenders:
        appender.join(20)
    wait_until(
        lambda: any("event=stopped status=3 " in n.log_tail() for n in cluster.nodes.values()), 60, "a stop"
    )
    cluster.kill()
    for node_id in cluster.nodes:
        cluster.start(node_id)
    cluster.wait_ready()
    for appender in appenders:
        (value,) = set(read_everywhere(cluster.servers, appender.key))
        assert (value or b"") in {expected(appender.acknowledged), expected(appender.acknowledged + 1)}


@pytest.mark.promise
def test_a_write_whose_sync_fails_is_not_acknowledged(tmp_path):
    """Also shows that a real node syncs before it replies. SIGKILL can't, since it spares the page cache."""
    command = [sys.executable, "-P", "-c", FAILING_SYNCS, str(tmp_path / "full")]
    with LocalCluster(nodes=1, command=command) as cluster:
        (node,) = cluster.nodes.values()
        with contextlib.closing(Connection(node.client_address)) as connection:
            assert connection.call(b"SET", b"k", b"1") == b"OK"
            (tmp_path / "full").touch()
            with contextlib.suppress(ConnectionError):
                assert connection.call(b"SET", b"k", b"2") != b"OK", "acknowledged without a sync"
        wait_until(lambda: not node.running, 30, "the end of the node")
        assert "event=stopped status=3 " in node.log_tail()


@pytest.mark.promise
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("scenario", "mib"),
    few([*((name, 128 if name == "large" else 64) for name in small_disks.SCENARIOS), ("delete", 800)]),
)
def test_no_node_stops_on_small_disks(scenario, mib, tmp_path):
    done = with_mounts(small_disks.__file__, scenario, tmp_path, mib)
    assert done.returncode == 0, done.stderr


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_lone_node_that_is_started_again_and_again_on_a_full_disk_keeps_everything(tmp_path):
    """What others lost so: an empty file for a snapshot, a broken end of the log, a manifest cut short."""
    done = with_mounts(small_disk.__file__, tmp_path)
    *ends, keys = done.stdout.splitlines() or [""]
    assert done.returncode == 0, done.stderr
    assert keys.endswith(" keys")
    for end in ends:
        assert "event=stopped status=3 " in end
        assert "No space left on device; make room there, but not in the data directory" in end
        assert "damaged" not in end


@pytest.mark.long
def test_shards_and_newcomers_divide_a_small_disk(tmp_path):
    done = with_mounts(shared_disk.__file__, tmp_path)
    assert done.returncode == 0, done.stderr


@pytest.mark.long
@pytest.mark.patches
def test_a_newcomer_counts_the_sender_on_its_disk_however_early_the_offer_comes(tmp_path):
    done = with_mounts(shared_disk.__file__, tmp_path, "early")
    assert done.returncode == 0, done.stderr
