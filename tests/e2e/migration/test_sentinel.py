"""Leaving a Redis that a real Sentinel monitors: by the guide, and around failovers."""

import itertools
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest
import redis as redis_py
from redis.sentinel import Sentinel

from e2e.migration.migrating import PATIENCE_SECONDS, url_without
from e2e.migration.sources import Redis, replica_of
from e2e.migration.test_sources import ending, run, words
from installed import require
from kit.relay import Relay
from kit.waiting import wait_until
from tiers import few

GUIDE = Path(__file__).parents[3] / "docs/migration.md"
DOWN_AFTER_SECONDS = 2


@contextmanager
def monitored(directory, replicas, program=None):
    """Yield a Sentinel, its master, and the replicas."""
    with ExitStack() as stack:
        master = stack.enter_context(Redis(directory, program=program))
        others = []
        for number in range(replicas):
            (directory / str(number)).mkdir()
            others.append(stack.enter_context(replica_of(master, directory / str(number), program)))
            others[-1].client.config_set("repl-diskless-sync-delay", 0)  # or a failover takes 5 s longer
        sentinel = Redis(directory / "sentinel", program=program)
        settings = sentinel.directory / "sentinel.conf"
        settings.write_text(
            f"sentinel monitor mymaster 127.0.0.1 {master.port} 1\n"
            f"sentinel down-after-milliseconds mymaster {DOWN_AFTER_SECONDS * 1000}\n"
        )
        sentinel.command[1:1] = [settings, "--sentinel"]
        stack.enter_context(sentinel)
        wait_until(lambda: all(one.client.pubsub_channels() for one in (master, *others)), PATIENCE_SECONDS)
        yield sentinel, master, *others


@contextmanager
def writing(port, acknowledged):
    """Run an application that finds its master through the Sentinel at a port, and skips failed writes.

    Every other write is a script.
    """
    sentinel = Sentinel([("127.0.0.1", port)], socket_timeout=1, protocol=2)
    stopping = threading.Event()

    def write():
        with sentinel.master_for("mymaster", retry=None) as client:
            for number in itertools.count():
                with suppress(redis_py.RedisError):
                    key = f"order {port} {number}"
                    if number % 2:
                        client.set(key, "paid", ex=86_400)
                    else:
                        client.eval("redis.call('SET', KEYS[1], 'paid')", 1, key)
                    acknowledged.append(key)
                if stopping.wait(0.01):
                    return

    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_for_writes(acknowledged)
        yield
    finally:
        stopping.set()
        writer.join()


def wait_for_writes(acknowledged):
    before = len(acknowledged)
    wait_until(lambda: len(acknowledged) > before + 10, PATIENCE_SECONDS)


@contextmanager
def in_step(command):
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            assert any(line.startswith("In step") for line in process.stdout)
            yield process
        finally:
            process.kill()


def commands_of_the_guide(cluster, sentinel, servers):
    """Return the words of each command, with the addresses of this test."""
    section = GUIDE.read_text().split("\n## From Redis with Sentinel\n")[1].split("\n## ")[0]
    text = "".join(re.findall(r"```sh\n(.*?) *```", section, re.DOTALL))
    text = text.replace("db1:7001,db2:7001,db3:7001", cluster.servers[0])
    text = text.replace("sentinel1 -p 26379", f"127.0.0.1 -p {sentinel.port}")
    for number, server in enumerate(servers, 1):
        text = re.sub(rf"redis{number}(:| -p )6379", rf"127.0.0.1\g<1>{server.port}", text)
    assert not re.search(r"\b(redis|sentinel|db)\d", text)
    programs = {"balsadb": [sys.executable, "-m", "balsadb"], "redis-cli": [require("redis-cli")]}
    return [[*programs[program], *rest] for program, *rest in map(shlex.split, text.splitlines())]


def output_of(command):
    return subprocess.check_output(command, text=True, timeout=PATIENCE_SECONDS).split()


