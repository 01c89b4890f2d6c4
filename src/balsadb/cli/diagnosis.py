"""Diagnoses a cluster from the status that its servers report. No I/O.

Each rule checks one thing and yields the problem and its remedy. A *fact* is a field of the reply to RAFT
STATUS or RAFT MEMBERS; one that a server does not report is not checked.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, Final

from balsadb.errors import BalsaError
from balsadb.kv.protocol.features import is_held
from balsadb.util.validity import EXPIRED, WARNING_SECONDS, Validity

SYNC_SLOW_US: Final = 50_000
"""A disk is reported as slow if its 99th percentile of fsync latency reaches this."""
SYNC_UNFIT_US: Final = 250_000
"""The fsync latency at which a leader hands over leadership (the replica option `slow_write_ms`)."""
TURN_SLOW_US: Final = 100_000
LAG_MAX: Final = 20_000
"""A node is reported as lagging if it has more than this many committed entries left to apply."""
SILENT_MS_MAX: Final = 3_000
HEARD_MS_MAX: Final = 150
"""A node that the leader has heard within this time runs; one that was just killed must not pass."""
CLOCKS_MS_MAX: Final = 1_000
LEADER_CHANGES_MAX: Final = 4
"""More leader changes than this within ten minutes cause a warning."""
DISK_FREE_MIN: Final = 0.05
DISK_FREE_BYTES_MIN: Final = 512 * 1024 * 1024
LOG_BYTES_MAX: Final = 1 << 30
RECENT_MS: Final = 600_000
"""A failed command or a repair by snapshot is reported as a warning for this long, and then as a note."""
_LOST = "If its data is lost, start it empty (with --name), or run balsadb member replace."
MANUAL: Final = 'docs/troubleshooting.md, "A command fails, or a node diverges"'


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


class Severity(IntEnum):
    """How serious a finding is."""

    NOTE = 0
    """Worth knowing; nothing is wrong."""
    WARNING = 1
    """Something is wrong, but the cluster still serves clients."""
    BROKEN = 2
    """The cluster does not serve clients, or its data can't be trusted."""


@dataclass(frozen=True)
class Finding:
    """One problem and its remedy."""

    severity: Severity
    problem: str
    remedy: str
    trace: str = ""
    """The traceback of the exception that caused the problem, if any."""


@dataclass
class Answer:
    """One server's replies to RAFT STATUS and RAFT MEMBERS, or the reason why it did not reply."""

    address: str
    facts: Mapping[str, Any] | None = None
    members: Sequence[Mapping[str, Any]] = ()
    error: str = ""
    """Short reason for the failure, such as `connection refused`."""
    failure: BalsaError | None = None
    """The exception behind `error`."""
    clock_ms: float | None = None
    """The server's clock minus ours."""
    clock_doubt_ms: float = 0.0
    """Uncertainty of `clock_ms`: half the round-trip time."""


@dataclass
class Cluster:
    """The status replies of all servers, and the view of the cluster derived from them."""

    answers: Sequence[Answer]
    nodes: dict[int, Answer] = field(default_factory=dict)
    """The replies of the nodes that answered, by node id."""
    best: Answer | None = None
    """The best-informed node's reply: the leader of the newest term, or else the most up-to-date node."""

    def __post_init__(self) -> None:
        there = [answer for answer in self.answers if answer.facts is not None]
        self.nodes = {int(answer.facts["id"]): answer for answer in there if answer.facts}
        self.best = max(there, key=_knowledge, default=None)

    @property
    def facts(self) -> Mapping[str, Any]:
        """The RAFT STATUS fields of the best-informed node (`best`)."""
        return self.best.facts if self.best is not None and self.best.facts is not None else {}

    @property
    def voters(self) -> set[int]:
        """The ids of the voters; during a joint configuration, both the old and the new ones."""
        return {*self.facts.get("voters", ()), *self.facts.get("outgoing_voters", ())}

    @property
    def leader(self) -> int:
        """The leader among the nodes that answered; 0 for none."""
        return int(self.facts["id"]) if self.facts.get("role") == "leader" else 0

    @property
    def majority(self) -> int:
        """The number of voters that form a majority."""
        return len(self.voters) // 2 + 1

    @property
    def lacks_majority(self) -> bool:
        """Tell whether fewer than a majority of the voters answered, and no node knows of a leader."""
        named = any(facts.get("leader") for _, facts in _facts(self))
        return len(self.voters & set(self.nodes)) < self.majority and not named

    @property
    def presence(self) -> str:
        """A phrase such as "1 of 3 voters answers, and 2 are needed"."""
        there = len(self.voters & set(self.nodes))
        answer = "answers" if there == 1 else "answer"
        return f"{there} of {len(self.voters)} voters {answer}, and {self.majority} are needed"

    def missing(self) -> list[int]:
        """Return the members that did not answer."""
        members = {*self.voters, *self.facts.get("learners", ())}
        return sorted(members - set(self.nodes))

    def address_of(self, node: int) -> str:
        """Return a member's client address according to the best-informed node; empty if unknown."""
        told = self.best.members if self.best else ()
        return next((str(m["client_address"]) for m in told if m["id"] == node), "")

    def node_at(self, address: str) -> int:
        """Return the id of the unresponsive member with this client address; 0 if there is none."""
        return next((node for node in self.missing() if self.address_of(node) == address), 0)


