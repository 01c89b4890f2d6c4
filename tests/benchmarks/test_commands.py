"""The benchmarks that compare with Redis and Valkey still run, and measure what they say."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import hiredis
import pytest

from balsadb.kv.commands.table import COMMANDS, Kind
from harness import resp_call
from installed import require
from report import Cell
from systems import Valkey
from throughput import ValkeyBench
from workloads import WORKLOADS, Workload

BENCHMARK = Path(__file__).parents[2] / "benchmarks" / "commands.py"


def unpacked(workload: Workload, size: int, count: int) -> list[list[bytes]]:
    reader = hiredis.Reader()
    reader.feed(b"".join(workload.commands(workload.work, size, count, seed=0)))
    return list(iter(reader.gets, False))


def test_a_template_is_repeated_and_grows_with_the_size():
    workload = Workload(
        "row", 2, "fields", 1, "HSET h{i} [f{j} {value}]; EVAL {script} 0", script="return {}"
    )
    assert unpacked(workload, 2, 2)[2:] == [
        [b"HSET", b"h1", b"f0", b"xx", b"f1", b"xx"],
        [b"EVAL", b"return {}", b"0"],
    ]


def test_every_family_of_data_commands_has_a_row():
    measured = {COMMANDS[argv[0]].group for workload in WORKLOADS for argv in unpacked(workload, 1, 1)}
    with_keys = {one.group for one in COMMANDS.values() if one.first_key and one.kind is Kind.WRITE}
    assert with_keys - {b"json"} <= measured  # the Redis beside us has no JSON


@pytest.mark.parametrize(
    "rows", [pytest.param("SETBIT", marks=pytest.mark.slow), pytest.param("", marks=pytest.mark.long)]
)
@pytest.mark.needs("/proc", "posix_fallocate")
def test_both_servers_are_measured_at_both_sizes(tmp_path, rows):
    require("redis-server")
    report = tmp_path / "report.json"
    command = [sys.executable, BENCHMARK, "--only", rows, "--runs", "1", "--share", "0.01", "--json", report]
    done = subprocess.run(
        [*command, "--directory", tmp_path], capture_output=True, text=True, timeout=200, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    costs = json.loads(report.read_text())["costs"]
    assert [(cost["name"], cost["size"]) for cost in costs] == [
        (one.name, factor * one.size) for one in WORKLOADS if one.name.startswith(rows) for factor in (1, 10)
    ]
    assert all(cost["ours_us"] > 0 and cost["redis_us"] > 0 for cost in costs)


@pytest.mark.slow
def test_a_write_and_its_wait_count_as_one_operation(tmp_path):
    require("gcc")
    with Valkey(require("redis-server"), tmp_path) as servers:  # Redis takes the same options
        resp_call(servers.address, "CONFIG", "RESETSTAT")
        operations = ValkeyBench(servers, 0.1).load(Cell("SET", 2)).operations
        counts = resp_call(servers.address, "INFO", "commandstats")
    assert b"cmdstat_set:calls=%d," % operations in counts
    assert b"cmdstat_wait:calls=%d," % operations in counts
