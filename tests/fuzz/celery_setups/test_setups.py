"""Small Celery set-ups keep their promises, and show the faults of release 0.5.0."""

from __future__ import annotations

import pytest

from compatibility.releases import sources
from fuzz.celery_setups.campaign import run_seed
from fuzz.celery_setups.plan import STOP, draw
from installed import require_package

WITH_COPIES = [2234, 1457, 470, 1126]
"""A worker stops while it holds copies of a task. Which ones it holds depends on the timing."""
WITH_AN_IDLE_RESTART = 614


@pytest.fixture
def celery():
    require_package("celery")


def test_the_seeds_stand_for_what_they_were_chosen_for():
    for seed in WITH_COPIES:
        first = draw(seed).rounds[0]
        assert first.busy_fault == STOP
        assert sum(job.kind == "copied" for job in first.jobs) > 8
    plan = draw(WITH_AN_IDLE_RESTART)
    second = plan.rounds[1]
    assert (plan.protocol, plan.nodes, second.jobs[0].kind) == (3, 1, "gated")
    assert second.idle_fault.startswith("restart")


@pytest.mark.oracle
@pytest.mark.slow
@pytest.mark.extra
@pytest.mark.usefixtures("celery")
@pytest.mark.parametrize("seed", [WITH_COPIES[0], WITH_AN_IDLE_RESTART])
def test_a_set_up_keeps_its_promises(seed):
    failure = run_seed(seed)
    assert failure is None, failure


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.usefixtures("celery")
@pytest.mark.parametrize(
    ("seeds", "complaint"),
    [(WITH_COPIES, "times, and ran at ["), ([WITH_AN_IDLE_RESTART], "arrived for Job(kind='gated'")],
    ids=["lost copy", "lost result"],
)
def test_release_0_5_0_fails(tmp_path, seeds, complaint):
    release = sources("0.5.0", tmp_path)
    assert any(complaint in (run_seed(seed, "40", sources=release) or "") for seed in seeds)