def _knowledge(answer: Answer) -> tuple[bool, int, int]:
    facts = answer.facts or {}
    return facts.get("role") == "leader", facts.get("term", 0), facts.get("commit_index", 0)


def diagnose(answers: Sequence[Answer], own: Sequence[Validity] = (), now_s: float = 0.0) -> list[Finding]:
    """Return all findings, the most severe first. `own` has the certificates with which we have asked."""
    cluster = Cluster(answers)
    if not cluster.nodes:
        return [_no_server_answers(answers), *_own_expiry(own, now_s)]
    ids = {str(a.facts["cluster_id"]) for a in answers if a.facts and a.facts.get("cluster_id")}
    if len(ids) > 1:
        return [_mixed(answers)]
    findings = [finding for rule in RULES for finding in rule(cluster)]
    findings += _own_expiry(own, now_s)
    return sorted(findings, key=lambda finding: -finding.severity)


def _no_server_answers(answers: Sequence[Answer]) -> Finding:
    reasons = "; ".join(f"{answer.address}: {answer.error}" for answer in answers)
    remedy = (
        "Start the servers, or say with --servers where they are. If they end again, the last lines of their "
        f"logs say why; if these name a log entry, see {MANUAL}."
    )
    remedy = next(filter(None, (_advice_on_access(answer.error) for answer in answers)), remedy)
    return Finding(Severity.BROKEN, f"no server answers ({reasons})", remedy)


def _mixed(answers: Sequence[Answer]) -> Finding:
    parts = [f"{a.address} to {str(a.facts.get('cluster_id', ''))[:8]}" for a in answers if a.facts]
    return Finding(
        Severity.BROKEN,
        f"the servers belong to different clusters: {', '.join(parts)}",
        "Ask the servers of one cluster only; if they should be one, a node runs on a wrong directory.",
    )


