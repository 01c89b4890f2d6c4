"""The recipes agree with their models, and the models notice bugs. `make fuzz TARGET=recipes` runs longer."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from client.recipes.oracle.campaign import report, run_seed
from compatibility.releases import ROOT, sources
from mutants.planting import Edit, planted
from tiers import few

SEEDS = 64
BLOCK = 8
HUNTED_SEEDS = 600
BUGS = {
    "a block acknowledges a job that it has returned": (
        "job:Job._leave",
        ("not self._wants_retry:", "True:"),
        ("yield from self._ack()", "yield self._asking(int, 'ack')"),
    ),
    "the first renewal waits a third of the TTL": (
        "renewal:until_renewal",
        ("max(0.0, min(ends_at - now() - ttl * 2 / 3, ttl / 3))", "ttl / 3"),
    ),
    "a renewal needs room": ("leases:LeasedSlots._extension", ("_EXTEND", "_EXTEND.removeprefix(EXEMPT)")),
    "a block acknowledges twice": (
        "job:Job._ack",
        ("self._outcome = _ACKNOWLEDGED", "self._possible_acks = 0"),
    ),
    "a late grant is taken as it is": ("renewal:is_short", ("< ttl / 2", "<= 0")),
    "a failed renewal is the last": ("renewal:renew", ("has_failed = True", "return")),
    "a block releases the next holder": (
        "holds:Holds.end_block",
        ("in reversed(holds) if block.covers(hold)", "in reversed(holds)"),
    ),
}
FAULTS_OF_0_5_0 = [
    "a job that was returned is deleted",
    "a false LeaseLost",
    "a second client gets the lease",
    "get fails for lack of room",
]


@pytest.mark.oracle
@pytest.mark.extra
@pytest.mark.parametrize("seed", few(range(0, 10 * SEEDS, BLOCK), SEEDS // BLOCK))
def test_the_recipes_agree_with_their_models(seed):
    for one in range(seed, seed + BLOCK):
        world, error = run_seed(one)
        assert error is None, report(one, world, error)


def test_a_seed_determines_its_run():
    for seed in range(2):
        first, second = ([at for at, _ in run_seed(seed)[0].trace] for _ in range(2))
        assert first == second


@pytest.mark.long
@pytest.mark.patches
@pytest.mark.parametrize("bug", BUGS)
def test_the_models_notice_a_planted_bug(bug):
    where, *changes = BUGS[bug]
    with planted(tuple(Edit(f"client.recipes.{where}", *change) for change in changes)):
        error = next(filter(None, (run_seed(seed)[1] for seed in range(HUNTED_SEEDS))), None)
    assert isinstance(error, AssertionError)


HUNT = """
import sys
from balsadb.kv import protocol
from balsadb.kv.protocol import batch, reply
sys.modules.update({"balsadb.protocol": protocol, "balsadb.protocol.reply": reply, "kv.old_batches": batch})
from client.recipes.oracle.campaign import run_seed
missing = set(sys.argv[2:])
for seed in range(int(sys.argv[1])):
    error = str(run_seed(seed)[1])
    if not (missing := {fault for fault in missing if fault not in error}):
        break
print(sorted(missing))
"""
"""Runs the models on 0.5.0, whose modules it gives the names that they import."""


@pytest.mark.long
def test_the_models_notice_the_faults_of_0_5_0(tmp_path):
    folders = sources("0.5.0", tmp_path, "tests/kv"), tmp_path / "tests", ROOT / "tests"
    path = os.pathsep.join(map(str, folders))
    command = [sys.executable, "-P", "-c", HUNT, str(HUNTED_SEEDS), *FAULTS_OF_0_5_0]
    assert subprocess.check_output(command, env=os.environ | {"PYTHONPATH": path}, text=True) == "[]\n"
