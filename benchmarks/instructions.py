"""The CPU instructions of a command in nodes, clients and the proxy, beside the last release.

    python benchmarks/instructions.py [--against COMMIT | --python OTHER/bin/python] [--only SET] [--update]

A count covers all that one process does in user space. That is `counted_cluster.py`, with a leader, a
follower and their clients, or `counted_client.py`, with only a client library or the proxy. Its ratio to the
release is compared with `instructions.json`, the best ratio so far, so small losses can't add up. The exit
status is 1 if a load is more than 5 % worse than that, or than the other build, or if restarted nodes take
more than 1.2 times the instructions of fresh ones. Needs valgrind.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import platform
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib.metadata import distributions
from pathlib import Path

from client_loads import PROXIED, RUNS, run_calls, run_proxied
from counted_client import CALLS
from counted_cluster import LARGE_COMMAND, LARGE_SCRIPT, LOADS, MARK, RESTARTED
from harness import BenchError, run_main
from report import print_rows

HERE = Path(__file__).resolve().parent
RECORD = HERE / "instructions.json"
"""The commit of the last release, and the best ratio to it of each load."""
TOLERANCE = 1.05
RESTARTED_MAX = 1.2
ON_RESTARTED = (LARGE_COMMAND, LARGE_SCRIPT)
"""The loads that also run on restarted nodes, where they may cost `RESTARTED_MAX` times as much."""
CACHE = HERE.parent / "build/instructions"
"""The counts of other commits."""
COUNTERS = (
    "instructions.py",
    "counted_cluster.py",
    "counted_client.py",
    "client_loads.py",
    "lockstep_relay.py",
)
NAMES = [*LOADS, *CALLS, *PROXIED]
CALLGRIND = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", f"--dump-before={MARK}"]


def run_cluster(
    names: Sequence[str], python: Sequence[str], environment: Mapping[str, str], flags: Sequence[str] = ()
) -> list[int]:
    """Run loads of `LOADS`, and return the number of commands in each."""
    line = [*python, "-P", str(HERE / "counted_cluster.py"), *flags, *names]
    ended = subprocess.run(line, env=environment, capture_output=True, text=True, check=False)
    if ended.returncode:
        raise BenchError(f"the counted cluster failed:\n{ended.stderr[-3000:]}")
    return [LOADS[name].commands for name in names]


PROCESSES = (
    (LOADS, run_cluster, 1, "from balsadb import Node"),
    (CALLS, run_calls, RUNS, "from balsadb import BlockingClerk, Clerk; import balsadb.redis.asyncio"),
    (PROXIED, run_proxied, RUNS, "import balsadb.cli.main, balsadb.proxy.server"),
)
"""For each counted process: its loads, what runs them, how often, and what it imports."""
RESTARTED_PROCESSES = ((LOADS, partial(run_cluster, flags=[RESTARTED]), 1, "from balsadb import Node"),)


def read_total(directory: str, run: int) -> int:
    """Return the instructions of a run. Callgrind writes one part before each run, and one after it."""
    text = Path(directory, f"part.{2 * run + 2}").read_text()
    return int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0])


def count(
    names: Sequence[str], python: str = sys.executable, sources: Path | None = None, restarted: bool = False
) -> dict[str, float]:
    """Return the instructions for a command of each load, with the package of `python` or `sources`."""
    environment = os.environ | {"PYTHONHASHSEED": "0"} | ({"PYTHONPATH": str(sources)} if sources else {})
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    counts = {}
    for loads, run, runs, imports in RESTARTED_PROCESSES if restarted else PROCESSES:
        if not (chosen := [name for name in names if name in loads]):
            continue
        # Compiling to bytecode would take long under valgrind.
        subprocess.run([python, "-P", "-c", imports], env=environment, check=True)
        with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as directory:
            line = [*CALLGRIND, f"--callgrind-out-file={directory}/part", python]
            for number, commands in enumerate(run(chosen, line, environment)):
                totals = [read_total(directory, number * runs + turn) for turn in range(runs)]
                counts[chosen[number]] = statistics.median(totals) / commands
    return counts


def unpack(commit: str, directory: Path) -> Path:
    """Unpack the sources of a commit, and return their `src`."""
    archive = subprocess.check_output(["git", "-C", HERE.parent, "archive", commit, "src"])
    subprocess.run(["tar", "-x"], input=archive, cwd=directory, check=True)
    return directory / "src"


def count_commit(names: Sequence[str], commit: str) -> dict[str, float]:
    """Return the counts of a commit. They are cached until the loads, the machine or a package change."""
    inputs = (
        names,
        subprocess.check_output(["git", "-C", HERE.parent, "rev-parse", f"{commit}:src"]),
        [(HERE / name).read_bytes() for name in COUNTERS],
        sorted(f"{package.name} {package.version}" for package in distributions()),
        (sys.version, platform.node(), platform.platform()),
    )
    path = CACHE / f"{hashlib.sha256(repr(inputs).encode()).hexdigest()[:16]}.json"
    if not path.exists():
        with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as directory:
            counts = count(names, sources=unpack(commit, Path(directory)))
        CACHE.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(counts))
    return dict(json.loads(path.read_text()))


def judge(ours: Mapping[str, float], other: Mapping[str, float], best: Mapping[str, float]) -> bool:
    """Print the counts, and tell whether each ratio is within `TOLERANCE` of the best one, or else of 1."""
    rows = []
    for name, instructions in ours.items():
        ratio, limit = instructions / other[name], TOLERANCE * min(1.0, best.get(name, 1.0))
        figures = f"{other[name]:,.0f}", f"{instructions:,.0f}", f"{ratio:.3f}", f"{limit:.3f}"
        rows.append([name, *figures, "met" if ratio <= limit else "MISSED"])
    print_rows("instructions for a command", ["other", "this", "ratio", "limit", ""], rows)
    return all(row[-1] == "met" for row in rows)


def judge_restarted(restarted: Mapping[str, float], fresh: Mapping[str, float]) -> bool:
    """Print the counts of restarted nodes, and tell whether each is within `RESTARTED_MAX` of fresh ones'."""
    rows = []
    for name, instructions in restarted.items():
        ratio = instructions / fresh[name]
        figures = f"{fresh[name]:,.0f}", f"{instructions:,.0f}", f"{ratio:.3f}", f"{RESTARTED_MAX:.3f}"
        rows.append([name, *figures, "met" if ratio <= RESTARTED_MAX else "MISSED"])
    print_rows("with hot keys", ["fresh", "restarted", "ratio", "limit", ""], rows)
    return all(row[-1] == "met" for row in rows)