def _leadership(cluster: Cluster) -> Iterator[Finding]:
    claims = [node for node, facts in _facts(cluster) if facts.get("role") == "leader"]
    if len(claims) > 1:
        yield Finding(
            Severity.WARNING,
            f"{_nodes(claims)} all say that they lead",
            "At most one can commit anything, and the others step down when they hear no majority; "
            "if it lasts, look at the network between the nodes.",
        )
    if claims:
        return
    named = {facts["leader"] for _, facts in _facts(cluster)} - {0}
    if cluster.lacks_majority:
        yield Finding(
            Severity.BROKEN,
            f"there is no leader: {cluster.presence}",
            f"Start {_nodes(sorted(cluster.voters - set(cluster.nodes)))}; the log of each says why it "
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


def _absent(cluster: Cluster) -> Iterator[Finding]:
    spare = len(cluster.voters & set(cluster.nodes)) - cluster.majority
    known = {cluster.node_at(answer.address) for answer in cluster.answers if answer.facts is None}
    for answer in cluster.answers:
        if answer.facts is None:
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


def _silent(cluster: Cluster) -> Iterator[Finding]:
    if not cluster.leader or cluster.best is None:
        return
    for member in cluster.best.members:
        node, silent_ms = member["id"], member.get("silent_ms", 0)
        if node in cluster.nodes and (silent_ms is None or silent_ms > SILENT_MS_MAX):
            since = "since it leads" if silent_ms is None else f"for {_seconds(silent_ms)}"
            yield Finding(
                Severity.WARNING,
                f"node {node} answers here, but its leader, node {cluster.leader}, has not heard it {since}",
                f"Check the network between the two: the peer address is {member['peer_address']}.",
            )


def _unready(cluster: Cluster) -> Iterator[Finding]:
    for node, facts in _facts(cluster):
        if not facts.get("ready", 1) and facts.get("leader") and not facts.get("waits_for"):
            reason = facts.get("unready") or "it does not say why"
            if EXPIRED in reason:
                continue
            yield Finding(
                Severity.WARNING,
                f"node {node} runs and can't serve: {reason}",
                "It resumes automatically when it can; a node that was removed can be stopped for good.",
            )


def _expiry(cluster: Cluster) -> Iterator[Finding]:
    for node, facts in _facts(cluster):
        if facts.get("certificate_expiry_ms"):
            first = Validity(f"on node {node}, {facts['certificate']}", facts["certificate_expiry_ms"] / 1000)
            yield from _own_expiry([first], facts["time_ms"] / 1000)


def _own_expiry(validities: Sequence[Validity], now_s: float) -> Iterator[Finding]:
    for one in validities:
        if one.matters(now_s) and one.until_s - now_s <= WARNING_SECONDS:
            remedy = (
                "Replace the CA" if 'the CA "' in one.what else "Run balsadb certs renew, and copy the files"
            )
            remedy += "; no restart is needed. See docs/rotation.md."
            yield Finding(Severity.WARNING, f"a renewal is due: {one.describe(now_s)}", remedy)


def _weak_passwords(cluster: Cluster) -> Iterator[Finding]:
    if weak := [node for node, facts in _facts(cluster) if facts.get("weak_password")]:
        remedy = "Change it to one from `openssl rand -hex 32`; no restart is needed. See docs/rotation.md."
        yield Finding(Severity.WARNING, f"the password of default can be guessed on {_nodes(weak)}", remedy)


def _rotations(cluster: Cluster) -> Iterator[Finding]:
    if both := [node for node, facts in _facts(cluster) if facts.get("passwords", 0) > 1]:
        remedy = "Remove the old one from the password file once all clients have the new one."
        yield Finding(Severity.NOTE, f"two passwords are valid on {_nodes(both)}", remedy)
    for (who,), nodes in _alike(cluster, "plaintext").items():
        remedy = "Give all nodes and clients their certificates, and then drop --tls-optional."
        yield Finding(Severity.NOTE, f"{who} may still connect to {_nodes(nodes)} without TLS", remedy)


def _alarms(cluster: Cluster) -> Iterator[Finding]:
    for node, facts in _facts(cluster):
        if facts.get("alarms"):
            yield Finding(
                Severity.BROKEN,
                f"node {node} skipped {facts['alarms']} entries of the log that it could not read",
                "This must never happen. Compare the nodes by balsadb digest, keep their data, report it.",
            )


def _stuck(cluster: Cluster) -> Iterator[Finding]:
    none_goes_on = all(facts.get("waits_for") for _, facts in _facts(cluster))
    groups = _alike(cluster, "stuck_index", "waits_for", "awaited_nodes")
    for (index, waits_for, awaited), nodes in groups.items():
        why, remedy = _way_on(index, waits_for, awaited)
        passes = waits_for == "snapshot" and awaited
        yield Finding(
            Severity.BROKEN if none_goes_on and not passes else Severity.WARNING,
            f"{_nodes(nodes)} can't get past log entry {index}: {why}",
            remedy,
        )


def _way_on(index: int, waits_for: str, awaited: Sequence[int]) -> tuple[str, str]:
    """Return why nodes are stuck at a log entry whose command raised an exception, and the remedy."""
    skip = f"restart all nodes with --skip-entry {index}, which loses that entry's writes ({MANUAL})."
    match waits_for:
        case "snapshot" if awaited:
            return f"a snapshot of {_nodes(awaited)}, which has applied it, is on its way", "Ask again."
        case "snapshot":
            return (
                "another node has applied it, and sends no snapshot yet",
                "Start the nodes that don't answer. Don't skip the entry: it may have been acknowledged.",
            )
        case "reports":
            return (
                f"no report has come from {_nodes(awaited)}, where it may have been applied",
                f"Bring {_nodes(awaited)} back, and ask again. If that can't be done, {skip}",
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


def _failures(cluster: Cluster) -> Iterator[Finding]:
    groups = _alike(cluster, "failure_command", "failure_error", "failure_index")
    for (command, error, index), nodes in groups.items():
        facts = min((cluster.nodes[node].facts or {} for node in nodes), key=lambda f: f["failure_age_ms"])
        age_ms, count = facts["failure_age_ms"], facts["failed_commands"]
        where = f"log entry {index}" if index else "a read"
        more = f", the last of {count} failures" if count > 1 else ""
        yield Finding(
            Severity.WARNING if age_ms < RECENT_MS else Severity.NOTE,
            f"a command has failed on {_nodes(nodes)}: {command} in {where} raised {error} "
            f"{_seconds(age_ms)} ago{more}",
            "Give the node more memory."
            if error == "MemoryError"
            else "It is a bug of BalsaDB: report it with this traceback, and avoid the command meanwhile.",
            facts.get("failure_trace", ""),
        )


def _skips(cluster: Cluster) -> Iterator[Finding]:
    for (index,), nodes in _alike(cluster, "skipped_index").items():
        yield Finding(
            Severity.NOTE,
            f"commands of log entry {index} were skipped by a verdict, as {_nodes(nodes)} recorded",
            "All nodes skip the same. The logs have every such entry (event=command-skipped).",
        )


def _differences(cluster: Cluster) -> Iterator[Finding]:
    for node, facts in _facts(cluster):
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
                f"node {node} was repaired by a snapshot {_seconds(age_ms)} ago: {cause}",
                "Its old state is in group-0/diverged/. Check the machine's memory, and report it."
                if index
                else "Its log names the command (event=command-failed).",
            )
    disputes = [(node, facts) for node, facts in _facts(cluster) if facts.get("disputed_index")]
    if disputes:
        index = min(facts["disputed_index"] for _, facts in disputes)
        pairs = "; ".join(f"node {node} from {_nodes(facts['disputed_nodes'])}" for node, facts in disputes)
        yield Finding(
            Severity.BROKEN,
            f"the states differ since log entry {index}, and no majority agrees ({pairs})",
            "Start the nodes that don't answer: they may make a majority. Otherwise choose the node whose "
            f"data is right, and restart the others with --trust-node and its id ({MANUAL}).",
        )


def _copies(cluster: Cluster) -> Iterator[Finding]:
    for node in sorted({node for _, facts in _facts(cluster) for node in facts.get("copies", ())}):
        yield Finding(
            Severity.WARNING,
            f"node {node} runs twice: another process uses a copy of its data directory",
            "It was sent away, and its log says so. Remove the copy, so that it never starts again.",
        )


def _disks(cluster: Cluster) -> Iterator[Finding]:
    if any(facts.get("writes_refused") for _, facts in _facts(cluster)):
        yield Finding(
            Severity.BROKEN,
            "the cluster refuses commands that add data: too few voters have room on their disks",
            "Delete data, enlarge the disks, or start a voter that has room. Writes resume by themselves; "
            "reads, deletions and backups work meanwhile.",
        )
    for node, facts in _facts(cluster):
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
                f"node {node}'s disk is full: only its reserve of {_bytes(free or 0)} is free",
                "Delete data or enlarge the disk. While a majority has room, writes go on, "
                "and this node stops when it can't write.",
            )
        elif facts.get("disk_state") == "low":
            yield Finding(
                Severity.WARNING,
                f"node {node}'s disk is filling up: {_bytes(facts['disk_spare_bytes'])} are left for data",
                "Delete data, set maxmemory or enlarge the disk, before the cluster refuses writes.",
            )
        elif free is not None and whole and (free < DISK_FREE_MIN * whole or free < DISK_FREE_BYTES_MIN):
            yield Finding(
                Severity.WARNING,
                f"node {node}'s disk is nearly full: {_bytes(free)} of {_bytes(whole)} are free",
                "Make room. A node that can't write stops, and a restart does not help it.",
            )
        if facts.get("log_bytes", 0) > LOG_BYTES_MAX:
            yield Finding(
                Severity.WARNING,
                f"node {node}'s log takes {_bytes(facts['log_bytes'])}",
                "It is compacted after a checkpoint, unless a follower is being sent a snapshot; "
                "balsadb_cuts_waiting and balsadb_transfer_* of /metrics say what it waits for.",
            )


