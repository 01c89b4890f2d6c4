"""Measures the figures of one shard, and writes them into the documentation. `make bench` runs it.

    .venv-native/bin/python benchmarks/page.py --plain .venv/bin/python

Needs etcd, Redis and Valkey, Django, Celery and RQ, and a quiet machine. After each part, its runs are
saved in build/bench/ and its tables are written. A part that fails does not stop the others, but sets the
exit status.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import comparisons
import django_pages
import everyday
import sizing
from balsadb.version import is_compiled
from commands import measure_commands
from eviction import measure_hits
from experiment import COMPILED, PLAIN, RELEASE, Experiment
from harness import Machine, run_main, run_output, say
from report import OURS, REDIS
from shards import measure_splits
from systems import START_SECONDS
from tables import PAGE, README, ROOT, Runs, figures, markdown, ratios, table, written
from timeline import draw, measure_timelines

RESULTS = ROOT / "build/bench"
PARTS: dict[str, Callable[[Experiment], None]] = {
    "everyday": everyday.measure_everyday,
    "django": django_pages.measure_pages,
    "django-lan": django_pages.measure_pages_on_a_lan,
    "rates": comparisons.measure_rates,
    "timelines": measure_timelines,
    "applying": comparisons.measure_applying,
    "queues": comparisons.measure_queues,
    "rest": comparisons.measure_rest,
    "failover": comparisons.measure_failover,
    "capacity": sizing.measure_capacity,
    "changes": sizing.measure_changes,
    "commands": measure_commands,
    "splits": measure_splits,
    "hits": measure_hits,
}


def _with_ratio(corner: str, column: str, other: str) -> Callable[[Runs], str]:
    return lambda runs: markdown(corner, figures(runs) | ratios(runs, column, other))


PLACES: list[tuple[Path, str, Callable[[Runs], str]]] = [
    (README, "everyday", everyday.show_headline),
    (PAGE, "everyday", everyday.show_calls),
    (README, "django", django_pages.show_headline),
    (PAGE, "django", partial(django_pages.show_pages, "pages/s")),
    (PAGE, "django-cpu", partial(django_pages.show_pages, "the program's CPU, µs")),
    (PAGE, "django-lan", partial(django_pages.show_pages, "pages/s")),
    (README, "rates", comparisons.show_headline),
    (PAGE, "rates", comparisons.show_rates),
    (PAGE, "costs", partial(table, "µs")),
    (PAGE, "write-timeline", draw),
    (PAGE, "read-timeline", draw),
    (PAGE, "applying", comparisons.show_applying),
    (PAGE, "queues", _with_ratio("jobs/s", OURS, REDIS)),
    (PAGE, "rest", _with_ratio("% of a core", COMPILED, RELEASE)),
    (PAGE, "failover", _with_ratio("ms", COMPILED, RELEASE)),
    (PAGE, "capacity", partial(table, "")),
    (PAGE, "changes", _with_ratio("op/s", sizing.CHANGED, sizing.USUAL)),
    (PAGE, "footprint", partial(table, "")),
    (PAGE, "commands", _with_ratio("µs", OURS, REDIS)),
    (PAGE, "splits", partial(table, "pause, s")),
    (PAGE, "hits", partial(table, "hits, %")),
]
"""Where each table stands, and how it is shown there."""


def _version(python: str) -> str:
    return run_output(
        [python, "-P", "-c", "import balsadb; print(balsadb.__version__)"], START_SECONDS
    ).strip()


def describe(machine: Machine, experiment: Experiment) -> str:
    """Return the conditions of a run."""
    builds = [f"{_version(python)} ({name})" for name, python in experiment.builds.items()]
    return (
        f"{machine.processor} with {machine.cores} cores, {machine.file_system}, `fdatasync` of 4 KiB in "
        f"{machine.sync_p50_ms:.2f} ms, Python {machine.python}.\n"
        f"BalsaDB {', '.join(builds + experiment.peers)}.\n"
        f"The rates are from {experiment.runs} rounds, with {experiment.seconds:g} s for each load."
    )


def measure(part: str, options: argparse.Namespace) -> dict[str, Any]:
    """Run a part, and return its conditions and all its runs as plain values."""
    pythons = {RELEASE: options.release, PLAIN: options.plain, COMPILED: sys.executable}
    builds = {name: str(Path(python).absolute()) for name, python in pythons.items() if python}
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-bench-")))
        machine = Machine.inspect(directory)
        experiment = Experiment(
            stack, directory, builds, options.valkey, options.runs, options.seconds, options.scale
        )
        PARTS[part](experiment)
    tables = {name: list(runs.items()) for name, runs in experiment.tables.items()}
    return {"conditions": describe(machine, experiment), "tables": tables}


def texts(results: dict[str, Any]) -> Iterator[tuple[Path, str, str]]:
    """Yield the page, the name and the text of each place that the results of a part fill."""
    if "rates" in results["tables"]:
        yield PAGE, "machine", results["conditions"]
    for page, name, show in PLACES:
        if runs := results["tables"].get(name):
            yield page, name, show({(row, column): values for (row, column), values in runs})


def renew(part: str, options: argparse.Namespace) -> None:
    """Measure a part or read its saved runs, and print and write its tables."""
    saved = RESULTS / f"{part}.json"
    results = json.loads(saved.read_text()) if options.rewrite else measure(part, options)
    if not options.dry_run:
        RESULTS.mkdir(parents=True, exist_ok=True)
        saved.write_text(json.dumps(results) + "\n")
    for page, name, text in texts(results):
        print(text, end="\n\n", flush=True)
        if not options.dry_run:
            page.write_text(written(page.read_text(), name, text))


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--plain", metavar="PYTHON", help="add the plain package of this Python")
    parser.add_argument("--release", metavar="PYTHON", help="add the last release, compiled, of this Python")
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM", help="its server")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="these parts")
    parser.add_argument("--runs", type=int, default=12, help="rounds; slow parts take fewer (default 12)")
    parser.add_argument("--seconds", type=float, default=0.5, help="of a load in each round (default 0.5)")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the amounts of data (default 1)")
    parser.add_argument("--rewrite", action="store_true", help="use the saved runs instead of measuring")
    parser.add_argument("--dry-run", action="store_true", help="print the tables, and change no file")
    options = parser.parse_args()
    if options.runs < 2 or min(options.seconds, options.scale) <= 0:
        parser.error("--runs must be at least 2, and --seconds and --scale positive")
    if not (is_compiled() or options.dry_run or options.rewrite):
        parser.error("the tables are of the compiled package: use the Python of `make native`, or --dry-run")
    return options


def main() -> int:
    """Run the benchmark."""
    options = parse_options()
    failed = []
    for part in options.only:
        began = time.monotonic()
        try:
            renew(part, options)
        except Exception:
            traceback.print_exc()
            failed.append(part)
        say(f"{part}: {time.monotonic() - began:.0f} s")
    if failed:
        say(f"these parts failed, and their tables are unchanged: {' '.join(failed)}")
    return int(bool(failed))


if __name__ == "__main__":
    run_main(main)
