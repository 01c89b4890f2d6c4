"""Random faults on real processes: whatever dies, stops or is cut off, clients see one correct copy.

BALSADB_NEMESIS_ROUNDS makes the runs longer, BALSADB_NEMESIS_SEED chooses another one.
"""

from __future__ import annotations

import os
import sys

import pytest

from balsadb.sim.history import Action, certain
from e2e import mutant_server
from e2e.link_proxy import cluster_behind_proxies
from e2e.nemesis import FAULTS, SETTINGS, Nemesis

ROUNDS = int(os.environ.get("BALSADB_NEMESIS_ROUNDS", "5"))
SEEDS = [int(os.environ["BALSADB_NEMESIS_SEED"])] if "BALSADB_NEMESIS_SEED" in os.environ else [1, 2]
LEASES = {**SETTINGS, "read-leases": "yes"}


def run(nodes, seed, rounds, directory, settings=SETTINGS, **options) -> None:
    with cluster_behind_proxies(nodes, directory=directory, settings=settings) as (cluster, links):
        nemesis = Nemesis(cluster, links, seed, **options)
        nemesis.run(rounds)
    print(*nemesis.schedule, sep="\n")
    history = nemesis.load.history
    assert {operation.action for operation in history} == set(Action)
    assert certain(history) > 200 * rounds


@pytest.mark.promise
def test_clients_see_one_correct_copy_through_one_fault_at_a_time(tmp_path):
    faults = ("kill all", "pause the leader", "isolate one", *["depose the leader"] * 3)
    run(3, 1, len(faults), tmp_path, faults=[FAULTS[name] for name in faults], at_once=1)


@pytest.mark.promise
def test_reads_under_leases_are_linearizable_while_leaders_are_frozen_and_cut_off(tmp_path):
    faults = ("pause the leader", *["depose the leader"] * 2)
    run(3, 1, len(faults), tmp_path, LEASES, faults=[FAULTS[name] for name in faults], at_once=1)


@pytest.mark.long
@pytest.mark.timeout(90 + 120 * ROUNDS)
@pytest.mark.parametrize("nodes", [3, 5])
def test_reads_under_leases_are_linearizable_through_all_faults(nodes, tmp_path):
    run(nodes, 3, 2 * ROUNDS, tmp_path, LEASES)


@pytest.mark.long
@pytest.mark.timeout(90 + 60 * ROUNDS)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("nodes", [3, 5])
def test_clients_see_one_correct_copy_through_kills_pauses_and_cut_links(nodes, seed, tmp_path):
    run(nodes, seed, ROUNDS, tmp_path)


BUGS = {
    "a leader reads without asking a quorum": ("depose the leader", "not linearizable"),
    "a follower reads without a read index": ("isolate one", "not linearizable"),
    "a lease never ends": ("depose the leader", "not linearizable"),
    "the boot counter is not incremented": (
        "kill one",
        "event=stopped .*(own payload|an old copy was put back)",
    ),
}
"""Bugs on purpose, with the fault that brings them to light and what is then found."""


@pytest.mark.long
@pytest.mark.patches
@pytest.mark.parametrize("bug", BUGS)
def test_a_bug_on_purpose_is_found(bug, tmp_path):
    fault, finding = BUGS[bug]
    command = [sys.executable, mutant_server.__file__, bug, "serve"]
    settings = LEASES if "lease" in bug else SETTINGS
    with (
        cluster_behind_proxies(3, directory=tmp_path, settings=settings, command=command) as (cluster, links),
        pytest.raises(AssertionError, match=finding),
    ):
        Nemesis(cluster, links, seed=1, faults=[FAULTS[fault]], at_once=1).run(rounds=4)
