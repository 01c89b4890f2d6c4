"""What a program and its workers share: the way to the cluster, and the record of the jobs that ran."""

from __future__ import annotations

import os
import time

from redis import Redis
from redis.sentinel import Sentinel

from balsadb.util.address import parse_address
from kit.workers import note_run

PATIENCE_SECONDS = 900
"""For one step. A client's timeout must be longer than its longest script, as with Redis."""


def connect() -> Redis:
    """Return a client of the nodes in SENTINELS."""
    nodes = [parse_address(address) for address in os.environ["SENTINELS"].split(",")]
    return Sentinel(nodes).master_for("mymaster", socket_timeout=PATIENCE_SECONDS)


def note(job: str) -> None:
    """Note outside of the database that a job has run. It takes a while, so that the backlog stays."""
    time.sleep(0.02)
    note_run(os.environ["RAN"], job)
