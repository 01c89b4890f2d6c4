"""What a script costs relative to a SET: scripts that Python libraries run all the time, and a long loop.

    python benchmarks/scripts.py --runs 9 --seconds 1

A machine's speed varies from minute to minute, so each script is measured in short runs right after SETs, and
the result is the median ratio of these pairs. Every node runs every script, so the CPU time of all nodes is
reported too. A script with a million additions is also timed, on BalsaDB and on Redis.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from hashlib import sha1
from pathlib import Path

from harness import BenchError, Machine, cpu_seconds, resp_call, run_main
from loads import KEYS, VALUE_BYTES, Result, fill, load_resp
from report import Score, print_rows, print_scores
from systems import Ours, Redis

RATIO_MIN = 0.6
"""The target: each script's rate as a fraction of SET's."""
LOCKS_A_SECOND = 100_000
"""The number of lock keys: enough that nearly every release finds its lock held, which is the
costlier case.
"""
TOKEN = "x" * 32
ADDITIONS = "local sum = 0 for i = 1, 1000000 do sum = sum + i end return sum"
SUM = 500_000_500_000

RELEASE = """
        local token = redis.call('get', KEYS[1])
        if not token or token ~= ARGV[1] then
            return 0
        end
        redis.call('del', KEYS[1])
        return 1
    """
INCREMENT = """
                    local exists = redis.call('EXISTS', KEYS[1])
                    if (exists == 1) then
                        return redis.call('INCRBY', KEYS[1], ARGV[1])
                    else return false end
                    """
WINDOW = """
local timestamp = tonumber(ARGV[1])
local limit = tonumber(ARGV[2])
local expiry = tonumber(ARGV[3])
local amount = tonumber(ARGV[4])

if amount > limit then
    return false
end

local entry = redis.call('lindex', KEYS[1], limit - amount)

if entry and tonumber(entry) >= timestamp - expiry then
    return false
end
local entries = {}
for i = 1, amount do
    entries[i] = timestamp
end

