"""Seed after seed, for `make fuzz TARGET=celery`. Celery has global state, so each has its own process."""

from __future__ import annotations

import itertools
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from fuzz.celery_setups.plan import draw

TESTS = Path(__file__).parents[2]


def run_seed(seed: int, *arguments: str, sources: Path | None = None) -> str | None:
    """Return what a seed has said if it fails. `sources` has another release of BalsaDB."""
    paths = [sources, TESTS, os.environ.get("PYTHONPATH")]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(str(path) for path in paths if path)}
    words = [sys.executable, "-m", "fuzz.celery_setups.trial", str(seed), *arguments]
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        with subprocess.Popen(words, env=environment, stdout=output, stderr=output) as trial:
            try:
                trial.wait()
            finally:
                trial.terminate()  # if this is interrupted; the trial then ends its workers and nodes
        output.seek(0)
        return f"{output.read()}\ncelery: seed {seed} has failed" if trial.returncode else None


def run_seeds(first: int, count: int | None, seconds: float | None) -> bool:
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    began = time.monotonic()
    seeds = 0
    tasks = 0
    failure = None
    for seed in itertools.islice(itertools.count(first), count):
        if seconds is not None and time.monotonic() - began >= seconds:
            break
        if failure := run_seed(seed):
            print(failure)
            break
        seeds += 1
        tasks += sum(len(job.numbers) for one in draw(seed).rounds for job in one.jobs)
    took = time.monotonic() - began
    print(f"celery: {seeds:,} seeds from {first} on passed, with {tasks:,} tasks in {took:.0f} s", flush=True)
    return failure is None