def _memory(cluster: Cluster) -> Iterator[Finding]:
    for (limit, needed), nodes in _alike(cluster, "memory_limit_bytes", "memory_needed_bytes").items():
        if needed > limit:
            yield Finding(
                Severity.WARNING,
                f"the settings of {_nodes(nodes)} need {_bytes(needed)} of memory, and the cgroup allows "
                f"{_bytes(limit)}",
                "Raise that limit, or lower --cache-bytes or script-max-memory (CONFIG SET). "
                "Every node runs every script, so the kernel could kill them all at one log entry.",
            )
    for (budget, limit), nodes in _alike(cluster, "memory_budget_bytes", "memory_limit_bytes").items():
        if budget > limit > 0:
            yield Finding(
                Severity.WARNING,
                f"the memory budget of {_nodes(nodes)} is {_bytes(budget)}, but the cgroup allows only "
                f"{_bytes(limit)}",
                "Lower --memory-bytes or leave it out. Otherwise long reads can get a node killed.",
            )


def _memory_budget(cluster: Cluster) -> Iterator[Finding]:
    """Compare the settings with the budget. Nodes before 0.6.0 have none."""
    names = ("budget", "limit", "needed", "script", "for_writes", "vectors")
    alike = _alike(cluster, *(f"memory_{name}_bytes" for name in names))
    for (budget, limit, needed, script, for_writes, vectors), nodes in alike.items():
        if needed > limit > 0:  # `_memory` reports that
            continue
        if needed > budget:
            yield Finding(
                Severity.WARNING,
                f"the settings of {_nodes(nodes)} need {_bytes(needed)} of memory, and the budget is "
                f"{_bytes(budget)}",
                "Give the node more (--memory-bytes), or lower --cache-bytes or script-max-memory.",
            )
        elif script > for_writes:
            yield Finding(
                Severity.NOTE,
                f"script-max-memory is {_bytes(script)}, and the memory budget of {_nodes(nodes)} leaves "
                f"{_bytes(for_writes)} for writes",
                "A large script beside long reads could exceed the budget. Give the node more "
                f"(--memory-bytes), or run CONFIG SET script-max-memory {for_writes >> 20}mb.",
            )
        elif needed - script + vectors > budget - for_writes and vectors:
            yield Finding(
                Severity.NOTE,
                f"vector-cache-bytes does not fit into the memory budget of {_nodes(nodes)}",
                "Searches read the vectors that don't fit from disk. If they are slow, raise --memory-bytes.",
            )


