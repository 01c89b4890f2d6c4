"""The fields of RAFT STATUS and /status about failed commands and divergence (rules S9, S10)."""

from __future__ import annotations

from balsadb.raft.types import NodeId
from balsadb.replica.replica import Replica
from balsadb.server.clients.commands.facts import Facts
from balsadb.server.telemetry.incidents import Incidents


def fault_facts(replica: Replica, incidents: Incidents) -> Facts:
    """Return the fault fields shown without a login. The traceback is omitted: it reveals local paths."""
    gate, dispute, last = replica.gate, replica.repair.dispute, incidents.last_fault
    waits_for, nodes = _awaited(replica)
    return {
        "failed_commands": incidents.faults,
        "failure_index": 0 if last is None else last.index,
        "failure_command": "" if last is None else last.command,
        "failure_error": "" if last is None else last.error,
        "failure_age_ms": incidents.age_ms(incidents.last_fault_ms),
        "skipped_entries": incidents.skipped_entries,
        "skipped_index": incidents.last_skipped,
        "stuck_index": 0 if gate.fault is None else gate.fault.index,
        "waits_for": waits_for,
        "awaited_nodes": nodes,
        "diverged_index": gate.diverged,
        "disputed_index": 0 if dispute is None else dispute.index,
        "disputed_nodes": () if dispute is None else dispute.others,
        "repairs": incidents.repairs,
        "repair_age_ms": incidents.age_ms(incidents.last_repair_ms),
        "repair_diverged_index": incidents.last_repair_diverged,
    }


def _awaited(replica: Replica) -> tuple[str, tuple[NodeId, ...]]:
    """Say what a node needs to get past a failed entry or a diverged state, and from which nodes."""
    gate, repair = replica.gate, replica.repair
    fault, appliers = gate.fault, gate.latest
    if gate.diverged or repair.donor:
        return "snapshot", (repair.donor,) if repair.donor else ()
    if fault is None:
        return "", ()
    if repair.applied_elsewhere >= fault.index:
        return "snapshot", ()
    if repair.refusal is None:  # the other nodes may not have reached the failed entry yet
        return "verdict", ()
    if not fault.error:
        return "skip-entry", ()
    if appliers is None or fault.index <= appliers.floor:
        return "operator", ()
    silent = tuple(one.node for one in appliers.admitted if repair.reports.is_silent(one.node))
    return "reports" if silent else "verdict", silent
