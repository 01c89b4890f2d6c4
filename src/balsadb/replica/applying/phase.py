"""What may be done with a replica's state machine right now."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import Final

from balsadb.errors import InvariantError
from balsadb.kv.apply.machine import StateMachine
from balsadb.raft.types import Index
from balsadb.replica.recovery.gate import ApplyGate


class Phase(Enum):
    """What occupies the state machine."""

    IDLE = "idle"
    """Between two entries."""
    SUSPENDED = "suspended"
    """A long entry or read has begun and not finished. Nothing else may touch the state (rule B4)."""
    BROKEN = "broken"
    """An entry has raised partway through, and the state awaits its rollback (rule S9)."""
    INSTALLING = "installing"
    """A snapshot is about to replace the state. Reads go on, but no entry, checkpoint or suspension."""


LEGAL: Final[Mapping[Phase, frozenset[Phase]]] = {
    Phase.IDLE: frozenset({Phase.SUSPENDED, Phase.BROKEN, Phase.INSTALLING}),
    Phase.SUSPENDED: frozenset({Phase.IDLE, Phase.BROKEN}),
    Phase.BROKEN: frozenset({Phase.IDLE}),
    Phase.INSTALLING: frozenset({Phase.IDLE}),
}
"""For each phase, the phases that may follow it."""


class MachineStatus:
    """The phase of a state machine, and whether clients may see its content.

    In any phase the content can be unfit for clients: the log is replayed after a start or a rollback, or the
    state has diverged. That follows from the applied index and from `ApplyGate`, so it needs no transitions.
    """

    __slots__ = (
        "_gate",
        "_machine",
        "_phase",
        "is_broken",
        "is_busy",
        "is_idle",
        "is_installing",
        "loaded_index",
        "loading",
    )

    def __init__(self, machine: StateMachine, gate: ApplyGate, loaded_index: Index) -> None:
        self._machine = machine
        self._gate = gate
        self._phase = Phase.IDLE
        self.is_idle, self.is_busy, self.is_broken, self.is_installing = True, False, False, False
        """One field for each phase, since a turn tests them often. Only `enter` sets them."""
        self.loaded_index = loaded_index
        """The commit index at startup."""
        self.loading = machine.applied_index < loaded_index
        """True until the log is replayed up to `loaded_index`. Clients get -LOADING."""
        machine.store.catch_up(self.loading)

    def enter(self, phase: Phase) -> None:
        """Change the phase. Raises InvariantError if that is not legal."""
        if phase not in LEGAL[self._phase]:
            raise InvariantError(f"a state machine that is {self._phase.value} can't become {phase.value}")
        self._phase, self.is_idle, self.is_busy = phase, phase is Phase.IDLE, phase is Phase.SUSPENDED
        self.is_broken, self.is_installing = phase is Phase.BROKEN, phase is Phase.INSTALLING

    def follow_log(self) -> None:
        """Note that the applied index has changed."""
        self.loading = self._machine.applied_index < self.loaded_index

    @property
    def is_usable(self) -> bool:
        """Tell whether the state may be read now: it is whole, has not gone back, and has not diverged."""
        if self.is_busy or self.is_broken:
            return False
        return not (self._gate.replaying or self._gate.diverged)
