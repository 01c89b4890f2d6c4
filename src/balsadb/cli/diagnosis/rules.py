"""All rules, in the order in which equally severe findings are shown."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from balsadb.cli.answers import Cluster
from balsadb.cli.diagnosis import consensus, faults, reach, resources, security, shards, upkeep
from balsadb.cli.diagnosis.findings import (
    Finding,
    Severity,
)
from balsadb.shards.reports import HOME_REPLACED_ADVICE, HOME_REPLACED_REASON
from balsadb.util.validity import Validity

RULES: Final[Sequence[Callable[[Cluster], Iterator[Finding]]]] = (
    shards.taken,
    shards.stale,
    consensus.leadership,
    faults.alarms,
    faults.stuck,
    faults.differences,
    faults.failures,
    faults.skips,
    consensus.copies,
    reach.absent,
    reach.silent,
    consensus.unready,
    security.expiry,
    security.weak_passwords,
    security.rotations,
    upkeep.backup_age,
    upkeep.backups,
    resources.disks,
    resources.memory,
    resources.memory_budget,
    resources.long_reads,
    resources.turns,
    consensus.lags,
    consensus.standbys,
    consensus.elections,
    resources.clocks,
    upkeep.versions,
    upkeep.unfinished_upgrade,
    upkeep.slow_code,
    consensus.shape,
    shards.fence,
    shards.behind,
    shards.newcomers,
)


def diagnose(cluster: Cluster, own: Sequence[Validity] = (), now_s: float = 0.0) -> list[Finding]:
    """Return all findings, the most severe first. `own` has the certificates with which we have asked."""
    if cluster.is_home_replaced:
        return [
            Finding(Severity.BROKEN, f"it serves no client: {HOME_REPLACED_REASON}", HOME_REPLACED_ADVICE)
        ]
    if len({one.facts.get("cluster_id", "") for one in cluster.answers if one.facts} - {""}) > 1:
        return [*shards.taken(cluster), reach.mixed(cluster.answers)]
    if cluster.nodes:
        findings = [finding for rule in RULES for finding in rule(cluster)]
    else:
        findings = [*shards.taken(cluster)] or [reach.no_server_answers(cluster)]
        findings += [*shards.stale(cluster), *shards.newcomers(cluster)]
    findings += security.own_expiry(own, now_s)
    return sorted(findings, key=lambda finding: -finding.severity)
