"""Logs and counts failed commands and divergences between nodes (rules S9, S10)."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from balsadb.daemon.event_log import event_log
from balsadb.kv.state.faults import Fault
from balsadb.raft.types import Index, Millis
from balsadb.replica.recovery.incidents import (
    Disputed,
    Diverged,
    Incident,
    Repaired,
    Repairing,
    Skipped,
    Suspect,
    Unresolved,
)
from balsadb.storage.repair.entry_summary import name_position


class Incidents:
    """Counts and logs the failed commands, divergences and repairs since this process started."""

    def __init__(self, monotonic_ms: Callable[[], Millis]) -> None:
        self._now_ms = monotonic_ms
        self.faults = 0
        """Number of exceptions raised by commands."""
        self.last_fault: Fault | None = None
        self.last_fault_ms: Millis | None = None
        self.skipped_entries = 0
        """Entries that were applied without some of their commands."""
        self.last_skipped: Index = 0
        self.divergences = 0
        self._diverged: Index = 0
        """Log index at which this node's state diverged; 0 if it has not, or has been repaired since."""
        self.repairs = 0
        """Number of times that a snapshot replaced this node's state after a failed entry or a divergence."""
        self.last_repair_ms: Millis | None = None
        self.last_repair_diverged: Index = 0
        """Index at which the last repaired state had diverged; 0 if the repair was for a failed entry."""

    def age_ms(self, moment_ms: Millis | None) -> Millis:
        """Return the time since a monotonic timestamp; -1 for None."""
        return -1 if moment_ms is None else self._now_ms() - moment_ms

    def take(self, incidents: Sequence[Incident]) -> None:
        """Log and count the incidents of one turn."""
        for incident in incidents:
            self._take(incident)

    def _take(self, incident: Incident) -> None:
        match incident:
            case Fault():
                self.faults += 1
                self.last_fault, self.last_fault_ms = incident, self._now_ms()
                _say_fault(incident)
            case Skipped(index, positions):
                self.skipped_entries += 1
                self.last_skipped = index
                message = "skipped by the cluster's verdict; its client has got an error"
                what = ",".join(map(name_position, positions))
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
            case Suspect(0):
                event_log.say_always("applied")
            case Suspect(index):
                event_log.say_always("applying", index=index)
            case Diverged(index, others):
                self.divergences += 1
                self._diverged = index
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
                self.last_repair_ms = self._now_ms()
                self.last_repair_diverged, self._diverged = self._diverged, 0
                event_log.say("repaired", index=index)


def _say_fault(fault: Fault) -> None:
    event_log.say(
        "command-failed",
        "error",
        index=fault.index or None,
        position=name_position(fault.position) if fault.index else None,
        command=fault.command,
        error=fault.error,
        trace=fault.traceback,
    )
