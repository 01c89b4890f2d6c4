"""Every command of docs/standby.md, under load, with 100 ms in each direction between the sites."""

from __future__ import annotations

import itertools
import json
import re
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from e2e.network import Network
from e2e.runbook import CLEAN, DESK, Operator
from e2e.test_shards_guide import shows
from e2e.wan import Wan
from installed import require
from kit.waiting import wait_until
from operations_page import DOCS, GUIDES, Step, settings, steps

pytestmark = pytest.mark.long

TEXT = (DOCS / "standby.md").read_text()
SECTIONS = {part.partition("\n")[0]: steps(part) for part in TEXT.split("\n## ")}
NEAR, FAR = ("db1", "db2", "db3"), ("db4", "db5", "db6")
DELAY_SECONDS = 0.1
BREAK_SECONDS = 60
SHORT_LOG = 'snapshot-log-bytes = "4MiB"\n'
"""So that the standby needs a snapshot after the break."""


class Sites:
    def __init__(self, directory, network):
        self.directory, self._network = directory, network
        self.operator = Operator(directory, network, shows)

    def follow(self, section):
        for step in SECTIONS[section]:
            self.operator.do(step)

    def run(self, machine, command, *statuses):
        step = Step(0, machine, command, statuses or (0,))
        return self.operator.do(step) if command.startswith("systemctl") else self.operator.run(step)

    def configure(self, name, text):
        (self.directory / name / "balsadb.toml").write_text(self.operator.resolve(text + SHORT_LOG, name))

    def metric(self, name):
        """Return a node's own word on the lag, and a time before it was asked."""
        now = time.time()
        text = self.run(name, f"curl -fsS http://{name}:9001/metrics | grep ^balsadb_standby_lag_seconds")
        return float(text.split()[-1]), now

    def log(self, name):
        return (self.directory / name / "log").read_text()

    def numbers(self, key):
        return [int(one) for one in re.findall(r"\d+", self.run("", f"balsadb shell LRANGE {key} 0 -1"))]

    @contextmanager
    def load(self, servers, key):
        """Write from the desk. Afterwards, the list has the time at which each number was acknowledged."""
        program, output = Path(__file__).with_name("counting_load.py"), self.directory / key
        command = [sys.executable, str(program), servers, str(self.directory / "db1/password"), key]
        times = []
        with open(output, "w") as file:
            process = subprocess.Popen(self._network.machines[DESK].inside(*command), stdout=file, env=CLEAN)
        try:
            wait_until(output.read_text, 60, "the load has begun")
            yield times
            assert process.poll() is None, "a write has failed"
        finally:
            process.kill()
            process.wait()
        times += [float(line.split()[1]) for line in output.read_text().splitlines()]


@pytest.fixture
def world(tmp_path):
    require("curl")
    with (
        Network([DESK, *NEAR, *FAR], tmp_path, like_debian=True) as network,
        Wan(network, FAR, DELAY_SECONDS) as wan,
    ):
        sites = Sites(tmp_path, network)
        yield sites, wan
        sites.operator.close()


def set_up(sites):
    first = settings(GUIDES["operations"])["db1"]
    for name in NEAR:
        sites.configure(name, first.replace('name = "db1"', f'name = "{name}"'))
    for step in steps(GUIDES["operations"].split("## Checking")[0]):
        sites.operator.do(step)
    for name in NEAR:
        sites.configure(
            name, settings(TEXT)["db4"].replace('"db4"', f'"{name}"').replace("standby = true", "")
        )
    sites.configure("db4", settings(TEXT)["db4"])


def break_the_link(sites, wan):
    wan.cut()
    time.sleep(BREAK_SECONDS + 1)
    for name in ("db1", "db4"):
        assert BREAK_SECONDS < sites.metric(name)[0] < BREAK_SECONDS + 30
    assert "warning: the standby, node 4, is 6" in sites.run("", "balsadb doctor", 1)
    wan.mend()
    wait_until(lambda: sites.metric("db1")[0] < 2, 90, "the standby has caught up")
    assert "event=state-installed" in sites.log("db4")


def check_that_the_old_nodes_stay_out(sites):
    for name in NEAR:
        sites.run(name, "systemctl start balsadb")
    for name in NEAR:
        wait_until(lambda name=name: "a standby has taken over" in sites.log(name), 60, f"{name} knows")
        assert "role=leader" not in sites.log(name).rpartition("event=started")[2]
        assert "removed" in sites.run(name, f"curl -sS http://{name}:9001/readyz")
    assert json.loads(sites.run("", "balsadb member list --json"))["voters"] == [4]


@pytest.mark.timeout(900)
def test_a_standby_takes_over_with_a_prefix_of_the_writes_and_the_cluster_moves_back_and_forth(world):
    sites, wan = world
    set_up(sites)
    with sites.load("db1:7001,db2:7001,db3:7001", "first") as times:
        sites.follow("Set it up")
        break_the_link(sites, wan)
        wan.cut()
        time.sleep(2)
        said = [sites.metric(name) for name in (*NEAR, "db4")]
    assert max(later - earlier for earlier, later in itertools.pairwise(times)) < 5
    for name in NEAR:
        sites.run(name, "systemctl kill balsadb")
    wan.mend()

    sites.follow("Take over")
    kept = sites.numbers("first")
    assert kept == list(range(len(kept)))
    assert 0 < len(kept) < len(times), "the writes since the cut are lost"
    print("lags", said, "first lost write", times[len(kept)])
    for lag, now in said:
        assert now - lag <= times[len(kept)] < now - lag + 5
    check_that_the_old_nodes_stay_out(sites)

    peers = ",".join((*NEAR, *FAR))
    for name in FAR[1:]:
        text = settings(TEXT)["db4"].replace('"db4"', f'"{name}"').replace("db1,db2,db3,db4", peers)
        sites.configure(name, text.replace("standby = true", ""))
        sites.run("db1", f"scp -p /etc/balsadb/peer-secret /etc/balsadb/password {name}:/etc/balsadb/")
    with sites.load("db4:7001", "second") as times:
        sites.follow("Go back")
        assert "standby, " in sites.run("", "balsadb status")
        sites.follow("Move on purpose")
        time.sleep(2)
    sites.operator.do(Step(0, "", "export BALSADB_SERVERS=db4:7001,db5:7001,db6:7001"))
    assert sites.numbers("second") in (list(range(len(times))), list(range(len(times) + 1)))
    assert sites.numbers("first") == kept