def _long_reads(cluster: Cluster) -> Iterator[Finding]:
    for node, facts in _facts(cluster):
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


def _backups(cluster: Cluster) -> Iterator[Finding]:
    for node, facts in _facts(cluster):
        if facts.get("backup_problem"):
            yield Finding(
                Severity.WARNING,
                f"node {node} can't make backups: {facts['backup_problem']}",
                "Another node with --backup-dir makes them, if there is one. This one tries again by itself.",
            )
    for (sentence,), nodes in _alike(cluster, "backup_retention").items():
        yield Finding(Severity.NOTE, f"old backups of {_nodes(nodes)} still take room", f"{sentence}.")


def _backup_age(cluster: Cluster) -> Iterator[Finding]:
    told = [facts for _, facts in _facts(cluster)]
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
            f"the newest good backup is {_span(age_ms)} old, and should be at most {_span(limit_ms)}",
            remedy,
        )
    elif age_ms < 0 and (up_ms := max(facts.get("uptime_ms", 0) for facts in scheduled)) > limit_ms:
        yield Finding(Severity.WARNING, f"there is no good backup after {_span(up_ms)}", remedy)


def _turns(cluster: Cluster) -> Iterator[Finding]:
    for node, facts in _facts(cluster):
        if facts.get("turn_p99_us", 0) >= TURN_SLOW_US:
            yield Finding(
                Severity.WARNING,
                f"node {node} is held up: turns of its loop take {facts['turn_p99_us'] / 1000:.0f} ms",
                "It has too little CPU, or clients send commands that read very many keys.",
            )


def _lags(cluster: Cluster) -> Iterator[Finding]:
    newest = max((facts.get("commit_index", 0) for _, facts in _facts(cluster)), default=0)
    for node, facts in _facts(cluster):
        lag = newest - facts.get("applied_index", newest)
        if lag > LAG_MAX and not facts.get("loading") and not facts.get("waits_for"):
            yield Finding(
                Severity.WARNING,
                f"node {node} is {lag:,} entries behind",
                "It catches up automatically if its disk, its CPU and the network allow.",
            )


def _elections(cluster: Cluster) -> Iterator[Finding]:
    changes = max((facts.get("recent_leader_changes", 0) for _, facts in _facts(cluster)), default=0)
    if changes > LEADER_CHANGES_MAX:
        yield Finding(
            Severity.WARNING,
            f"the leader changed {changes} times in the last ten minutes",
            "/status and the dashboard give the reasons: slow disks, busy machines or a bad network.",
        )