for i=1,#entries,5000 do
    redis.call('lpush', KEYS[1], unpack(entries, i, math.min(i+4999, #entries)))
end
redis.call('ltrim', KEYS[1], 0, limit - 1)
redis.call('expire', KEYS[1], expiry)

return true
"""


@dataclass(frozen=True)
class Load:
    """A script as its library sends it."""

    name: str
    script: str
    command: tuple[str, ...]
    """The command template, in the format of `respbench.c`."""
    value: str = ""
    """The initial value of the keys; empty if no keys are created."""
    keys: int = KEYS


def by_digest(script: str, *arguments: str) -> tuple[str, ...]:
    """Return the EVALSHA command that runs a script."""
    return "EVALSHA", sha1(script.encode()).hexdigest(), "1", KEY, *arguments


KEY = "key:{key}"
LOADS = (
    Load("redis-py: release a lock", RELEASE, by_digest(RELEASE, TOKEN), TOKEN, LOCKS_A_SECOND),
    Load("django-redis: incr", INCREMENT, ("EVAL", INCREMENT, "1", KEY, "1"), "1"),
    Load("limits: moving window", WINDOW, by_digest(WINDOW, "1700000000.1234567", "1000", "60", "1")),
)
"""The scripts of redis-py 8, django-redis 7 and limits 5."""


@dataclass(frozen=True)
class Pair:
    """A run of SETs and the run of a script that followed it."""

    name: str
    sets: Result
    scripts: Result
    set_cpu_us: float
    """CPU time of all nodes per SET."""
    script_cpu_us: float

    @property
    def ratio(self) -> float:
        """Scripts a second over SETs a second."""
        return self.scripts.rate / self.sets.rate


def measure(ours: Ours, load: Load, clients: int, seconds: float) -> Pair:
    """Load the leader with SETs, then with a script, for about as long."""
    address = ours.leader_address()
    resp_call(address, "FLUSHALL")
    pids = [pid for some in ours.pids().values() for pid in some]
    results: list[Result] = []
    costs: list[float] = []
    for command in "SET", load.command:
        if command != "SET":
            resp_call(address, "FLUSHALL")
            resp_call(address, "SCRIPT", "LOAD", load.script)
            if load.value:
                fill(address, range(load.keys), load.value)
        ours.rest()  # keeps the checkpoint of the setup out of the measurement
        before = sum(map(cpu_seconds, pids))
        results.append(load_resp([address], command, clients, 1, seconds, load.keys))
        costs.append((sum(map(cpu_seconds, pids)) - before) / results[-1].operations * 1e6)
    if ours.leader_address() != address:
        raise BenchError("leadership moved while scripts were measured")
    return Pair(load.name, results[0], results[1], costs[0], costs[1])


def add_up(address: str) -> float:
    """Return how many milliseconds a million additions take."""
    began = time.perf_counter()
    found = resp_call(address, "EVAL", ADDITIONS, "0", seconds=30.0)
    if found != SUM:
        raise BenchError(f"{address} has added up to {found!r}")
    return (time.perf_counter() - began) * 1e3


def medians(rows: Sequence[tuple[float, float]]) -> list[float]:
    """Return the median of each column."""
    return [statistics.median(column) for column in zip(*rows, strict=True)]


def print_pairs(pairs: Sequence[Pair]) -> None:
    """Print the medians for each script, and whether it meets the target."""
    rows, scores = [], []
    for name in dict.fromkeys(pair.name for pair in pairs):
        some = [pair for pair in pairs if pair.name == name]
        ratios = sorted(pair.ratio for pair in some)
        ratio = statistics.median(ratios)
        rates = medians([(pair.sets.rate, pair.scripts.rate) for pair in some])
        costs = medians([(pair.set_cpu_us, pair.script_cpu_us) for pair in some])
        spread = f"{ratios[0]:.2f} to {ratios[-1]:.2f}"
        rows.append([name, *(f"{rate:,.0f}" for rate in rates), f"{ratio:.2f}", spread])
        rows[-1] += [f"{cost:.0f}" for cost in costs]
        scores.append(Score(name, f"{ratio:.2f} x SET", f">= {RATIO_MIN:g} x", ratio >= RATIO_MIN))
    headings = ("SET/s", "scripts/s", "ratio", "ratios", "us/SET, all nodes", "us/script, all nodes")
    print_rows("script", headings, rows)
    print_scores(scores)


def parse_options(arguments: list[str] | None = None) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description="Scripts of Python libraries against SET.")
    parser.add_argument("--runs", type=int, default=5, help="pairs of measurements (default 5)")
    parser.add_argument("--clients", type=int, default=64, help="at the leader (default 64)")
    parser.add_argument("--seconds", type=float, default=1.0, help="of each measurement (default 1)")
    parser.add_argument(
        "--directory", type=Path, help="where data goes; a directory in it is made and removed"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write every measurement there")
    options = parser.parse_args(arguments)
    if min(options.runs, options.clients) < 1 or options.seconds <= 0:
        parser.error("--runs, --clients and --seconds must be positive")
    return options


def main() -> int:
    """Run the benchmark."""
    options = parse_options()
    pairs: list[Pair] = []
    sums: list[tuple[float, float]] = []
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-", dir=options.directory) as name:
        directory = Path(name)
        machine = Machine.inspect(directory)
        with Ours(directory / "ours") as ours, Redis(directory / "redis") as redis:
            for _ in range(options.runs):
                for load in LOADS:
                    pairs.append(measure(ours, load, options.clients, options.seconds))
                    print(f"{load.name}: {pairs[-1].ratio:.2f} x SET", file=sys.stderr, flush=True)
                sums.append((add_up(ours.leader_address()), add_up(redis.address)))
    for line in machine.lines():
        print(line)
    print(f"{options.clients} clients at the leader of three nodes; SETs of {VALUE_BYTES} bytes")
    print_pairs(pairs)
    mine, its = medians(sums)
    print(f"a million additions: {mine:.0f} ms on three nodes at once, {its:.0f} ms in Redis {redis.version}")
    if options.json:
        document = {"machine": asdict(machine), "pairs": [asdict(pair) for pair in pairs], "sums_ms": sums}
        options.json.write_text(json.dumps(document, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    run_main(main)
