"""Commands that have failed, and states that differ."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from balsadb.cli.answers import Cluster
from balsadb.cli.diagnosis.findings import (
    MANUAL,
    Finding,
    Severity,
    spell_nodes,
    spell_seconds,
)

RECENT_MS: Final = 600_000
"""A failed command or a repair by snapshot is reported as a warning for this long, and then as a note."""


def alarms(cluster: Cluster) -> Iterator[Finding]:
    """Find unreadable log entries."""
    for node, facts in cluster.each():
        if facts.get("alarms"):
            yield Finding(
                Severity.BROKEN,
                f"node {node} skipped {facts['alarms']} entries of the log that it could not read",
                "This must never happen. Compare the nodes by balsadb digest, keep their data, report it.",
            )


def stuck(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that wait at a failed log entry."""
    none_goes_on = all(facts.get("waits_for") for _, facts in cluster.each())
    groups = cluster.alike("stuck_index", "waits_for", "awaited_nodes")
    for (index, waits_for, awaited), nodes in groups.items():
        why, remedy = _way_on(index, waits_for, awaited)
        passes = waits_for == "snapshot" and awaited
        yield Finding(
            Severity.BROKEN if none_goes_on and not passes else Severity.WARNING,
            f"{spell_nodes(nodes)} can't get past log entry {index}: {why}",
            remedy,
        )


def _way_on(index: int, waits_for: str, awaited: Sequence[int]) -> tuple[str, str]:
    """Return why nodes are stuck at a log entry whose command raised an exception, and the remedy."""
    skip = f"restart all nodes with --skip-entry {index}, which loses that entry's writes ({MANUAL})."
    match waits_for:
        case "snapshot" if awaited:
            return f"a snapshot of {spell_nodes(awaited)}, which has applied it, is on its way", "Ask again."
        case "snapshot":
            return (
                "another node has applied it, and sends no snapshot yet",
                "Start the nodes that don't answer. Don't skip the entry: it may have been acknowledged.",
            )
        case "reports":
            return (
                f"no report has come from {spell_nodes(awaited)}, where it may have been applied",
                f"Bring {spell_nodes(awaited)} back, and ask again. If that can't be done, {skip}",
            )
        case "operator":
            return (
                "a process that has ended may have applied it, so an operator has to decide",
                "It may have been acknowledged, so first restart one node with the cause removed (more "
                f"memory, a fixed version). Otherwise {skip}",
            )
        case "skip-entry":
            return (
                "--skip-entry forbids it to run, and the cluster has not agreed to skip it",
                f"Give --skip-entry {index} to all nodes. If it is the wrong entry, restart without it.",
            )
    return (
        "it has failed, and there is no verdict yet",
        "That takes a leader and a majority that has got to the entry, and usually a moment. Ask again.",
    )


def failures(cluster: Cluster) -> Iterator[Finding]:
    """Find commands that have raised an exception."""
    groups = cluster.alike("failure_command", "failure_error", "failure_index")
    for (command, error, index), nodes in groups.items():
        facts = min((cluster.nodes[node].facts or {} for node in nodes), key=lambda f: f["failure_age_ms"])
        age_ms, count = facts["failure_age_ms"], facts["failed_commands"]
        where = f"log entry {index}" if index else "a read"
        more = f", the last of {count} failures" if count > 1 else ""
        yield Finding(
            Severity.WARNING if age_ms < RECENT_MS else Severity.NOTE,
            f"a command has failed on {spell_nodes(nodes)}: {command} in {where} raised {error} "
            f"{spell_seconds(age_ms)} ago{more}",
            "Give the node more memory."
            if error == "MemoryError"
            else "It is a bug of BalsaDB: report it with this traceback, and avoid the command meanwhile.",
            facts.get("failure_trace", ""),
        )


def skips(cluster: Cluster) -> Iterator[Finding]:
    """Find log entries that the cluster has agreed to skip."""
    for (index,), nodes in cluster.alike("skipped_index").items():
        yield Finding(
            Severity.NOTE,
            f"commands of log entry {index} were skipped by a verdict, as {spell_nodes(nodes)} recorded",
            "All nodes skip the same. The logs have every such entry (event=command-skipped).",
        )


def differences(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that have diverged or were repaired."""
    for node, facts in cluster.each():
        if facts.get("diverged_index"):
            yield Finding(
                Severity.WARNING,
                f"node {node} has diverged from the majority at log entry {facts['diverged_index']}, and "
                "refuses clients",
                "It takes a snapshot from another node by itself, and keeps its old state in "
                "group-0/diverged/. Report it.",
            )
        if facts.get("repairs"):
            age_ms, index = facts["repair_age_ms"], facts["repair_diverged_index"]
            cause = f"it had diverged at log entry {index}" if index else "an entry had failed there"
            yield Finding(
                Severity.WARNING if age_ms < RECENT_MS else Severity.NOTE,
                f"node {node} was repaired by a snapshot {spell_seconds(age_ms)} ago: {cause}",
                "Its old state is in group-0/diverged/. Check the machine's memory, and report it."
                if index
                else "Its log names the command (event=command-failed).",
            )
    disputes = [(node, facts) for node, facts in cluster.each() if facts.get("disputed_index")]
    if disputes:
        index = min(facts["disputed_index"] for _, facts in disputes)
        pairs = "; ".join(
            f"node {node} from {spell_nodes(facts['disputed_nodes'])}" for node, facts in disputes
        )
        yield Finding(
            Severity.BROKEN,
            f"the states differ since log entry {index}, and no majority agrees ({pairs})",
            "Start the nodes that don't answer: they may make a majority. Otherwise choose the node whose "
            f"data is right, and restart the others with --trust-node and its id ({MANUAL}).",
        )