def main() -> int:
    """Run the benchmark."""
    record = json.loads(RECORD.read_text())
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--against", default=record["release"], help="the other commit, which runs plain")
    parser.add_argument("--python", help="of an environment with the other build, in place of a commit")
    parser.add_argument("--only", nargs="+", default=[""], help="only loads whose name holds one of these")
    parser.add_argument(
        "--update", action="store_true", help="record better ratios, or those to a new release"
    )
    options = parser.parse_args()
    names = [name for name in NAMES if any(part in name for part in options.only)]
    if not names:
        parser.error(f"--only matches none of the loads: {'; '.join(NAMES)}")
    with ThreadPoolExecutor() as threads:
        if options.python:
            counting = threads.submit(count, names, options.python)
        else:
            counting = threads.submit(count_commit, names, options.against)
        ours = count(names)
        other = counting.result()
    best = record["ratios"] if not options.python and options.against == record["release"] else {}
    is_met = judge(ours, other, best)
    if again := [name for name in names if name in ON_RESTARTED]:
        is_met &= judge_restarted(count(again, restarted=True), ours)
    if options.update and not options.python:
        best |= {name: min(round(ours[name] / other[name], 3), best.get(name, 1.0)) for name in names}
        RECORD.write_text(json.dumps({"release": options.against, "ratios": best}, indent=2) + "\n")
    return 0 if is_met else 1


if __name__ == "__main__":
    run_main(main)