def _clocks(cluster: Cluster) -> Iterator[Finding]:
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
            f"the clocks of nodes {slow} and {fast} are {_seconds(apart)} apart",
            "No promise depends on them, but expiry times that clients compute do. Let NTP run everywhere.",
        )


def _versions(cluster: Cluster) -> Iterator[Finding]:
    versions = {str(facts["version"]) for _, facts in _facts(cluster) if facts.get("version")}
    if len(versions) > 1:
        remedy = "Fine for the time of an upgrade; upgrade the other nodes too."
        yield Finding(
            Severity.NOTE, f"the nodes run different versions: {', '.join(sorted(versions))}", remedy
        )


def _unfinished_upgrade(cluster: Cluster) -> Iterator[Finding]:
    told = [facts for _, facts in _facts(cluster) if "feature_level" in facts]
    level = max((facts["feature_level"] for facts in told), default=0)
    is_current = any(facts.get("ready") for facts in told)  # else the level may have risen unnoticed
    if is_current and is_held(level, max((facts["supported_level"] for facts in told), default=0)):
        remedy = "balsadb upgrade status tells whether nodes can go back. End it with balsadb upgrade finish."
        yield Finding(Severity.NOTE, f"the upgrade is not finished: feature level {level}", remedy)


def _slow_code(cluster: Cluster) -> Iterator[Finding]:
    if pure := [node for node, facts in _facts(cluster) if not facts.get("compiled", 1)]:
        yield Finding(
            Severity.NOTE,
            f"{_nodes(pure)} serve{'s' * (len(pure) == 1)} without compiled code, and slower",
            "In a clone, with the server's environment active: BALSADB_NATIVE=1 pip install . "
            "(needs gcc); then restart the node.",
        )


def _slow_checksums(cluster: Cluster) -> Iterator[Finding]:
    if slow := [node for node, facts in _facts(cluster) if facts.get("slow_checksums")]:
        yield Finding(
            Severity.WARNING,
            f"checksums run in pure Python on {_nodes(slow)}: a large write can outlast the election timeout",
            "With the server's environment active: pip install fastcrc; then restart the node.",
        )


def _shape(cluster: Cluster) -> Iterator[Finding]:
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
    for learner in sorted(set(facts.get("learners", ())) - set(facts.get("promote", ()))):
        remedy = "As intended, or balsadb member remove."
        yield Finding(Severity.NOTE, f"node {learner} listens and does not vote", remedy)


RULES: Final[Sequence[Callable[[Cluster], Iterator[Finding]]]] = (
    _leadership,
    _alarms,
    _stuck,
    _differences,
    _failures,
    _skips,
    _copies,
    _absent,
    _silent,
    _unready,
    _expiry,
    _weak_passwords,
    _rotations,
    _backup_age,
    _backups,
    _disks,
    _memory,
    _memory_budget,
    _long_reads,
    _slow_checksums,
    _turns,
    _lags,
    _elections,
    _clocks,
    _versions,
    _unfinished_upgrade,
    _slow_code,
    _shape,
)


def _facts(cluster: Cluster) -> list[tuple[int, Mapping[str, Any]]]:
    return [(node, answer.facts) for node, answer in sorted(cluster.nodes.items()) if answer.facts]


def _alike(cluster: Cluster, *names: str) -> dict[tuple[Any, ...], list[int]]:
    """Group nodes by their values of the status fields `names`. Skip nodes with no value for `names[0]`."""
    groups: dict[tuple[Any, ...], list[int]] = {}
    for node, facts in _facts(cluster):
        if facts.get(names[0]):
            values = (facts.get(name) for name in names)
            groups.setdefault(tuple(tuple(v) if isinstance(v, list) else v for v in values), []).append(node)
    return groups


def _nodes(ids: Sequence[int]) -> str:
    return f"node {ids[0]}" if len(ids) == 1 else f"nodes {', '.join(map(str, ids))}"


def _seconds(ms: float) -> str:
    return f"{ms / 1000:.1f} s" if ms < 10_000 else f"{ms / 1000:.0f} s"


def _span(ms: float) -> str:
    if ms < 120_000:
        return _seconds(ms)
    return f"{ms / 60_000:.0f} min" if ms < 7_200_000 else f"{ms / 3_600_000:.1f} h"


def _bytes(count: int) -> str:
    return f"{count / 2**20:,.0f} MiB" if count < 2**30 else f"{count / 2**30:,.1f} GiB"
