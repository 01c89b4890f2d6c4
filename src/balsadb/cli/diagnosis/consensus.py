"""Leaders, voters and replication."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.cli.answers import Cluster
from balsadb.cli.diagnosis.findings import (
    MANUAL,
    Finding,
    Severity,
    spell_lag,
    spell_nodes,
)
from balsadb.util.validity import EXPIRED

LAG_MAX: Final = 20_000
"""A node is reported as lagging if it has more than this many committed entries left to apply."""
LEADER_CHANGES_MAX: Final = 4
"""More leader changes than this within ten minutes cause a warning."""
STANDBY_LAG_MS_MAX: Final = 60_000
"""As in the alert BalsadbStandbyBehind."""


def leadership(cluster: Cluster) -> Iterator[Finding]:
    """Check that exactly one leader answers."""
    claims = [node for node, facts in cluster.each() if facts.get("role") == "leader"]
    if len(claims) > 1:
        yield Finding(
            Severity.WARNING,
            f"{spell_nodes(claims)} all say that they lead",
            "At most one can commit anything, and the others step down when they hear no majority; "
            "if it lasts, look at the network between the nodes.",
        )
    if claims:
        return
    named = {facts["leader"] for _, facts in cluster.each()} - {0}
    if cluster.lacks_majority:
        yield Finding(
            Severity.BROKEN,
            f"there is no leader: {cluster.presence}",
            f"Start {spell_nodes(sorted(cluster.voters - set(cluster.nodes)))}; the log of each says why it "
            f"stopped. If its last lines name a log entry, see {MANUAL}. If a majority is lost for good: "
            "balsadb recover.",
        )
    elif not named:
        yield Finding(
            Severity.BROKEN,
            "there is no leader, though enough voters answer here",
            "Ask again; if it lasts, the nodes can't reach each other on their peer ports: check addresses "
            "and firewalls, and what the nodes log.",
        )
    for leader in sorted(named - set(cluster.nodes)):
        yield Finding(
            Severity.WARNING,
            f"node {leader} leads and does not answer here",
            "If clients don't reach it either, check its client port and the address that it advertises.",
        )


def unready(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that have a leader and still can't serve."""
    for node, facts in cluster.each():
        if not facts.get("ready", 1) and facts.get("leader") and not facts.get("waits_for"):
            reason = facts.get("unready") or "it does not say why"
            if EXPIRED in reason:
                continue
            yield Finding(
                Severity.WARNING,
                f"node {node} runs and can't serve: {reason}",
                "It resumes automatically when it can; a node that was removed can be stopped for good.",
            )


def copies(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that run twice."""
    for node in sorted({node for _, facts in cluster.each() for node in facts.get("copies", ())}):
        yield Finding(
            Severity.WARNING,
            f"node {node} runs twice: another process uses a copy of its data directory",
            "It was sent away, and its log says so. Remove the copy, so that it never starts again.",
        )


def lags(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that are far behind."""
    newest = max((facts.get("commit_index", 0) for _, facts in cluster.each()), default=0)
    for node, facts in cluster.each():
        lag = newest - facts.get("applied_index", newest)
        if (
            lag > LAG_MAX
            and node not in cluster.standby_lags
            and not facts.get("loading")
            and not facts.get("waits_for")
        ):
            yield Finding(
                Severity.WARNING,
                f"node {node} is {lag:,} entries behind",
                "It catches up automatically if its disk, its CPU and the network allow.",
            )


def standbys(cluster: Cluster) -> Iterator[Finding]:
    """Say how far each standby is behind."""
    for node, lag_ms in cluster.standby_lags.items():
        is_close = lag_ms is not None and lag_ms <= STANDBY_LAG_MS_MAX
        check = "" if is_close else " Check that it runs, and that its link and its machine keep up."
        yield Finding(
            Severity.NOTE if is_close else Severity.WARNING,
            f"the standby, node {node}, is {spell_lag(lag_ms)}",
            f"A loss of all voters would cost the writes of that time.{check}",
        )


def elections(cluster: Cluster) -> Iterator[Finding]:
    """Check that the leader changes rarely."""
    changes = max((facts.get("recent_leader_changes", 0) for _, facts in cluster.each()), default=0)
    if changes > LEADER_CHANGES_MAX:
        yield Finding(
            Severity.WARNING,
            f"the leader changed {changes} times in the last ten minutes",
            "/status and the dashboard give the reasons: slow disks, busy machines or a bad network.",
        )


def shape(cluster: Cluster) -> Iterator[Finding]:
    """Check the numbers of voters and learners."""
    facts, voters = cluster.facts, len(cluster.voters)
    if facts.get("outgoing_voters") or facts.get("promote"):
        yield Finding(
            Severity.NOTE, "a membership change is in progress", "balsadb member list says how far it is."
        )
    elif voters == 1:
        yield Finding(
            Severity.NOTE,
            "there is one voter: the loss of its disk is the loss of everything",
            "Three are the least that survive one: balsadb member add.",
        )
    elif voters % 2 == 0:
        yield Finding(
            Severity.NOTE,
            f"{voters} voters survive no more losses than {voters - 1}",
            "Add one or remove one: balsadb member.",
        )
    for learner in sorted(cluster.learners - {*facts.get("promote", ()), *cluster.standby_lags}):
        remedy = "As intended, or balsadb member remove."
        yield Finding(Severity.NOTE, f"node {learner} listens and does not vote", remedy)
