"""The `ApplyReport`s in which nodes exchange their apply progress and checksums (rules S9, S10)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.raft.node import Node
from balsadb.raft.roles import Leader
from balsadb.raft.types import NO_NODE, NodeId
from balsadb.replica.cluster.standby import StandbyLag
from balsadb.replica.limits import UNLIMITED_BYTES
from balsadb.replica.messages import ApplyReport, PeerMessage
from balsadb.replica.recovery.checksums import Checksums
from balsadb.replica.recovery.gate import ApplyGate

REPORT_TICKS: Final = 25
"""Ticks between periodic reports."""
SILENT_TICKS: Final = 100
"""A node is silent after this many ticks without a report, or once its connection has closed.

Counting ticks instead of time keeps a pause of this process from making its peers look silent (rule B3).
"""
LAGGING_ENTRIES: Final = 8
"""A node with more unapplied entries than this is not idle, so that background work lets it catch up."""


class Reports:
    """Builds this node's reports, and keeps the newest report of each peer."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        boot: int,
        gate: ApplyGate,
        checksums: Checksums,
    ) -> None:
        self._node = node
        self._machine = machine
        self._boot = boot
        self._gate = gate
        self._checksums = checksums
        self._sequence = 0
        self._sent = 0
        """The tick at which the last report was sent."""
        self._applied = machine.applied_index
        """The applied index in the last report."""
        self._said: tuple[int, ...] = ()
        """The fields of the last report sent that trigger a new report when they change."""
        self.wanted = False
        """True to send a report even if nothing is new, since the last one may have been lost."""
        self._newest: dict[NodeId, ApplyReport] = {}
        self._heard: dict[NodeId, int] = {}
        """The tick at which each peer's newest report arrived."""
        self.disk_full, self.disk_room, self.disk_behind = False, 0, False
        """What this node reports about its disk."""
        self.is_idle = True
        """True if this node has answered no client lately."""
        self.standbys = StandbyLag(node, machine)

    def take(self, report: ApplyReport) -> bool:
        """Store a peer's `ApplyReport`; return True if it has news that must be acted on at once."""
        source, known = report.source, self._newest.get(report.source)
        if source in self._node.gone or (
            known is not None and (report.boot, report.sequence) <= (known.boot, known.sequence)
        ):
            return False
        is_news = known is None or self.is_silent(source) or _summary(report) != _summary(known)
        self._newest[source], self._heard[source] = report, self._node.core.now
        self.standbys.take(source, report.complete_ms)
        # A restarted peer has lost its older checksums, and could not settle a dispute about them.
        if report.diverged or (known is not None and report.boot != known.boot):
            self._checksums.forget(source)
        if not report.diverged:
            self._checksums.take(source, report.applied, report.checksums)
        return is_news

    def lost(self, peer: NodeId) -> None:
        """Note that the connection from a node has closed."""
        self._heard[peer] = -SILENT_TICKS

    def is_silent(self, node: NodeId) -> bool:
        """Tell whether a node has not reported lately or has disconnected. False right after startup."""
        return node != self._node.id and self._node.core.now - self._heard.get(node, 0) >= SILENT_TICKS

    def _counts(self, node: NodeId) -> bool:
        """Tell whether the others may wait for a peer. They wait for no standby (rule M7)."""
        return not self.is_silent(node) and node not in self._node.core.configuration.standbys

    def current(self) -> dict[NodeId, ApplyReport]:
        """Return the reports of the peers that are not silent, and drop the checksums of the silent ones."""
        found: dict[NodeId, ApplyReport] = {}
        for node, report in self._newest.items():
            if self.is_silent(node):
                self._checksums.forget(node)
            else:
                found[node] = report
        return found

    @property
    def any_disk_full(self) -> bool:
        """Tell whether this node's disk is full, or a peer's was at its last report."""
        return self.disk_full or any(report.disk_full for report in self._newest.values())

    @property
    def any_disk_behind(self) -> bool:
        """Tell whether this node, or a peer that counts, asks for a pause of the writes."""
        for node, report in self._newest.items():
            if report.disk_behind and self._counts(node):
                return True
        return self.disk_behind

    @property
    def any_disk_in_trouble(self) -> bool:
        """Tell whether the disk of this node, or of a peer that counts, is full or behind."""
        for node, report in self._newest.items():
            if (report.disk_full or report.disk_behind) and self._counts(node):
                return True
        return self.disk_full or self.disk_behind

    @property
    def are_all_idle(self) -> bool:
        """Tell whether this node is idle, and so is each peer that counts."""
        for node, report in self._newest.items():
            is_busy = not report.is_idle or report.commit - report.applied > LAGGING_ENTRIES
            if is_busy and self._counts(node):
                return False
        return self.is_idle

    def applied_indexes(self) -> dict[NodeId, int]:
        """Return the applied index of each peer that counts, and that no fault or full disk holds up."""
        return {
            node: report.applied
            for node, report in self._newest.items()
            if self._counts(node) and not (report.failed or report.disk_full)
        }

    def disks(self) -> dict[NodeId, tuple[bool, int]]:
        """Return `disk_full` and `disk_room` of this node and of the peers that are not silent."""
        found = {self._node.id: (self.disk_full, self.disk_room or UNLIMITED_BYTES)}
        for node, report in self._newest.items():
            if not self.is_silent(node):
                found[node] = report.disk_full, report.disk_room or UNLIMITED_BYTES
        return found

    @property
    def due(self) -> bool:
        """Tell whether an `ApplyReport` must be sent even if nothing has changed."""
        return self.wanted or self._node.core.now >= self.due_tick

    @property
    def due_tick(self) -> int:
        """The tick of the next periodic report. A leader's go with its heartbeats, which saves wake-ups."""
        core = self._node.core
        state = core.state
        due = self._sent + REPORT_TICKS
        if isinstance(state, Leader) and core.options.heartbeat_ticks <= REPORT_TICKS:
            return due - (due - core.now + state.elapsed) % core.options.heartbeat_ticks
        return due

    def own(self, donor: NodeId, target: NodeId = NO_NODE, checksums: bytes = b"") -> ApplyReport:
        """Build this node's `ApplyReport`. `donor` is the node that it asks for a snapshot, if any."""
        node, gate = self._node, self._gate
        fault = gate.fault
        return ApplyReport(
            node.id,
            target,
            node.term,
            boot=self._boot,
            sequence=self._sequence,
            commit=node.commit_index,
            applied=self._machine.applied_index,
            reached=gate.reached,
            returned=gate.returned,
            failed=0 if fault is None else fault.index,
            position=0 if fault is None else fault.position,
            verdicts=0 if fault is None else gate.verdicts,
            forced=fault is not None and fault.is_forced,
            diverged=gate.diverged > 0,
            donor=donor,
            checksums=checksums,
            disk_full=self.disk_full,
            disk_room=self.disk_room,
            disk_behind=self.disk_behind,
            is_idle=self.is_idle,
            complete_ms=self.standbys.complete_ms,
        )

    def send(self, donor: NodeId) -> list[PeerMessage]:
        """Return the `ApplyReport`s to send, one per peer; empty if none is due."""
        node, summary = self._node, _summary(self.own(donor))
        if node.removed or (summary == self._said and not self.due):
            self.wanted = False
            return []
        self._said, self.wanted = summary, False
        self._sequence, self._sent = self._sequence + 1, node.core.now
        reports: list[PeerMessage] = []
        for one in sorted({*node.configuration.everyone(), node.leader} - {node.id, NO_NODE}):
            # Send the checksums since the last report or, to a lagging node, since its applied index.
            known = self._newest.get(one) if self._counts(one) else None
            first = self._applied if known is None else min(self._applied, known.applied)
            reports.append(self.own(donor, one, self._checksums.pack(first)))
        self._applied = self._machine.applied_index
        return reports


def _summary(report: ApplyReport) -> tuple[int, ...]:
    return report.boot, report.returned, report.failed, report.verdicts, report.diverged, report.donor
