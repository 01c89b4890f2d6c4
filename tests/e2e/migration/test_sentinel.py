"""Leaving a Redis that a real Sentinel monitors: by the guide, and with the pause that it warns of."""

import itertools
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
import redis as redis_py
from redis.sentinel import Sentinel

from e2e.migration.migrating import PATIENCE_SECONDS, url_without
from e2e.migration.sources import Redis, replica_of
from e2e.migration.test_sources import ending, run, words
from installed import require
from kit.waiting import wait_until

GUIDE = Path(__file__).parents[3] / "docs/migration.md"
DOWN_AFTER_SECONDS = 2


@contextmanager
def monitored(directory, replicas):
    """Yield a Sentinel, its master, and the replicas."""
    with ExitStack() as stack:
        master = stack.enter_context(Redis(directory))
        others = []
        for number in range(replicas):
            (directory / str(number)).mkdir()
            others.append(stack.enter_context(replica_of(master, directory / str(number))))
            others[-1].client.config_set("repl-diskless-sync-delay", 0)  # or a failover takes 5 s longer
        sentinel = Redis(directory / "sentinel")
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
    """Run an application that finds its master through the Sentinel at a port, and skips failed writes."""
    sentinel = Sentinel([("127.0.0.1", port)], socket_timeout=1, protocol=2)
    stopping = threading.Event()

    def write():
        with sentinel.master_for("mymaster", retry=None) as client:
            for number in itertools.count():
                with suppress(redis_py.RedisError):
                    client.set(key := f"order {port} {number}", "paid", ex=86_400 if number % 2 else None)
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
def warned_and_in_step(command):
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            assert process.stdout.readline().startswith("Sentinel monitors the source")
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


@pytest.mark.extra
def test_the_procedure_of_the_guide_loses_no_acknowledged_write(cluster, new, tmp_path):
    acknowledged = []
    with monitored(tmp_path, replicas=2) as (sentinel, *servers):
        asking, importing, *refusing, asking_again = commands_of_the_guide(cluster, sentinel, servers)
        with writing(sentinel.port, acknowledged):
            master = output_of(asking)
            assert master == ["127.0.0.1", str(servers[0].port)]
            with warned_and_in_step(importing) as process:
                wait_for_writes(acknowledged)
                for command in refusing:
                    assert output_of(command) == ["OK"]
                time.sleep(3 * DOWN_AFTER_SECONDS)  # an operator who is slower than a failover
                process.send_signal(signal.SIGINT)
                status, said = ending(process)
            master_at_the_end = output_of(asking_again)
    with writing(int(cluster.servers[0].rpartition(":")[2]), acknowledged):
        pass
    assert new.exists(*acknowledged) == len(acknowledged), said
    assert (status, master_at_the_end) == (0, master), said


@pytest.mark.long
def test_a_failover_behind_a_pause_fails_the_import_and_its_repetition(cluster, new, tmp_path):
    acknowledged = []
    with monitored(tmp_path, replicas=1) as (sentinel, master, replica):
        command = words(master.url, cluster.servers[0], "--follow")
        with writing(sentinel.port, acknowledged), warned_and_in_step(command) as process:
            master.client.client_pause(int(PATIENCE_SECONDS * 1000), all=False)
            wait_until(lambda: replica.client.info("replication")["role"] == "master", PATIENCE_SECONDS)
            wait_for_writes(acknowledged)
            process.send_signal(signal.SIGINT)
            status, said = ending(process)
        assert (status, "has lost a replica" in said, "are the same" in said) == (1, True, False)
        status, said = run(master.url, cluster.servers[0], "--continue")
        assert (status, "hears nothing from its Sentinels" in said) == (1, True)
        assert run(replica.url, cluster.servers[0], "--continue")[0] == 0
    assert new.exists(*acknowledged) == len(acknowledged)


@pytest.mark.long
@pytest.mark.parametrize(("replicas", "denied"), [(0, ""), (0, "-pubsub"), (0, "resetchannels"), (1, "")])
def test_a_healthy_server_with_sentinels_is_a_source(cluster, new, tmp_path, replicas, denied):
    with monitored(tmp_path, replicas) as (_, master, *others):
        source = [master, *others][-1]
        master.client.set("key", 1)
        wait_until(source.client.dbsize, PATIENCE_SECONDS)
        status, said = run(url_without(source.client, *denied.split()), cluster.servers[0])
    assert (status, new.keys()) == (0, [b"key"]), said
    assert ("Sentinel monitors" in said) == (denied != "-pubsub")
