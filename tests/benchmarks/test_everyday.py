"""The benchmark of everyday calls still runs, checks its answers, and compares like with like."""

from __future__ import annotations

import sys
from contextlib import ExitStack

import pytest
import redis

import everyday
import everyday_calls
from balsadb.testing import LocalCluster
from everyday_calls import ASYNCIO, CALLS, CLIENTS, REDIS_PY
from experiment import COMPILED, Experiment
from harness import BenchError
from installed import require
from turns import Program


def test_a_cell_is_a_multiple_of_the_same_figure_on_redis():
    runs = {}
    for figure, scale in (everyday.TIME, 1), (everyday.PROGRAM_CPU, 2), (everyday.SERVER_CPU, 10):
        runs["`GET`", f"Redis: {REDIS_PY}: {figure}"] = [100 / scale] * 2
        runs["`GET`", f"Redis: {ASYNCIO}: {figure}"] = [200 / scale] * 2
        for client in CLIENTS:
            runs["`GET`", f"plain: {client}: {figure}"] = [300.0] * 2
            runs["`GET`", f"compiled: {client}: {figure}"] = [200.0] * 2
    assert everyday.show_calls(runs).splitlines()[2] == (
        "| `GET` | 100 | 3.0 / 2.0 | 3.0 / 2.0 | 1.5 / 1.0 | 3.0 / 2.0 | 3.0 / 2.0 | 30 / 20 | 6.0 / 4.0 |"
    )
    headline = everyday.show_headline(runs)
    assert "| `GET` | 300 | 200 | 100 |" in headline
    assert "plain takes 1.5 times as long" in headline


@pytest.mark.slow
@pytest.mark.parametrize("client", [REDIS_PY, ASYNCIO])
def test_a_wrong_answer_ends_the_benchmark(client):
    with LocalCluster(1) as cluster, ExitStack() as stack:
        url = f"redis://{cluster.servers[0]}"
        program = Program(stack, sys.executable, everyday.PROGRAM)
        other = stack.enter_context(redis.from_url(url))
        other.set(everyday_calls.KEYS[1], everyday_calls.VALUE)
        assert program.turn(0.01, "`GET`", client, url, COMPILED).operations > 1
        other.set(everyday_calls.KEYS[1], everyday_calls.VALUE.upper())
        with pytest.raises(BenchError, match="has ended"):
            program.turn(0.01, "`GET`", client, url, COMPILED)


@pytest.mark.long
@pytest.mark.needs("/proc")
def test_every_call_runs_through_each_of_its_clients(tmp_path):
    require("redis-server")
    with ExitStack() as stack:
        experiment = Experiment(stack, tmp_path, {COMPILED: sys.executable}, "", 2, 0.01, 1)
        everyday.measure_everyday(experiment)
    runs = experiment.tables["everyday"]
    assert {key for key in runs if key[1].startswith(COMPILED) and key[1].endswith(": time")} == {
        (row, f"{COMPILED}: {client}: time") for row, call in CALLS.items() for client in call.clients
    }
    assert set(everyday.HEADLINES) <= set(CALLS)
