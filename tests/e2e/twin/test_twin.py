"""A node with a long history costs about as much as its twin, which has got only the resulting data."""

from __future__ import annotations

import json
import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from balsadb.cli.inspect import _machine
from balsadb.testing import LocalCluster
from e2e.load import Connection
from e2e.twin.history import DATABASES, INDEX, PATIENCE_SECONDS, History, send
from soak.launch import NODE
from soak.leaks.processes import SETTINGS, _connect

MIB = 1024 * 1024
MARGINS = {
    "bytes on disk": (1.4, 0),
    "objects in memory": (1.1, 0),
    "resident bytes": (1, 96 * MIB),
}
"""The old node may take this factor of its twin's amount, plus this much."""
CPU_FACTOR, CPU_SECONDS = 2.5, 0.000_1
"""The same for one command."""
REPEATS = 5
TRIES_MIN, TRIES_MAX = 3, 20
"""Other processes add to the CPU time, and a rare try shows far too little. So the second least counts."""
COMMANDS = (
    (0, "GET kept:7"),
    (0, "GET removed:00000007"),
    (0, "SET probe v", "PEXPIRE probe 86400000", "DEL probe"),
    (0, "RANDOMKEY"),
    (0, "DBSIZE", "INFO keyspace"),
    (0, "PUBLISH channel message", "PUBSUB CHANNELS", "CLIENT LIST"),
    (0, "EVAL return(1) 0"),
    (0, "SESSION OPEN probe 600000"),
    (1, "SCAN 0 COUNT 10"),
    (1, "KEYS z*"),
    (1, "RPUSH queue job", "LRANGE queue 0 -1", "RPOP queue"),
    (1, "ZADD schedule 0 job", "ZRANGE schedule 0 -1", "ZPOPMIN schedule"),
    (1, "ZRANGE ranking 0 -1"),
    (1, "SADD running job", "SPOP running"),
    (1, f"HGETALL tokens:0:{'k' * 150}"),
    (1, "JSON.GET json:0", "PFCOUNT visitors"),
    (1, "XRANGE events - +"),
    (1, "XREADGROUP GROUP workers heir STREAMS events 0", "XPENDING events workers", "XINFO GROUPS events"),
    (1, "FT.SEARCH documents common NOCONTENT"),
    (1, "FT.SEARCH documents topic* NOCONTENT"),
    (1, "FT.SEARCH documents @n:[0,500] NOCONTENT"),
    (1, [b"FT.SEARCH", b"documents", b"*=>[KNN 3 @v $v]", *b"PARAMS 2 v 0123456789abcdef DIALECT 2".split()]),
    (2, "SCAN 0", "RANDOMKEY"),
    (3, "KEYS *"),
    (3, "RANDOMKEY"),
)
"""A database, and commands that are measured together and leave the data as it was."""


class Twin:
    """A cluster of one node, with a probe inside."""

    def __init__(self, cluster: LocalCluster, sockets: Path) -> None:
        self.cluster, self.node, self._sockets = cluster, cluster.nodes[1], sockets

    def ask(self, method: str):
        with _connect(self._sockets / str(self.node.pid)) as probe:
            print(method, file=probe, flush=True)
            return json.loads(probe.readline())

    def connect(self) -> closing[Connection]:
        return closing(Connection(self.node.client_address, PATIENCE_SECONDS))

    def cpu_seconds(self, database: int, *commands) -> float:
        with self.connect() as connection:
            send(connection, [f"SELECT {database}"])
            before = self.ask("cpu_seconds")
            send(connection, commands * REPEATS)
            return (self.ask("cpu_seconds") - before) / REPEATS


@contextmanager
def started() -> Iterator[Twin]:
    with ExitStack() as stack:
        sockets = stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-twin-"))
        path = os.pathsep.join(filter(None, [str(Path(__file__).parents[2]), os.environ.get("PYTHONPATH")]))
        command = ["env", f"PYTHONPATH={path}", sys.executable, "-P", "-m", "e2e.twin.probe", sockets]
        cluster = stack.enter_context(LocalCluster(1, settings=SETTINGS, command=[*command, "-m", NODE]))
        yield Twin(cluster, Path(sockets))


def copy_data(old: Twin, young: Twin) -> None:
    with old.connect() as source, young.connect() as target:
        send(target, ["SELECT 1", INDEX])
        for database in DATABASES:
            keys = send(source, [f"SELECT {database}", "KEYS *"])[1]
            times = send(source, [[b"PEXPIRETIME", key] for key in keys])
            dumps = send(source, [[b"DUMP", key] for key in keys])
            rows = zip(keys, times, dumps, strict=True)
            restores = [[b"RESTORE", key, b"%d" % max(ms, 0), dump, b"ABSTTL"] for key, ms, dump in rows]
            assert send(target, [f"SELECT {database}", *restores, "DBSIZE"])[-1] == len(keys) > 0


def differences(old: Twin, young: Twin) -> Iterator[str]:
    """Yield what the old node takes too much of. All figures are printed."""
    for database, *commands in COMMANDS:
        tries = []
        while len(tries) < TRIES_MAX:
            tries.append([twin.cpu_seconds(database, *commands) for twin in (old, young)])
            if len(tries) >= TRIES_MIN:
                least = [sorted(times)[1] for times in zip(*tries, strict=True)]
                if is_alike := least[0] <= CPU_FACTOR * least[1] + CPU_SECONDS:
                    break
        print(line := f"CPU time of {commands[0]!s:.40}: {least[0] * 1e6:,.0f} us, not {least[1] * 1e6:,.0f}")
        if not is_alike:
            yield line
    own, others = old.ask("sizes"), young.ask("sizes")
    for name, (factor, more) in MARGINS.items():
        print(line := f"{name}: {own[name]:,}, not {others[name]:,}")
        if own[name] > factor * others[name] + more:
            yield line


@pytest.mark.parametrize(
    ("seed", "rounds"),
    [
        pytest.param(0, 2, marks=pytest.mark.promise, id="short"),
        pytest.param(1, 12, marks=[pytest.mark.long, pytest.mark.timeout(1800)], id="long"),
    ],
)
def test_costs_follow_the_data_and_not_its_history(seed, rounds):
    with started() as old, started() as young:
        History(old.node.client_address, seed).run(rounds)
        old.ask("settle")
        copy_data(old, young)
        young.ask("settle")
        found = list(differences(old, young))
        old.cluster.restart(1)
        old.cluster.wait_ready()
        found += [f"after a restart, {line}" for line in differences(old, young)]
        if found:
            raise AssertionError("; ".join(found))
        old.cluster.stop()
        with _machine(str(old.node.data_dir)) as machine:
            assert machine.statistics.flaws() == []
            assert machine.statistics.count_stale_expiry_entries() == 0
