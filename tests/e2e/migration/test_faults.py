"""A live import meets every fault at every step, and never ends with 0 while data is missing.

After the fault is over, the same command with `--continue` brings everything. CI runs each fault at
one step; the whole table is `long`.
"""

import itertools
import signal
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass

import pytest
import redis as redis_py

from balsadb.testing import LocalCluster
from e2e.migration.contents import contents
from e2e.migration.migrating import PATIENCE_SECONDS, port_of
from e2e.migration.sources import EXPIRY, Changing, Redis

STEPS = {
    "enabling events": lambda command, seen: command[:2] == [b"CONFIG", b"SET"],
    "listing": lambda command, seen: command[0] == b"SCAN" and seen == 1,
    "copying": lambda command, seen: command[0] == b"DUMP" and seen == 600,
    "in a large list": lambda command, seen: command[0] == b"LRANGE" and seen == 3,
    "comparing": lambda command, seen: command[0] == b"GET" and seen == 100,
    "functions": lambda command, seen: command[0] == b"FUNCTION",
}
"""Whether a command to the source, after so many of its name, is the moment of the fault."""
KEYS = 1_200


@dataclass
class Run:
    """Each fault gets the command at which it strikes, and returns the one that the source gets."""

    source: Redis
    cluster: LocalCluster
    new: redis_py.Redis
    process: subprocess.Popen = None

    def connection_breaks(self, command):
        return None

    def source_hangs(self, command):
        self.source.process.send_signal(signal.SIGSTOP)
        return command

    def source_dies(self, command):
        self.source.kill()

    def source_restarts_empty(self, command):
        self.source.kill()
        self.source.start()

    def source_refuses(self, command):
        return [b"EVAL", b"return redis.error_reply('ERR not today')", b"0"]

    def source_answers_nonsense(self, command):
        return [b"ECHO", b"nonsense"]

    def source_answers_nil(self, command):
        return [b"GET", b"nothing"]

    def target_dies(self, command):
        self.cluster.kill(1)
        return command

    def target_hangs(self, command):
        self.cluster.pause(1)
        return command

    def target_loses_its_keys(self, command):
        self.new.flushall()
        return command

    def sigterm(self, command):
        self.process.terminate()
        return command

    def sigkill(self, command):
        self.process.kill()
        return command


FAULTS = [name for name, method in vars(Run).items() if callable(method) and not name.startswith("_")]
USUAL = set(zip(FAULTS, itertools.cycle(STEPS)))


def fill(client):
    client.mset({f"key {number}": number for number in range(KEYS)})
    client.expireat("key 0", EXPIRY)
    client.rpush("queue", *[b"%020000d" % number for number in range(150)])
    client.function_load("#!lua name=one\nredis.register_function('one', function() return 1 end)")


@contextmanager
def start(cluster, url, *flags):
    words = [sys.executable, "-m", "balsadb", "import", url, "--servers", cluster.servers[0], *flags]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            process.kill()  # or the test would wait for a hung import even after its timeout


@pytest.mark.parametrize(
    ("fault", "step"),
    [
        pytest.param(*row, marks=[] if row in USUAL else [pytest.mark.long])
        for row in itertools.product(FAULTS, STEPS)
    ],
)
def test_everything_comes_or_the_status_says_so(cluster, new, tmp_path, fault, step):
    counts, struck = {}, []

    def change(command):
        seen = next(counts.setdefault(command[0], itertools.count()))
        if struck or not STEPS[step](command, seen):
            return command
        struck.append(command)
        return getattr(run, fault)(command)

    with Redis(tmp_path) as source, Changing(source.port, change) as relay:
        fill(source.client)
        wanted = contents(source.port)
        run = Run(source, cluster, new)
        # Where nothing is away, only a slow machine could use up the time.
        seconds = 5 if fault.endswith(("hangs", "dies")) else PATIENCE_SECONDS
        with start(cluster, relay.url, "--timeout", str(seconds)) as run.process:
            said = run.process.communicate()[0]
        assert struck, said
        if fault == "target_dies":
            cluster.start(1)
        elif fault == "target_hangs":
            cluster.resume(1)
        cluster.wait_ready()
        if run.process.returncode == 0:
            assert contents(port_of(new)) == wanted, said
            return
        assert fault != "connection_breaks", said
        assert fault == "sigkill" or "--continue" in said, said
        assert "unexpected" not in said
        if fault == "sigterm":
            assert run.process.returncode == 128 + signal.SIGTERM
            assert source.client.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}
        if fault == "source_restarts_empty":
            assert "is another one" in said
            assert new.dbsize() == KEYS + 1 or step not in ("comparing", "functions")
        source.kill()
        source.start()
        fill(source.client)
        with start(cluster, source.url, "--continue") as again:
            said = again.communicate()[0]
        assert again.returncode == 0, said
        assert contents(port_of(new)) == wanted


def test_keys_that_scan_never_names_are_missed_aloud(cluster, new, tmp_path):
    def change(command):
        return [*command, b"MATCH", b"*[^7]"] if command[0] == b"SCAN" else command

    with Redis(tmp_path) as source, Changing(source.port, change) as relay:
        source.client.mset({f"key {number}": number for number in range(100)})
        with start(cluster, relay.url) as process:
            said = process.communicate()[0]
    assert process.returncode == 1
    assert "at least 10 of them are not here" in said


def test_a_source_whose_info_names_no_database_is_not_taken_for_empty(cluster, new, tmp_path):
    def change(command):
        return [b"INFO", b"nothing"] if command == [b"INFO", b"keyspace"] else command

    with Redis(tmp_path) as source, Changing(source.port, change) as relay:
        source.client.set("key", 1)
        with start(cluster, relay.url) as process:
            process.communicate()
    assert (process.returncode, new.keys()) == (0, [b"key"])
