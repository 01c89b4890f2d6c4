"""Recovers a node whose state has diverged, or on which an entry has raised (rules S9, S10).

* An entry raised, and no node has applied it: the leader appends a verdict, and all nodes skip the command.
* An entry raised, but another node has applied it: this node installs a snapshot from that node.
* A majority has another checksum: this node installs a snapshot from one of them.

The node keeps taking part in Raft throughout, since its log is intact.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.faults import Fault
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.node import Node, Role
from balsadb.raft.quorum import is_quorum_of
from balsadb.raft.types import NO_NODE, EntryKind, Index, NodeId
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.effects import Effects
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.messages import ApplyReport
from balsadb.replica.recovery.appliers import Appliers, encode_appliers, majority_failed, revise
from balsadb.replica.recovery.checksums import Checksums
from balsadb.replica.recovery.gate import ApplyGate
from balsadb.replica.recovery.incidents import Disputed, Diverged, Repairing, Unresolved
from balsadb.replica.recovery.reports import Reports
from balsadb.replica.requests.refusals import DISPUTED, DIVERGED, REPAIRING, unresolved

URGENT_TICKS: Final = 5
"""Ticks between reports while this process may not apply entries."""
STAND_BACK_MS: Final = 1_000
"""If an entry has raised on a majority and this node has still not reached it after this long, this node
gives up its permission to apply entries, so that the verdict need not wait for it."""
DISPUTE_MS: Final = 3_000
"""A checksum mismatch that lasts this long is taken to have no majority on either side. Otherwise the
outvoted node would have reported its divergence by now."""


class Repair:
    """Decides on verdicts and repair snapshots, from the reports of all nodes."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        options: ReplicaOptions,
        gate: ApplyGate,
        checksums: Checksums,
        checkpoints: Checkpoints,
        reports: Reports,
    ) -> None:
        self._node = node
        self._machine = machine
        self._options = options
        self._gate = gate
        self._checksums = checksums
        self._checkpoints = checkpoints
        self.reports = reports
        self.due = True
        """True if `review` must run, because a report or a peer's connection changed, or a report is due."""
        self.refusal: ErrorReply | None = None
        """The error reply for clients while the state is unusable and won't recover quickly."""
        self.donor: NodeId = NO_NODE
        """The node from which this one is requesting a snapshot; `NO_NODE` if none."""
        self.dispute: Disputed | None = None
        """The current checksum mismatch, if no majority settles it."""
        self.applied_elsewhere: Index = 0
        """The highest index that any peer has reported as applied."""
        self.held_snapshots: dict[NodeId, Index] = {}
        """Snapshots that this leader withholds while its own checksum is disputed, as follower -> minimum
        index."""
        self._agreeing: list[NodeId] = []
        """The nodes whose common checksum showed that this node has diverged."""
        self._leader = NO_NODE
        """The leader as of the last review."""
        self._failure: tuple[Fault | None, int] = None, 0
        self._awaited: tuple[Index, int] = 0, 0
        self._difference_ms = -1
        """When the current checksum mismatch began; -1 if there is none."""

    @property
    def is_calm(self) -> bool:
        """Tell whether this node may apply entries, has no news, and knows of no disk in trouble."""
        return self._gate.is_open and not (self.reports.wanted or self.reports.any_disk_in_trouble)

    def tick(self) -> None:
        """Schedule a call of `review` if an `ApplyReport` is due to be sent."""
        if not self._gate.is_open and self._node.core.now % URGENT_TICKS == 0:
            self.reports.wanted = True
        if self.reports.due:
            self.due = True

    @property
    def has_work(self) -> bool:
        """Tell whether something has changed that may require a verdict, a repair or an `ApplyReport`."""
        if self.due or self._gate.changed:
            return True
        return self._leader != self._node.core.state.leader

    def review(self, effects: Effects, now_ms: int) -> None:
        """Act on all nodes' `ApplyReport`s: detect divergence, arrange repairs and append verdicts."""
        node, gate = self._node, self._gate
        others = self.reports.current()
        self.applied_elsewhere = max([self.applied_elsewhere, *[one.reached for one in others.values()]])
        self._compare(effects, now_ms)
        if not node.core.installing:
            self._choose_donor(effects, others)
        self._find_refusal(effects, now_ms)
        self._donate(effects, others)
        self._release_verdict(others, now_ms)
        if node.role is Role.LEADER:
            self._revise_appliers({**others, node.id: self.reports.own(self.donor)})
            # Only a follower can install a snapshot, so a leader that needs one transfers leadership.
            if self.donor and not node.transfer_leadership(self.donor):
                node.transfer_leadership()
        effects.messages += self.reports.send(self.donor)
        self._leader = node.leader
        self.due = gate.changed = False

    def report(self, effects: Effects) -> None:
        """Send an `ApplyReport` if one is due, in place of `review` while a command is suspended.

        `review` must not run then: it could give up this process's permission to apply entries while the
        suspended entry is partly applied.
        """
        if self.reports.due:
            effects.messages += self.reports.send(self.donor)

    # ---------------------------------------------------------------- this node's state

    def is_confirmed(self, index: Index) -> bool:
        """Tell whether a majority of other nodes is known to have this node's state at `index`."""
        return self._checksums.is_confirmed(index, self._node.core.halves)

    def _compare(self, effects: Effects, now_ms: int) -> None:
        """Find out whether this node has diverged (rule S10)."""
        checksums = self._checksums
        differing = {} if self._gate.diverged or self._node.stateless else checksums.differing()
        if not differing:
            self.dispute, self._difference_ms = None, -1
            return
        if self._difference_ms < 0:
            self._difference_ms = now_ms
        agreeing = checksums.outvoted_by(self._node.core.halves)
        lasts = now_ms - self._difference_ms >= DISPUTE_MS
        if not agreeing and lasts and self._options.trust_node in differing:
            agreeing = [self._options.trust_node]
        if agreeing:
            index = min([checksums.first_difference(one) for one in agreeing if one in differing])
            self._agreeing, self.dispute = agreeing, None
            self._gate.diverge(index)
            # Checkpoint now, so that the copy kept in `diverged/` holds the whole diverged state.
            self._checkpoints.wanted = True
            effects.incidents += (Diverged(index, tuple(agreeing)),)
        elif lasts and (self.dispute is None or self.dispute.others != tuple(sorted(differing))):
            index = min([checksums.first_difference(one) for one in differing])
            self.dispute = Disputed(index, tuple(sorted(differing)))
            effects.incidents += (self.dispute,)

    def _choose_donor(self, effects: Effects, others: dict[NodeId, ApplyReport]) -> None:
        """Choose a node to request a snapshot from, if only a snapshot can repair this one."""
        node, gate, differing = self._node, self._gate, self._checksums.differing()
        least = max(gate.reached, 0 if gate.fault is None else gate.fault.index)
        able = [one for one, report in others.items() if not report.diverged and report.applied >= least]
        if gate.diverged:
            # Take the snapshot from a node with the majority's checksum, or else from any node whose checksum
            # differs from this node's.
            able = [one for one in able if one in self._agreeing] or [one for one in able if one in differing]
            if self._checkpoints.durable_index < self._machine.applied_index:
                able = []
        elif gate.fault is None:
            able = []
        else:
            able = [one for one in able if one not in differing]
            if self.donor not in able:
                # Request no snapshot from a node with a higher commit index: it may have skipped the command
                # that raised here, by a verdict that this node has not seen yet.
                able = [one for one in able if others[one].commit <= node.commit_index]
        nearest = min(able, key=lambda one: (one in node.configuration.standbys, one), default=NO_NODE)
        donor = self.donor if self.donor in able else nearest
        if donor != self.donor:
            self.donor = donor
            if donor:
                effects.incidents += (Repairing(donor),)
        node.want_state(least if donor else 0)

    def _find_refusal(self, effects: Effects, now_ms: int) -> None:
        fault = self._gate.fault
        if fault is not self._failure[0]:
            self._failure = fault, now_ms
        refusal = None
        if self._gate.diverged or self.donor:
            refusal = DIVERGED if self._gate.diverged else REPAIRING
        elif self.dispute is not None and not self.may_send_snapshots:
            refusal = DISPUTED
        elif fault is not None and now_ms - self._failure[1] >= self._options.request_timeout_ms:
            refusal = unresolved(fault.index)
            if refusal != self.refusal:
                effects.incidents += (Unresolved(fault),)
        self.refusal = refusal

    # ---------------------------------------------------------------- the other nodes

    @property
    def may_send_snapshots(self) -> bool:
        """Tell whether this node's checksum is undisputed, or backed by a majority.

        If not, the node must send no snapshots: each receiver would then have the disputed checksum too,
        which could give a wrong state the majority.
        """
        return not self._gate.diverged and self._checksums.is_backed(self._node.id, self._node.core.halves)

    def send_snapshot(self, follower: NodeId, least: Index, effects: Effects) -> None:
        """Send `follower` a snapshot at index `least` or later, deferring it while the state is disputed."""
        if not self.may_send_snapshots:
            self.held_snapshots[follower] = least
        elif self._checkpoints.durable_index >= least:
            effects.snapshots += ((follower, least),)
        else:
            self._checkpoints.wanted = True  # no checkpoint is new enough; Raft will ask again

    def _donate(self, effects: Effects, others: dict[NodeId, ApplyReport]) -> None:
        """Send the snapshots deferred while this state was disputed, and those that peers need for repair."""
        may_send = self.may_send_snapshots
        if self._node.role is not Role.LEADER:
            self.held_snapshots.clear()
        while may_send and self.held_snapshots:
            self.send_snapshot(*self.held_snapshots.popitem(), effects)
        for one, report in others.items():
            least = max(report.reached, report.failed)
            # A diverged peer gets a snapshot even while this node's checksum is disputed: that peer's state
            # is already known to differ from the majority's, or from that of the node that the operator
            # trusts.
            if report.donor == self._node.id and (may_send or (report.diverged and not self._gate.diverged)):
                if self._checkpoints.durable_index >= least:
                    effects.snapshots += ((one, least),)
                elif self._machine.applied_index >= least and not self._machine.store.checkpoints:
                    self._checkpoints.wanted = effects.again = True

    def _release_verdict(self, others: dict[NodeId, ApplyReport], now_ms: int) -> None:
        """Stop being an admitted process if an entry that this node has not reached raised on a majority.

        The leader can't append a verdict while an admitted process might still apply that entry.
        """
        failed = majority_failed(others, self._node.core.halves)
        if failed != self._awaited[0]:
            self._awaited = failed, now_ms
        if failed > self._gate.reached and now_ms - self._awaited[1] >= STAND_BACK_MS:
            self._awaited = failed, now_ms
            # The `Appliers` entry that admitted this process may not have arrived here yet, so give up any
            # admission that was logged up to the peers' highest commit index.
            self._gate.give_up_admission(max([report.commit for report in others.values()]))

    def _revise_appliers(self, reports: dict[NodeId, ApplyReport]) -> None:
        """As leader, append an `Appliers` entry to change who may apply, or to give a verdict (rule S9)."""
        node, gate = self._node, self._gate
        asking = {
            one: report
            for one, report in reports.items()
            if report.verdicts == len(gate.announced.get(report.failed, ()))
        }
        failed, index = majority_failed(asking, node.core.halves), node.last_index + 1
        may_force = failed > 0 and self._may_force(failed, reports)
        current = gate.latest or Appliers(index)
        silent = [one.node for one in current.admitted if self.reports.is_silent(one.node)]
        revised = revise(current, index, reports, silent, failed, may_force)
        if revised.skipped or (revised.floor, revised.admitted) != (current.floor, current.admitted):
            node.propose_entry(EntryKind.NOOP, encode_appliers(revised))
            gate.follow()

    def _may_force(self, failed: Index, reports: dict[NodeId, ApplyReport]) -> bool:
        """Tell whether an operator has told a majority to skip an entry that no live node has applied."""
        node = self._node
        members = node.configuration.everyone()
        forced = [one for one, report in reports.items() if report.forced and report.failed == failed]
        return (
            is_quorum_of(node.core.halves, forced)
            and all(one in reports or self.reports.is_silent(one) for one in members)
            and all(report.diverged or report.reached < failed for report in reports.values())
        )
