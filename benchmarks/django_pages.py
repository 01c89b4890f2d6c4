"""The parts of `page.py` that serve a Django page, beside Django's Redis backend on one Redis."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from experiment import COMPILED, PLAIN, RELEASE, Experiment
from harness import BenchError, say
from lan import Lan
from report import REDIS
from systems import Redis
from tables import Runs, figures, markdown, ratios, roughly, table

SITE = Path(__file__).with_name("django_site.py")
STOCK = "Django's Redis backend"
ROWS = {
    STOCK: "stock",
    "`balsadb.django.Cache`": "backend",
    "with `read_leases=True`": "leases",
    "with the local cache, 80 % hits": "changing",
    "with the local cache, all hits": "local",
}
"""The set-up of `django_site.py` for each row. The last release is measured only in the first."""
GET = "a `GET` of `balsadb.redis`"
ROUND_TRIP_MS = 0.4


class Site:
    """A running `django_site.py`."""

    def __init__(self, experiment: Experiment, python: str, setup: str, url: str) -> None:
        pipe = subprocess.PIPE
        self._process = subprocess.Popen([python, SITE, setup, url], stdin=pipe, stdout=pipe, text=True)
        experiment.stack.callback(self._process.communicate)
        experiment.stack.callback(self._process.kill)
        self.turn(experiment.seconds)

    def turn(self, seconds: float) -> tuple[float, float]:
        """Return the pages a second, and the program's CPU seconds for one."""
        assert self._process.stdout is not None
        print(seconds, file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        if not line:
            raise BenchError("the Django program has ended")
        rate, cpu = map(float, line.split())
        return rate, cpu


def _measure(experiment: Experiment, table: str, setups: dict[str, str], lan: Lan | None) -> None:
    sites = {}
    for build, python in experiment.builds.items():
        servers = ",".join(experiment.cluster(build, lan=lan).cluster.servers)
        for database, (row, setup) in enumerate(setups.items(), 1):
            if build != RELEASE or row in (STOCK, GET):
                sites[row, build] = Site(experiment, python, setup, f"balsadb://{servers}/{database}")
    url = f"redis://{experiment.start(Redis(experiment.directory / REDIS, lan)).address}"
    sites[STOCK, REDIS] = Site(experiment, sys.executable, "redis", url)
    if GET in setups:
        sites[GET, REDIS] = Site(experiment, sys.executable, "get", url)
    for (row, column), site in experiment.turns(sites.items()):
        rate, cpu = site.turn(experiment.seconds)
        if row != GET:
            experiment.note(table, row, column, rate)
        if lan is None:
            experiment.note("django-cpu", row, column, 1e6 * cpu)


def measure_pages(experiment: Experiment) -> None:
    """Measure the pages a second over loopback, and the program's CPU time."""
    _measure(experiment, "django", ROWS | {GET: "get"}, None)


def measure_pages_on_a_lan(experiment: Experiment) -> None:
    """Measure the pages a second with a delay between the hosts."""
    if os.geteuid() != 0:
        say("the pages on a LAN are left out, because the network needs root")
        return
    _measure(experiment, "django-lan", ROWS, experiment.stack.enter_context(Lan(ROUND_TRIP_MS)))


def show_pages(corner: str, runs: Runs) -> str:
    """Return the figures, and their ratios to Redis. Every row of pages has the same peer."""
    compared = runs | {(row, REDIS): runs[STOCK, REDIS] for row, _ in runs if (row, REDIS) not in runs}
    return markdown(
        corner, figures(runs) | ratios(compared, PLAIN, REDIS) | ratios(compared, COMPILED, REDIS)
    )


def show_headline(runs: Runs) -> str:
    """Return the README's table."""
    rows = [row for row, setup in ROWS.items() if setup in ("backend", "leases", "local")]
    shown = {
        (row, build): runs[row, build] for row in rows for build in (PLAIN, COMPILED) if (row, build) in runs
    }
    return table("Django pages/s", shown | {(row, REDIS): runs[STOCK, REDIS] for row in rows}, roughly)
