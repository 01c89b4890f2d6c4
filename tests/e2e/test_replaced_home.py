"""After a restore at home's addresses, the old shards stop serving and keep their data."""

from __future__ import annotations

import shutil
from contextlib import ExitStack

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.splits import split
from e2e.test_backup import balsadb, succeed
from kit.waiting import wait_until

REPLACED = "home was replaced"
KEY = "foo"
"""Its slot is in the upper half, which a spread moves."""


def connect(server: str, password: str | None = None) -> redis.Redis:
    never = Retry(NoBackoff(), 0)
    return redis.Redis(*parse_address(server), 1, password, protocol=2, socket_timeout=30, retry=never)


def answer(server: str, password: str | None = None, command: tuple[str, ...] = ("GET", KEY)) -> str:
    """Return a node's reply or error; nothing if it does not answer."""
    try:
        with connect(server, password) as client:
            return str(client.execute_command(*command))
    except redis.ConnectionError:
        return ""
    except redis.ResponseError as error:
        return str(error)


def wait_for(text: str, shard: LocalCluster, password: str | None = None) -> None:
    wait_until(lambda: all(text in answer(one.client_address, password) for one in shard.running), 60, text)


def restore(cluster: LocalCluster, *source: object) -> None:
    members = ",".join(f"{node.id}={node.peer_address}" for node in cluster.nodes.values())
    for node in cluster.nodes.values():
        shutil.rmtree(node.data_dir, ignore_errors=True)
        succeed("restore", *source, "--id", node.id, "--cluster", members, "--data-dir", node.data_dir)


@pytest.mark.extra
def test_a_shard_stops_for_a_restored_home_until_the_old_one_is_back(tmp_path):
    with LocalCluster(1) as home:
        succeed("backup", tmp_path / "backup", "--servers", home.servers[0])
        jobs = split(home, "jobs", 1)
        server = jobs.servers[0]
        home.kill()
        shutil.move(home.nodes[1].data_dir, tmp_path / "old")
        restore(home, tmp_path / "backup")
        with connect(server) as client, client.pubsub() as subscriber:
            assert client.set(KEY, "newer")
            subscriber.subscribe("news")
            assert subscriber.get_message(timeout=30)
            home.start()
            with pytest.raises(redis.ConnectionError):
                subscriber.get_message(timeout=60)
        for command in ("GET", KEY), ("SET", KEY, "lost"), ("CLERK", "HELLO"):
            assert REPLACED in answer(server, command=command)

        home.wait_ready()
        doctor = balsadb("doctor", "--servers", server)
        assert doctor.returncode == 3
        assert "shard home: another cluster answers in its place" in doctor.stdout
        assert "shard jobs: it serves no client" in doctor.stdout
        status = balsadb("status", "--servers", server)
        assert "it belongs to another cluster" in status.stdout
        assert "the shard jobs serves no client" in status.stderr

        home.kill()
        jobs.kill()
        jobs.start()
        wait_for(REPLACED, jobs)
        shutil.rmtree(home.nodes[1].data_dir)
        shutil.move(tmp_path / "old", home.nodes[1].data_dir)
        home.start()
        wait_for("newer", jobs)


@pytest.mark.long
def test_all_nodes_of_a_spread_stop_also_if_they_were_down_and_their_data_can_be_restored(tmp_path):
    password = "a long password for the nodes of all shards"
    with ExitStack() as stack:
        home = stack.enter_context(LocalCluster(3, password=password))
        contact = "--servers", home.servers[0], "--password-file", home.password_file
        half = home.start_shard("half", 3)
        half.wait_ready()
        succeed("shard", "spread", "half", "--database", 1, "--force", *contact)
        succeed("backup", tmp_path / "backup", *contact)
        half.kill(2)
        with BlockingClerk(home.servers, db=1, password=password, timeout=60) as clerk:
            clerk.put(KEY, "newer")
            # The commit index reaches the disk only with the next write, and --one-shard stops at it.
            clerk.put(KEY, "newer still")
        half.kill(3)
        home.kill()
        restore(home, tmp_path / "backup")
        home.start()
        wait_for(REPLACED, half, password)

        # Node 2 can only learn it from home, and node 3 only from its siblings.
        home.wait_ready()
        half.stop(1)
        half.start(2)
        wait_for(REPLACED, half, password)
        home.kill()
        half.start()
        wait_for(REPLACED, half, password)

        half.wait_leader()
        half.stop()
        rescued = LocalCluster(1, directory=tmp_path / "rescued")
        restore(rescued, half.nodes[1].data_dir, "--one-shard")
        wait_for("newer", stack.enter_context(rescued))
        whole = LocalCluster(1, directory=tmp_path / "whole")
        restore(whole, half.nodes[1].data_dir, half.nodes[2].data_dir, "--without", "home")
        wait_for("newer still", stack.enter_context(whole))
