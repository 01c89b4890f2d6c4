"""Servers that don't answer this command or their leader."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from balsadb.cli.answers import STALE, Answer, Cluster
from balsadb.cli.diagnosis.findings import (
    MANUAL,
    Finding,
    Severity,
    spell_seconds,
)
from balsadb.kv.protocol.shard_map import HOME

SILENT_MS_MAX: Final = 3_000
HEARD_MS_MAX: Final = 150
"""A node that the leader has heard within this time runs; one that was just killed must not pass."""
_LOST = "If its data is lost, start it empty (with --name), or run balsadb member replace."
_START: Final = (
    "Start the servers, or say with --servers where they are. If they end again, the last lines of their "
    f"logs say why; if these name a log entry, see {MANUAL}."
)
_ACCESS: Final = (
    (
        "mismatch",
        "It runs, but its certificate lacks the name by which it is reached. Issue one with that name.",
    ),
    (
        "its certificate is refused: certificate has expired",
        "It runs. Renew its certificate (balsadb certs renew), or its expired CA: docs/rotation.md.",
    ),
    ("its certificate is refused", "It runs. Check that --tls-ca signed its certificate, and both clocks."),
    (
        "certificate",
        "It runs, and wants a valid client certificate: check --certs, or --tls-cert and --tls-key.",
    ),
    ("TLS", "It runs, but its TLS settings differ from these: compare its flags with those of the others."),
    ("WRONGPASS", "It runs, and has another password: compare its --password-file with that of the others."),
    ("NOAUTH", "It runs, and wants a password: give --password-file."),
    ("without any password", "It runs without a password: give it the --password-file of the others."),
    ("NOPERM", "It runs, but this user may not run RAFT STATUS: ask as another one."),
    (
        "max number of clients",
        "It runs, and is at its --max-clients: look for a program that leaks connections.",
    ),
    ("unknown host name", "Its name does not resolve here: check DNS, and the node's --advertise."),
    (
        "network is unreachable",
        "This machine has no route to it: check the node's --advertise, or ask from elsewhere.",
    ),
    ("still in the shard", "It has not learned of its split yet. Ask again; if it lasts, read its log."),
    ("no BalsaDB server", "Another program listens there: check the address."),
    ("unknown command", "Another program listens there: check the address."),
    ("a reply begins with", "Another program listens there: check the address."),
)
"""Parts of error messages, each with its remedy. The first match applies."""


def no_server_answers(cluster: Cluster) -> Finding:
    """Report a shard that is wholly silent."""
    reasons = "; ".join(f"{answer.address}: {answer.error}" for answer in cluster.answers)
    advice = (_advice_on_access(answer.error) for answer in cluster.answers)
    remedy = next(filter(None, advice), "")
    if cluster.name and not remedy.startswith("It runs"):
        remedy = f"{remedy} {_ways_on(cluster.name)}".lstrip()
    return Finding(Severity.BROKEN, f"no server answers ({reasons})", remedy or _START)


def _ways_on(shard: str) -> str:
    revive = (
        "Start its nodes. If a majority is lost for good but one disk survives, run balsadb recover there."
    )
    if shard == HOME:
        return f"{revive} If all its disks are lost, stop all shards and run balsadb restore with a backup."
    return (
        f"{revive} Meanwhile, balsadb backup FILE --without {shard} backs up the other shards. If all its "
        f"disks are lost, balsadb shard abandon {shard} starts it again, empty or from a backup."
    )


def mixed(answers: Sequence[Answer]) -> Finding:
    """Report that the given servers are not of one cluster."""
    parts = [f"{a.address} to {str(a.facts.get('cluster_id', ''))[:8]}" for a in answers if a.facts]
    has_removed = any("was removed" in str(a.facts.get("unready")) for a in answers if a.facts)
    return Finding(
        Severity.BROKEN,
        f"the servers belong to different clusters: {', '.join(parts)}",
        "Stop the nodes that were removed, as by a recovery or a standby's takeover."
        if has_removed
        else "Ask the servers of one cluster only; if they should be one, a node runs on a wrong directory.",
    )


def absent(cluster: Cluster) -> Iterator[Finding]:
    """Find members and given addresses that don't answer."""
    spare = len(cluster.voters & set(cluster.nodes)) - cluster.majority
    known = {cluster.node_at(answer.address) for answer in cluster.answers if answer.facts is None}
    for answer in cluster.answers:
        if answer.facts is None and answer.error != STALE:
            node = cluster.node_at(answer.address)
            who = f"node {node} at {answer.address}" if node else f"{answer.address}"
            remedy = _advice_on_access(answer.error)
            if remedy is None and not node:
                remedy = "No member that the others know is there; check the address."
            elif remedy is None and _is_heard(cluster, node):
                remedy = "Its leader hears it. Check its --advertise, and the firewall of its client port."
            consequence = _consequence(cluster, node, spare) if remedy is None else ""
            yield Finding(
                Severity.WARNING,
                f"{who} does not answer ({answer.error}){consequence}",
                remedy or _revive(answer.error),
            )
    for node in cluster.missing():
        if node not in known:
            yield Finding(
                Severity.WARNING,
                f"node {node} is a member and could not be asked" + _consequence(cluster, node, spare),
                "It has never told its client address, so it may never have started; "
                "balsadb member list says more.",
            )


def _is_heard(cluster: Cluster, node: int) -> bool:
    """Tell whether the leader hears a node now."""
    members = cluster.best.members if cluster.best is not None and cluster.leader else ()
    silences = [member.get("silent_ms") for member in members if member["id"] == node]
    return any(silent_ms is not None and silent_ms < HEARD_MS_MAX for silent_ms in silences)


def _revive(error: str) -> str:
    # A refused connection means that the machine is up, but the server process is not running.
    if error == "connection refused":
        return f"Start it again; its log says why it stopped. {_LOST}"
    return f"Its process hangs, or its machine or the network is gone. {_LOST}"


def _advice_on_access(error: str) -> str | None:
    """Return the remedy for an error that keeps this client out, but does not show that a node is down."""
    return next((advice for part, advice in _ACCESS if part in error), None)


def _consequence(cluster: Cluster, node: int, spare: int) -> str:
    if node in cluster.voters and cluster.leader and spare == 0:
        return "; with one more loss the cluster stops"
    return ""


def silent(cluster: Cluster) -> Iterator[Finding]:
    """Find nodes that answer here, but not their leader."""
    if not cluster.leader or cluster.best is None:
        return
    for member in cluster.best.members:
        node, silent_ms = member["id"], member.get("silent_ms", 0)
        if node in cluster.nodes and (silent_ms is None or silent_ms > SILENT_MS_MAX):
            since = "since it leads" if silent_ms is None else f"for {spell_seconds(silent_ms)}"
            yield Finding(
                Severity.WARNING,
                f"node {node} answers here, but its leader, node {cluster.leader}, has not heard it {since}",
                f"Check the network between the two: the peer address is {member['peer_address']}.",
            )
