"""The proxy's workload does all its tasks, repeats itself, and its checks tell right from wrong."""

from __future__ import annotations

from collections import Counter

import pytest
from typer.testing import CliRunner

from balsadb.cli.main import app
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan, draw_for_proxy
from balsadb.sim.runs import Kind, run_seed
from balsadb.sim.workloads.proxy.book import COPY, COUNTER, JOURNAL, Book, StreamRead, Told
from balsadb.sim.world import World

ALONE = {"proxy": True, "proxy_only": True, "proxy_cuts": 0.05}


class Final:
    """A final state."""

    def __init__(self, journal=b"", copy=None, queue=(), count=None):
        self.values = {JOURNAL: journal, COPY: journal if copy is None else copy, COUNTER: count}
        self.queue = list(queue)

    def read(self, argv):
        return self.values.get(argv[1], self.queue)


def book_of(**fields):
    book = Book()
    vars(book).update(fields)
    return book


@pytest.mark.parametrize(
    ("fields", "final", "problem"),
    [
        ({"journaled": {b"a,": Told.OPEN}}, Final(b"a,a,"), "2 times"),
        ({"journaled": {b"a,": Told.NOT_DONE}}, Final(b"a,"), "told otherwise"),
        ({"journaled": {b"a,": Told.DONE}}, Final(), "are lost"),
        ({}, Final(b"a,b,", b"b,"), "an update is lost"),
        ({"counts": [1, 2]}, Final(count=b"1"), "the counter is 1"),
        ({"counts": [1], "open_counts": 1}, Final(count=b"3"), "the counter is 3"),
        ({"popped": [b"a,"]}, Final(queue=[b"a,"]), "2 times"),
        ({"pushed": {b"a,": Told.DONE, b"b,": Told.DONE}, "open_pops": 1}, Final(), "are lost"),
        ({"stream_reads": [StreamRead((5, 0), (5, 0), [])]}, Final(), "old entry"),
        (
            {"stream_reads": [StreamRead((5, 0), (0, 0), [b"a,"])], "added": {b"a,": (4, 0)}},
            Final(),
            "missed",
        ),
    ],
)
def test_a_state_that_contradicts_the_replies_fails(fields, final, problem):
    with pytest.raises(SafetyViolation, match=problem):
        book_of(**fields).check(final)


def test_open_outcomes_may_go_either_way():
    journaled = {b"a,": Told.OPEN, b"b,": Told.OPEN}
    book_of(journaled=journaled, pushed={b"c,": Told.DONE}, open_pops=1).check(Final(b"a,"))


def test_the_flag_chooses_the_plan_and_a_report_repeats_it(monkeypatch):
    def fail(world):
        assert world.plan == draw_for_proxy(42)
        raise SafetyViolation("proxy", "an update is lost")

    monkeypatch.setattr(World, "run", fail)
    done = CliRunner().invoke(app, ["sim", "--seed", "42", "--proxy"])
    assert done.exit_code == 10
    assert "again: balsadb sim --seed 42 --proxy" in done.output


@pytest.mark.extra
@pytest.mark.slow
def test_every_task_succeeds_at_a_flawless_node():
    results = Counter()
    wanted = {"update conflict", "transaction discarded", "pop timed out", "count done", "script done"}
    wanted |= {f"{task} done" for task in ("strings", "transaction", "update", "push", "pop", "add", "read")}
    for seed in range(20):
        outcome, world = run_seed(seed, FaultPlan(nodes=1, **ALONE, flawless=True))
        assert outcome.kind is Kind.PASSED, outcome.problem
        results += world.clients[-1].book.results
        if wanted <= set(results):
            return
    pytest.fail(f"never seen: {wanted - set(results)}")


@pytest.mark.slow
def test_the_same_seed_gives_the_same_run():
    plan = FaultPlan(crashes=20.0, proxy_pauses=10.0, **ALONE)
    (first, _), (second, _) = run_seed(3, plan), run_seed(3, plan)
    assert (first.kind, first.trace_hash) == (Kind.PASSED, second.trace_hash)
    assert first.operations > 0
