"""Splits, and a shard's place among the others."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.cli.answers import STALE, Cluster
from balsadb.cli.diagnosis.findings import (
    Finding,
    Severity,
)
from balsadb.cli.shard.listing import spell

LASTING_MS: Final = 5_000
"""A fence, or a shard that lacks a change of the users, is reported after this long. A leader aborts
a split in half that time."""


def taken(cluster: Cluster) -> Iterator[Finding]:
    """Find other clusters at the shard's addresses."""
    if cluster.taken:
        yield Finding(
            Severity.BROKEN,
            f"another cluster answers in its place at {', '.join(cluster.taken)}",
            "If that cluster was restored to replace this one, stop the nodes of all old shards. Otherwise "
            "give it other addresses, and start this shard's nodes on their own data directories.",
        )


def stale(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes from before the shard was abandoned."""
    for answer in cluster.answers:
        if answer.error == STALE:
            yield Finding(
                Severity.WARNING,
                f"the node at {answer.address} is stale: {STALE}",
                "It sets that data aside and joins again once it reaches home. If this lasts, stop it, and "
                "start it with --shard and --join on an empty directory.",
            )


def fence(cluster: Cluster) -> Iterator[Finding]:
    """Find a split that stays undecided."""
    if (age_ms := cluster.facts.get("fence_age_ms", -1)) > LASTING_MS:
        yield Finding(
            Severity.BROKEN,
            f"database {spell(cluster.facts['fenced_databases'])} has been fenced for a split for "
            f"{age_ms // 1000} s, and serves no client",
            "Only this shard's leader can end the fence. Bring a majority of its voters back.",
        )


def behind(cluster: Cluster) -> Iterator[Finding]:
    """Find shards that lack home's users and functions."""
    if (age_ms := cluster.facts.get("shards_behind_ms", -1)) > LASTING_MS:
        yield Finding(
            Severity.WARNING,
            f"the newest users and functions have not reached {cluster.facts['shards_behind']} for "
            f"{age_ms // 1000} s",
            "A revoked user may still work there. It needs a leader, and home's nodes must reach its client "
            "ports with their own password and certificate.",
        )


def newcomers(cluster: Cluster) -> Iterator[Finding]:
    """Report the nodes that wait for a split or a spread; those without a fault in one note."""
    waiting: list[str] = []
    for one, answer in cluster.newcomers:
        who, facts = f"node {one.id} at {answer.address}", answer.facts
        if facts is None:
            yield Finding(
                Severity.WARNING,
                f"{who}, a newcomer of the shard {one.shard}, does not answer ({answer.error})",
                f"The split needs it. Start it again, or give it up: balsadb member remove {one.id}.",
            )
        elif facts.get("disk_state", "ok") != "ok":
            yield Finding(
                Severity.WARNING,
                f"{who}, a newcomer of the shard {one.shard}, is short of disk space",
                "Until the split it needs room for all data of the shard that it has joined.",
            )
        else:
            stage = "has the data" if facts.get("ready") else "copies the data"
            waiting.append(f"{who} {stage}, and waits for the split of the shard {one.shard}")
    if waiting:
        yield Finding(
            Severity.NOTE,
            f"there are new nodes for shards: {'; '.join(waiting)}",
            "This is normal while balsadb shard split or spread runs. Otherwise run that command, or give "
            "each node up with balsadb member remove.",
        )
