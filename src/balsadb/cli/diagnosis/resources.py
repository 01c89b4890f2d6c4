"""The nodes' disks, memory, CPUs and clocks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.cli.answers import Cluster
from balsadb.cli.diagnosis.findings import (
    Finding,
    Severity,
    spell_bytes,
    spell_nodes,
    spell_seconds,
)

SYNC_SLOW_US: Final = 50_000
"""A disk is reported as slow if its 99th percentile of fsync latency reaches this."""
SYNC_UNFIT_US: Final = 250_000
"""The fsync latency at which a leader hands over leadership (the replica option `slow_write_ms`)."""
TURN_SLOW_US: Final = 100_000
CLOCKS_MS_MAX: Final = 1_000
DISK_FREE_MIN: Final = 0.05
DISK_FREE_BYTES_MIN: Final = 512 * 1024 * 1024
LOG_BYTES_MAX: Final = 1 << 30


def disks(cluster: Cluster) -> Iterator[Finding]:
    """Find slow and full disks."""
    if any(facts.get("writes_refused") for _, facts in cluster.each()):
        yield Finding(
            Severity.BROKEN,
            "the cluster refuses commands that add data: too few voters have room on their disks",
            "Delete data, enlarge the disks, or start a voter that has room. Writes resume by themselves; "
            "reads, deletions and backups work meanwhile.",
        )
    for node, facts in cluster.each():
        sync_us = facts.get("sync_p99_us", 0)
        if sync_us >= SYNC_SLOW_US:
            effect = "it can't lead" if sync_us >= SYNC_UNFIT_US else "every write that needs it waits"
            yield Finding(
                Severity.WARNING,
                f"node {node}'s disk takes {sync_us / 1000:.0f} ms for a sync; {effect}",
                "See what else uses the disk, whether it is full or fails (dmesg); "
                "or replace the node: balsadb member replace.",
            )
        free, whole = facts.get("disk_free_bytes"), facts.get("disk_bytes")
        if facts.get("disk_state") == "full":
            yield Finding(
                Severity.WARNING,
                f"node {node}'s disk is full: only its reserve of {spell_bytes(free or 0)} is free",
                "Delete data or enlarge the disk. While a majority has room, writes go on, "
                "and this node stops when it can't write.",
            )
        elif facts.get("disk_state") == "low":
            yield Finding(
                Severity.WARNING,
                f"node {node}'s disk is filling up: {spell_bytes(facts['disk_spare_bytes'])} are left for "
                "data",
                "Delete data, set maxmemory or enlarge the disk, before the cluster refuses writes.",
            )
        elif free is not None and whole and (free < DISK_FREE_MIN * whole or free < DISK_FREE_BYTES_MIN):
            yield Finding(
                Severity.WARNING,
                f"node {node}'s disk is nearly full: {spell_bytes(free)} of {spell_bytes(whole)} are free",
                "Make room. A node that can't write stops, and a restart does not help it.",
            )
        if facts.get("log_bytes", 0) > LOG_BYTES_MAX:
            yield Finding(
                Severity.WARNING,
                f"node {node}'s log takes {spell_bytes(facts['log_bytes'])}",
                "It is compacted after a checkpoint, unless a follower is being sent a snapshot; "
                "balsadb_cuts_waiting and balsadb_transfer_* of /metrics say what it waits for.",
            )


def memory(cluster: Cluster) -> Iterator[Finding]:
    """Compare the settings and the budget with the cgroup's limit."""
    for (limit, needed), nodes in cluster.alike("memory_limit_bytes", "memory_needed_bytes").items():
        if needed > limit:
            yield Finding(
                Severity.WARNING,
                f"the settings of {spell_nodes(nodes)} need {spell_bytes(needed)} of memory, and the cgroup "
                f"allows {spell_bytes(limit)}",
                "Raise that limit, or lower --cache-bytes or script-max-memory (CONFIG SET). "
                "Every node runs every script, so the kernel could kill them all at one log entry.",
            )
    for (budget, limit), nodes in cluster.alike("memory_budget_bytes", "memory_limit_bytes").items():
        if budget > limit > 0:
            yield Finding(
                Severity.WARNING,
                f"the memory budget of {spell_nodes(nodes)} is {spell_bytes(budget)}, but the cgroup allows "
                f"only {spell_bytes(limit)}",
                "Lower --memory-bytes or leave it out. Otherwise long reads can get a node killed. "
                "In a service with shards, both sizes are one node's part.",
            )


def memory_budget(cluster: Cluster) -> Iterator[Finding]:
    """Compare the settings with the budget."""
    names = ("budget", "limit", "needed", "script", "for_writes", "vectors")
    alike = cluster.alike(*(f"memory_{name}_bytes" for name in names))
    for (budget, limit, needed, script, for_writes, vectors), nodes in alike.items():
        if needed > limit > 0:  # `memory` reports that
            continue
        if needed > budget:
            yield Finding(
                Severity.WARNING,
                f"the settings of {spell_nodes(nodes)} need {spell_bytes(needed)} of memory, and the budget "
                f"is {spell_bytes(budget)}",
                "Give the node more (--memory-bytes), or lower --cache-bytes or script-max-memory.",
            )
        elif script > for_writes:
            yield Finding(
                Severity.NOTE,
                f"script-max-memory is {spell_bytes(script)}, and the memory budget of {spell_nodes(nodes)} "
                f"leaves {spell_bytes(for_writes)} for writes",
                "A large script beside long reads could exceed the budget. Give the node more "
                f"(--memory-bytes), or run CONFIG SET script-max-memory {for_writes >> 20}mb.",
            )
        elif needed - script + vectors > budget - for_writes and vectors:
            yield Finding(
                Severity.NOTE,
                f"vector-cache-bytes does not fit into the memory budget of {spell_nodes(nodes)}",
                "Searches read the vectors that don't fit from disk. If they are slow, raise --memory-bytes.",
            )


def long_reads(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that have refused long reads."""
    for node, facts in cluster.each():
        if failed := facts.get("long_reads_out_of_memory"):
            yield Finding(
                Severity.NOTE,
                f"node {node} had too little memory for {failed} of its long reads",
                "Read less with one command, or give the node more (--memory-bytes).",
            )
        if refused := facts.get("long_reads_refused"):
            yield Finding(
                Severity.NOTE,
                f"node {node} had no room in its queue for {refused} of its long reads",
                "Send fewer at once, or spread them over the nodes.",
            )


def turns(cluster: Cluster) -> Iterator[Finding]:
    """Find slow event loops."""
    for node, facts in cluster.each():
        if facts.get("turn_p99_us", 0) >= TURN_SLOW_US:
            yield Finding(
                Severity.WARNING,
                f"node {node} is held up: turns of its loop take {facts['turn_p99_us'] / 1000:.0f} ms",
                "It has too little CPU, or clients send commands that read very many keys.",
            )


def clocks(cluster: Cluster) -> Iterator[Finding]:
    """Check that the clocks agree."""
    read = [
        (answer.clock_ms, answer.clock_doubt_ms, node)
        for node, answer in sorted(cluster.nodes.items())
        if answer.clock_ms is not None
    ]
    if len(read) < 2:
        return
    (behind, doubt, slow), (ahead, more_doubt, fast) = min(read), max(read)
    apart = ahead - behind
    if apart - doubt - more_doubt > CLOCKS_MS_MAX:
        yield Finding(
            Severity.WARNING,
            f"the clocks of nodes {slow} and {fast} are {spell_seconds(apart)} apart",
            "No promise depends on them, but expiry times that clients compute do. Let NTP run everywhere.",
        )
