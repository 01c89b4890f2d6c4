"""The loads that a soak test runs."""

from __future__ import annotations

from soak.deployment import Deployment
from soak.loads.backups import Backups
from soak.loads.cache import Cache
from soak.loads.counters import ClerkCounter, ProxyCounter, SpreadCounters
from soak.loads.load import Load
from soak.loads.long_reads import LongReader, SlidingWindows, SlowReader
from soak.loads.searches import Searches
from soak.loads.streams import Stream
from soak.loads.subscribers import NodeSubscriber, ProxySubscriber, Publisher, Watcher
from soak.loads.tasks import CeleryTasks, RqJobs
from soak.loads.visitors import Quitters, Visitors


def all_loads(deployment: Deployment, seed: int, fault_seconds: float) -> list[Load]:
    """Return the loads, each after those whose data it needs."""
    common, nodes = (deployment, seed), deployment.cluster.nodes
    publisher, windows = Publisher("publisher", *common), SlidingWindows("sliding windows", *common)
    return [
        CeleryTasks("Celery (balsadb)", *common, url=f"{deployment.failover_url}/2"),
        CeleryTasks("Celery (proxy)", *common, url=f"{deployment.proxy_url}/3"),
        RqJobs("RQ (proxy)", *common, url=f"{deployment.proxy_url}/4"),
        Cache("cache (proxy)", *common),
        ClerkCounter("counter (Clerk)", *common),
        ProxyCounter("counter (proxy)", *common),
        SpreadCounters("counters (spread)", *common),
        Searches("searches (proxy)", *common),
        Stream("stream", *common),
        publisher,
        *[NodeSubscriber(f"subscriber (node {node})", *common, publisher, node) for node in nodes],
        ProxySubscriber("subscriber (proxy)", *common, publisher),
        Watcher("watch (Clerk)", *common, publisher),
        windows,
        LongReader("long reads", *common, windows),
        *[SlowReader(f"slow reader (node {node})", *common, windows, node, fault_seconds) for node in nodes],
        SlowReader("slow reader (proxy)", *common, windows, None, fault_seconds),
        Visitors("visitors", *common),
        Quitters("quitters", *common),
        Backups("backups", *common, windows),
    ]