@pytest.mark.parametrize("program", few(["redis-server-6.2.6", "redis-server", "valkey-server"]))
def test_the_procedure_of_the_guide_loses_no_acknowledged_write(cluster, new, tmp_path, program):
    acknowledged = []
    with monitored(tmp_path, 2, require(program)) as (sentinel, *servers):
        asking, importing, *refusing = commands_of_the_guide(cluster, sentinel, servers)
        with writing(sentinel.port, acknowledged):
            assert output_of(asking) == ["127.0.0.1", str(servers[0].port)]
            with in_step(importing) as process:
                wait_for_writes(acknowledged)
                for command in refusing:
                    assert output_of(command) == ["OK"]
                time.sleep(3 * DOWN_AFTER_SECONDS)  # an operator who is slower than a failover
                process.send_signal(signal.SIGINT)
                status, said = ending(process)
            with pytest.raises(redis_py.ResponseError):  # nor is a write accepted after the import
                servers[0].client.eval("redis.call('SET', 'late', 1)", 0)
    with writing(int(cluster.servers[0].rpartition(":")[2]), acknowledged):
        pass
    assert new.exists(*acknowledged) == len(acknowledged), said
    assert status == 0, said


@pytest.mark.long
def test_a_failover_behind_a_pause_fails_the_import_and_its_repetition(cluster, new, tmp_path):
    acknowledged = []
    with monitored(tmp_path, replicas=1) as (sentinel, master, replica):
        command = words(master.url, cluster.servers[0], "--follow", "--timeout", 15)
        with writing(sentinel.port, acknowledged), in_step(command) as process:
            master.client.client_pause(int(PATIENCE_SECONDS * 1000), all=False)
            wait_until(lambda: replica.client.info("replication")["role"] == "master", PATIENCE_SECONDS)
            wait_for_writes(acknowledged)
            process.send_signal(signal.SIGINT)
            status, said = ending(process)
        assert (status, "hears nothing from its Sentinels" in said, "are the same" in said) == (
            1,
            True,
            False,
        )
        status, said = run(master.url, cluster.servers[0], "--continue", "--timeout", 5)
        assert (status, "hears nothing from its Sentinels" in said) == (1, True)
        assert run(replica.url, cluster.servers[0], "--continue")[0] == 0
    assert new.exists(*acknowledged) == len(acknowledged)


@pytest.mark.parametrize("moment", few(["before", "during"]))
def test_a_master_that_was_just_replaced_is_no_source(cluster, new, tmp_path, moment):
    with monitored(tmp_path, replicas=1) as (sentinel, master, replica), ExitStack() as stack:
        # Sentinel can't tell the old master, which therefore calls itself one for the whole test.
        master.client.execute_command("ACL", "SETUSER", "default", "-slaveof", "-replicaof")
        ask = partial(sentinel.client.execute_command, "SENTINEL")
        command = words(master.url, cluster.servers[0], "--follow")
        process = stack.enter_context(in_step(command)) if moment == "during" else None
        wait_until(lambda: ask("FAILOVER", "mymaster"), PATIENCE_SECONDS, despite=redis_py.ResponseError)
        wait_until(
            lambda: int(ask("GET-MASTER-ADDR-BY-NAME", "mymaster")[1]) == replica.port, PATIENCE_SECONDS
        )
        if process:
            process.send_signal(signal.SIGINT)
        status, said = ending(process) if process else run(master.url, cluster.servers[0])
    assert (status, f"Sentinel names 127.0.0.1:{replica.port} as the master" in said) == (1, True), said


@pytest.mark.parametrize("way", few(["another address", "its name", "a replica"]))
def test_a_healthy_server_with_sentinels_is_a_source(cluster, new, tmp_path, way):
    with monitored(tmp_path, int(way == "a replica")) as (_, master, *others), ExitStack() as stack:
        source = [master, *others][-1]
        master.client.set("key", 1)
        wait_until(source.client.dbsize, PATIENCE_SECONDS)
        url = source.url
        if way == "another address":
            url = f"redis://{stack.enter_context(Relay(f'127.0.0.1:{source.port}')).address}"
        elif way == "its name":
            url = url_without(source.client, "-client").replace("127.0.0.1", "localhost")
        status, said = run(url, cluster.servers[0])
    assert (status, new.keys()) == (0, [b"key"]), said


@pytest.mark.parametrize("denied", ["-pubsub", "resetchannels"])
def test_a_user_who_may_not_hear_sentinel_is_refused(cluster, new, tmp_path, denied):
    with monitored(tmp_path, replicas=0) as (_, master):
        master.client.set("key", 1)
        status, said = run(url_without(master.client, denied), cluster.servers[0])
    assert (status, "needs the permissions +pubsub +subscribe" in said, new.keys()) == (1, True, []), said
