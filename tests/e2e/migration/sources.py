"""Sources for an import: servers that can be restarted, clusters, and a relay that changes commands."""

import contextlib
import subprocess
from collections import defaultdict
from pathlib import Path

import hiredis
import redis as redis_py

from balsadb.testing import _choose_ports
from e2e.migration.migrating import PATIENCE_SECONDS
from installed import require
from kit.relay import Relay
from kit.waiting import wait_until
from real_redis import answers

EXPIRY = 4_102_444_800
"""A whole minute in the year 2100."""


class Redis:
    """A server that keeps its port across restarts, and saves nothing by itself."""

    def __init__(self, directory: Path, *options, program=None):
        ((self.port, self.second_port, _),) = _choose_ports(1, None, "127.0.0.1")
        self.url = f"redis://127.0.0.1:{self.port}"
        self.client = redis_py.Redis(port=self.port, protocol=2, retry=None, socket_timeout=PATIENCE_SECONDS)
        self.directory = directory
        directory.mkdir(exist_ok=True)
        self.command = [program or require("redis-server"), "--port", self.port, "--bind", "127.0.0.1"]
        self.command += ["--save", "", "--dir", directory, "--logfile", directory / "log", *options]

    def start(self):
        self.process = subprocess.Popen(list(map(str, self.command)), stdout=subprocess.DEVNULL)
        wait_until(lambda: answers(self.port, self.process, self.directory / "log"), PATIENCE_SECONDS)

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.client.connection_pool.disconnect()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()


@contextlib.contextmanager
def redis_cluster(directory, program=None):
    """Yield the three masters of a Redis Cluster."""
    with contextlib.ExitStack() as stack:
        masters = []
        for slots in (0, 5_000), (5_001, 11_000), (11_001, 16_383):
            master = Redis(directory / str(slots[0]), "--cluster-enabled", "yes", program=program)
            master.command += ["--cluster-port", master.second_port]
            masters.append(stack.enter_context(master))
            master.client.execute_command("CLUSTER", "ADDSLOTSRANGE", *slots)
            master.client.execute_command("CLUSTER", "SET-CONFIG-EPOCH", len(masters))
            master.client.execute_command(
                "CLUSTER", "MEET", "127.0.0.1", masters[0].port, masters[0].second_port
            )
        wait_until(
            lambda: {one.client.cluster("INFO")["cluster_state"] for one in masters} == {"ok"},
            PATIENCE_SECONDS,
        )
        yield masters


@contextlib.contextmanager
def replica_of(master, directory, program=None):
    master.client.config_set("repl-diskless-sync-delay", 0)
    master.client.config_set("repl-ping-replica-period", 1)
    with Redis(directory / "replica", "--replicaof", "127.0.0.1", master.port, program=program) as replica:
        wait_until(lambda: replica.client.info("replication")["master_link_status"] == "up", PATIENCE_SECONDS)
        yield replica


class Changing(Relay):
    """Stands before a server. `change` gets each command, and returns the one to send; None cuts the link."""

    def __init__(self, port, change):
        super().__init__(f"127.0.0.1:{port}")
        self.url = f"redis://{self.address}"
        self._change = change
        self._readers = defaultdict(hiredis.Reader)

    def on_request(self, link, data):
        reader = self._readers[link]
        reader.feed(data)
        commands = [self._change(command) for command in iter(reader.gets, False)]
        return None if None in commands else b"".join(hiredis.pack_command(tuple(one)) for one in commands)
