"""The parts of `page.py` that serve a Django page, beside Django's Redis backend on one Redis."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from experiment import COMPILED, PLAIN, RELEASE, Experiment
from harness import say
from lan import Lan
from report import REDIS
from systems import Redis
from tables import Runs, figures, markdown, ratios, roughly, table
from turns import Program

SITE = str(Path(__file__).with_name("django_site.py"))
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


def _site(experiment: Experiment, python: str, setup: str, url: str) -> Program:
    site = Program(experiment.stack, python, SITE, setup, url)
    site.turn(experiment.seconds)
    return site


def _measure(experiment: Experiment, table: str, setups: dict[str, str], lan: Lan | None) -> None:
    sites = {}
    for build, python in experiment.builds.items():
        servers = ",".join(experiment.cluster(build, lan=lan).cluster.servers)
        for database, (row, setup) in enumerate(setups.items(), 1):
            if build != RELEASE or row in (STOCK, GET):
                sites[row, build] = _site(experiment, python, setup, f"balsadb://{servers}/{database}")
    url = f"redis://{experiment.start(Redis(experiment.directory / REDIS, lan)).address}"
    sites[STOCK, REDIS] = _site(experiment, sys.executable, "redis", url)
    if GET in setups:
        sites[GET, REDIS] = _site(experiment, sys.executable, "get", url)
    for (row, column), site in experiment.turns(sites.items()):
        turn = site.turn(experiment.seconds)
        if row != GET:
            experiment.note(table, row, column, 1 / turn.seconds)
        if lan is None:
            experiment.note("django-cpu", row, column, 1e6 * turn.cpu_seconds)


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
