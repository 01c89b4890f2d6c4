"""Every command of docs/shards.md, run on three machines while a program writes keys and takes locks.

After each section, all acknowledged writes must be there, except those that the operator has given up.
"""

from __future__ import annotations

import itertools
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import pytest

from e2e.network import Network
from e2e.runbook import CLEAN, DESK, Operator
from installed import require
from operations_page import DOCS, GUIDES, Step, steps

pytestmark = pytest.mark.long

SECTIONS = {part.partition("\n")[0]: steps(part) for part in (DOCS / "shards.md").read_text().split("\n## ")}
RESTART = "Restart the machines"
BACKUP = "Take a backup"
ABANDON = "Give up a lost shard"
RESTORE = "Restore a backup"
MERGE = "Go back to one shard"
SLOTS_OF_C = range(4096, 8192)
VARYING = re.compile(r"\b[0-9a-f]{8,}\b|\d[\d,.]*(?:[km]b)?|(?<= )-(?= )")
"""An id, a number, a size, or the dash for a size that is not known yet."""


def shows(line: str, output: str) -> bool:
    """Tell whether a line is in the output, but for its numbers and spacing. `...` stands for other lines."""

    def shape(text: str) -> str:
        return " ".join(VARYING.sub("#", text).split())

    return line == "..." or shape(line) in shape(output)


class Load:
    """Runs `audited_load.py`, and judges its reports."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.backup_began = 0.0

    def check(self, section: str) -> None:
        print(file=self._process.stdin, flush=True)
        writers = json.loads(self._process.stdout.readline())
        print(section, [(one["keys"], len(one["lost"]), len(one["errors"])) for one in writers])
        for one in writers:
            is_given_up = section == RESTORE or (section == ABANDON and one["slot"] in SLOTS_OF_C)
            assert bool(one["lost"]) == is_given_up, (section, one["database"], one["slot"])
            assert all(acknowledged > self.backup_began for acknowledged in one["lost"]), section
            assert not one["doubled"], section
            assert all(earlier < later for earlier, later in itertools.pairwise(one["tokens"])), section
            assert is_given_up or section == MERGE or not one["errors"], section


def lose_shard(name: str, directory: Path) -> None:
    """Kill a shard's nodes, and take their data away. Their services start them again."""
    machines = [directory / machine for machine in ("db1", "db2", "db3")]
    started = re.compile(rf"event=node-started .*shard={name} pid=(\d+)")
    processes = [int(started.findall((machine / "log").read_text())[-1]) for machine in machines]
    for process in processes:
        os.kill(process, signal.SIGSTOP)
    for machine in machines:
        (machine / "data/shards" / name).rename(machine / "lost")
    for process in processes:
        os.kill(process, signal.SIGKILL)


def count_leaders(operator: Operator) -> Counter[str]:
    listing = operator.run(Step(0, "", "balsadb shard list"))
    return Counter(re.findall(r" (db\d):\d+$", listing, re.MULTILINE))


def await_even_leaders(operator: Operator) -> None:
    deadline = time.monotonic() + 60
    while sorted((counts := count_leaders(operator)).values()) != [1, 1, 2]:
        assert time.monotonic() < deadline, counts
        time.sleep(2)


@pytest.fixture
def network(tmp_path):
    require("curl")
    with Network([DESK, "db1", "db2", "db3"], tmp_path, like_debian=True) as network:
        yield network


@pytest.fixture
def operator(network, tmp_path):
    operator = Operator(tmp_path, network, shows)
    yield operator
    operator.close()


@pytest.fixture
def load(operator, network, tmp_path):
    for step in steps(GUIDES["operations"].partition("## Checking the cluster")[0]):
        operator.do(step)
    program = Path(__file__).with_name("audited_load.py")
    words = sys.executable, "-P", str(program), "db1:7001,db2:7001,db3:7001", str(tmp_path / "db1/password")
    command = network.machines[DESK].inside(*words)
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=CLEAN
    ) as run:
        yield Load(run)
        run.kill()


@pytest.mark.timeout(1800)
def test_the_guide_loses_only_what_the_operator_gives_up(operator, load, tmp_path):
    assert all(SECTIONS[name] for name in (RESTART, BACKUP, ABANDON, RESTORE, MERGE))
    for section, commands in SECTIONS.items():
        if section == BACKUP:
            load.backup_began = time.monotonic()
        if section == ABANDON:
            lose_shard("c", tmp_path)
        for step in commands:
            operator.do(step)
        if section == RESTART:
            await_even_leaders(operator)
        load.check(section)
