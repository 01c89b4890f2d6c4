"""Logs and counts commands that raise and states that differ (rules S9, S10)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from balsadb.kv.faults import ALL_COMMANDS, EXPIRY, Fault
from balsadb.replica.incidents import (
    Disputed,
    Diverged,
    Incident,
    Repaired,
    Repairing,
    Skipped,
    Suspect,
    Unresolved,
)
from balsadb.server.observability.event_log import event_log


class Incidents:
    """Those since this process started."""

    def __init__(self) -> None:
        self.faults: Counter[str] = Counter()
        """Exceptions by the name of their command."""
        self.last_fault: Fault | None = None
        self.skipped_entries = 0
        """Entries that were applied without some of their commands."""
        self.divergences = 0
        self.last_divergence: Diverged | None = None
        self.repairs = 0
        """Snapshots that have replaced a state which had failed or diverged."""

    def take(self, incidents: Sequence[Incident]) -> None:
        """Log and count what a turn has found."""
        for incident in incidents:
            self._take(incident)

    def _take(self, incident: Incident) -> None:
        match incident:
            case Fault():
                self.faults[incident.command] += 1
                self.last_fault = incident
                _say_fault(incident)
            case Skipped(index, positions):
                self.skipped_entries += 1
                message = "skipped by the cluster's verdict; its client has got an error"
                what = ",".join(map(_name_position, positions))
                event_log.say("command-skipped", "warning", index=index, position=what, message=message)
            case Unresolved(fault):
                message = (
                    "no reachable node has applied this entry, and the cluster can't tell whether it may be "
                    "skipped; run balsadb doctor"
                )
                command = fault.command or None
                event_log.say(
                    "entry-unresolved", "error", index=fault.index, command=command, message=message
                )
            case Suspect(index):
                event_log.say_always("applying" if index else "applied", index=index or None)
            case Diverged(index, others):
                self.divergences += 1
                self.last_divergence = incident
                message = (
                    "this node has diverged: it answers no client until it has a snapshot of another one"
                )
                event_log.say("diverged", "error", index=index, peers=others, message=message)
            case Disputed(index, others):
                message = (
                    "nodes have diverged and no majority agrees; nothing is replaced; run balsadb doctor"
                )
                event_log.say("states-differ", "error", index=index, peers=others, message=message)
            case Repairing(donor):
                event_log.say("repairing", "warning", peer=donor, message="asking for a snapshot")
            case Repaired(index):
                self.repairs += 1
                event_log.say("repaired", index=index)


def _say_fault(fault: Fault) -> None:
    event_log.say(
        "command-failed",
        "error",
        index=fault.index or None,
        position=_name_position(fault.position) if fault.index else None,
        command=fault.command,
        error=fault.error,
        trace=fault.traceback,
    )


def _name_position(position: int) -> str:
    return {EXPIRY: "expiry", ALL_COMMANDS: "all"}.get(position, str(position))
