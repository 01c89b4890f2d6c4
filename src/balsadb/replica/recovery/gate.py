"""Decides how far this process may apply committed entries, and which commands it skips (rules S9, S10)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.faults import Fault
from balsadb.raft.entry import payload_of
from balsadb.raft.node import Node
from balsadb.raft.types import Entry, Index
from balsadb.replica.recovery.appliers import Appliers, decode_appliers, verdicts_in

_ALL: Final = 2**61


class ApplyGate:
    """Tracks the log's `Appliers` entries, which hold verdicts and say which processes may apply.

    Such an entry takes effect once it is committed, even before the entries that precede it are applied.
    """

    def __init__(self, node: Node, machine: StateMachine, boot: int) -> None:
        self._node = node
        self._log = node.log
        self._machine = machine
        self._boot = boot
        self._replayed = node.commit_index
        """The commit index stored at startup. An earlier process applied the entries up to it."""
        self._reached: Index = 0
        self._newest: Entry | None = None
        self._commit_index: Index = 0
        """The newest `Appliers` entry and the commit index, as of the last `renew`."""
        self._admission: Index = 0
        """Index of the `Appliers` entry that permitted this process to apply entries; 0 if none does."""
        self.limit: Index = 0
        """Index of the last entry that this process may apply now."""
        self.skips: dict[Index, tuple[int, ...]] = {}
        """For each entry index, the positions of the commands that committed verdicts skip."""
        self.announced: dict[Index, tuple[int, ...]] = {}
        """Like `skips`, but including uncommitted verdicts."""
        self.latest: Appliers | None = None
        """The content of the newest `Appliers` entry, committed or not; None before the first."""
        self.returned: Index = 0
        """This process has given up any permission to apply that was granted at or before this index."""
        self.fault: Fault | None = None
        """The failure of the entry at which applying has stopped, if any."""
        self.verdicts = 0
        """Number of verdicts that the failed entry already had when it raised."""
        self.diverged: Index = 0
        """First index at which the local state is known to differ from the majority's; 0 for none."""
        self.held: Index = 0
        """The fence at which this newcomer waits until it has copied its state (rule D2); 0 for none."""
        self.changed = True
        """True if this `ApplyGate` has changed since `Repair.review` last ran."""
        self.renew()

    @property
    def reached(self) -> Index:
        """The highest index that this process has ever applied, even if it was rolled back since."""
        return max(self._reached, self._machine.applied_index)

    @property
    def replaying(self) -> bool:
        """Tell whether entries that clients have already seen are being replayed after a rollback."""
        return self._machine.applied_index < self._reached

    @property
    def is_open(self) -> bool:
        """Tell whether every committed entry may be applied."""
        return self.limit == _ALL

    def follow(self) -> None:
        """Call `renew` if an `Appliers` entry was appended, truncated or possibly committed."""
        log = self._log
        newest = log.appliers[-1] if log.appliers else None
        if newest is not self._newest or (
            newest is not None
            and self._commit_index < newest.index
            and self._commit_index != log.commit_index
        ):
            self.renew()

    def renew(self) -> None:
        """Recompute from the log which commands to skip, and how far this process may apply."""
        log, stored = self._node.log, self._machine.safeguards.appliers
        self._newest, self._commit_index = log.appliers[-1] if log.appliers else None, log.commit_index
        committed = [entry for entry in log.appliers if entry.index <= log.commit_index]
        self.skips, self.announced = verdicts_in(committed), verdicts_in(log.appliers)
        payload = payload_of(committed[-1]) if committed else stored
        current = decode_appliers(payload) if payload else None
        self.latest = current if self._newest is None else decode_appliers(payload_of(self._newest))
        fault = self.fault
        if fault is not None and self._is_settled(fault):
            fault = None
        self.fault = fault
        self._admission = 0
        for one in () if current is None else current.admitted:
            if one.node == self._node.id and one.boot == self._boot:
                self._admission = one.index
        if fault is not None or self.diverged:
            self.returned = max(self.returned, self._admission)
        self.limit, self.changed = self._find_limit(current), True

    def _is_settled(self, fault: Fault) -> bool:
        """Tell whether the failed entry has a new verdict, or is covered by a snapshot."""
        verdicts = len(self.skips.get(fault.index, ()))
        return verdicts > self.verdicts or fault.index <= self._machine.applied_index

    def _find_limit(self, current: Appliers | None) -> Index:
        if self.diverged:
            return 0
        limit = self.held or _ALL
        if current is not None and self._admission <= self.returned:
            # This process is not admitted, so it may apply only entries that no verdict can skip any more.
            limit = min(limit, max(self._replayed, self.reached, current.floor))
        for index, positions in self.announced.items():
            if index > self._machine.applied_index and positions != self.skips.get(index):
                limit = min(limit, index - 1)  # wait until the verdict on this entry is known to be committed
        return limit if self.fault is None else min(limit, self.fault.index - 1)

    def fail(self, fault: Fault) -> None:
        """Stop applying at the entry that raised, until it gets a new verdict or a snapshot covers it."""
        self._reached = self.reached
        self.fault, self.verdicts = fault, len(self.skips.get(fault.index, ()))
        self.renew()

    def diverge(self, index: Index) -> None:
        """Record that the state has diverged at `index`, and stop applying until a snapshot replaces it."""
        self.diverged = index
        self.renew()

    def hold(self, index: Index) -> None:
        """Apply no entry after `index`; with 0, go on."""
        if index != self.held:
            self.held = index
            self.renew()

    def give_up_admission(self, index: Index) -> None:
        """Ignore this process's admissions in entries up to `index`, so that no verdict waits for it."""
        self.returned = max(self.returned, index)
        self.renew()

    def installed(self) -> None:
        """Resume applying after a snapshot was installed."""
        self.diverged = 0
        self.renew()
