"""Backups, upgrades and the installation."""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.cli.answers import Cluster
from balsadb.cli.diagnosis.findings import (
    Finding,
    Severity,
    spell_nodes,
    spell_span,
)
from balsadb.kv.protocol.features import is_held


def backups(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that can't make or delete backups."""
    for node, facts in cluster.each():
        if facts.get("backup_problem"):
            yield Finding(
                Severity.WARNING,
                f"node {node} can't make backups: {facts['backup_problem']}",
                "Another node with --backup-dir makes them, if there is one. This one tries again by itself.",
            )
    for (sentence,), nodes in cluster.alike("backup_retention").items():
        yield Finding(Severity.NOTE, f"old backups of {spell_nodes(nodes)} still take room", f"{sentence}.")


def backup_age(cluster: Cluster) -> Iterator[Finding]:
    """Check the age of the newest scheduled backup."""
    told = [facts for _, facts in cluster.each()]
    scheduled = [facts for facts in told if facts.get("backup_age_limit_ms")]
    if not scheduled:
        return
    limit_ms = max(facts["backup_age_limit_ms"] for facts in scheduled)
    ages_ms = (facts.get("cluster_backup_age_ms", facts.get("backup_age_ms", -1)) for facts in told)
    age_ms = min((age_ms for age_ms in ages_ms if age_ms >= 0), default=-1)
    remedy = "Take one now with balsadb backup, and look at --backup-dir and for backup-failed in the logs."
    if age_ms > limit_ms:
        yield Finding(
            Severity.WARNING,
            f"the newest good backup is {spell_span(age_ms)} old, and should be at most "
            f"{spell_span(limit_ms)}",
            remedy,
        )
    elif age_ms < 0 and (up_ms := max(facts.get("uptime_ms", 0) for facts in scheduled)) > limit_ms:
        yield Finding(Severity.WARNING, f"there is no good backup after {spell_span(up_ms)}", remedy)


def versions(cluster: Cluster) -> Iterator[Finding]:
    """Check that all nodes run one release."""
    running = {str(facts["version"]) for _, facts in cluster.each() if facts.get("version")}
    if len(running) > 1:
        remedy = "Fine for the time of an upgrade; upgrade the other nodes too."
        yield Finding(
            Severity.NOTE, f"the nodes run different versions: {', '.join(sorted(running))}", remedy
        )


def unfinished_upgrade(cluster: Cluster) -> Iterator[Finding]:
    """Check that the feature level is the newest."""
    told = [facts for _, facts in cluster.each() if "feature_level" in facts]
    level = max((facts["feature_level"] for facts in told), default=0)
    is_current = any(facts.get("ready") for facts in told)  # else the level may have risen unnoticed
    if is_current and is_held(level, max((facts["supported_level"] for facts in told), default=0)):
        remedy = "balsadb upgrade status tells whether nodes can go back. End it with balsadb upgrade finish."
        yield Finding(Severity.NOTE, f"the upgrade is not finished: feature level {level}", remedy)


def slow_code(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes without compiled code."""
    if pure := [node for node, facts in cluster.each() if not facts.get("compiled", 1)]:
        yield Finding(
            Severity.NOTE,
            f"{spell_nodes(pure)} serve{'s' * (len(pure) == 1)} without compiled code, and slower",
            "In a clone, with the server's environment active: BALSADB_NATIVE=1 pip install . "
            "(needs gcc); then restart the node.",
        )
