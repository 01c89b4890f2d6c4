"""What the entries and the reads of one turn share: its output, its time, and its budget."""

from __future__ import annotations

from math import inf
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.observations import Stopwatch
from balsadb.replica.applying.phase import MachineStatus, Phase
from balsadb.replica.applying.time_slices import TimeSlices
from balsadb.replica.effects import Effects
from balsadb.replica.requests.deadlines import Deadlines
from balsadb.replica.share import Share

_STEP_BYTES: Final = 16
"""In a turn's apply cost, one Lua step counts as this many written bytes, which take about as long."""
BRIEF_SECONDS: Final = 0.001
"""The time for heavy reads in a turn of a busy node. It is short because a write takes several turns."""


class Turn:
    """The current turn. A suspended command resumes in a later one, so it must not keep copies of fields."""

    __slots__ = (
        "_deadlines",
        "_machine",
        "_share_end",
        "_status",
        "answered_bytes",
        "effects",
        "now_ms",
        "share",
        "slices",
        "spent_bytes",
        "stopwatch",
    )

    def __init__(self, machine: StateMachine, status: MachineStatus, deadlines: Deadlines) -> None:
        self._deadlines = deadlines
        self._machine = machine
        self._status = status
        self.slices = TimeSlices()
        self.share = Share()
        self._share_end = 0.0
        self.stopwatch: Stopwatch | None = None
        """Times this node's commands; None if timing is off."""
        self.effects = Effects([])
        self.now_ms = 0
        self.spent_bytes = 0
        """Apply cost of this turn: the bytes that entries wrote, plus script steps converted to bytes."""
        self.answered_bytes = 0
        """Bytes of the replies to the reads of this turn."""

    @property
    def deadline_ms(self) -> int:
        """The new deadline of a request that makes progress in this turn."""
        return self._deadlines.next_ms

    def begin(self, effects: Effects, now_ms: int) -> None:
        """Begin a turn, whose output goes to `effects`."""
        self.effects, self.now_ms = effects, now_ms
        self.spent_bytes = self.answered_bytes = 0

    def begin_share(self) -> None:
        """Begin the part of the turn for heavy reads: `BRIEF_SECONDS`, or all that is left."""
        self._share_end = self.slices.seconds() + BRIEF_SECONDS if self.share.is_busy else inf

    def is_share_over(self) -> bool:
        """Tell whether that part, or the turn's time slice, is used up."""
        return self.slices.is_over() or self.slices.seconds() >= self._share_end

    def offer_yield(self) -> None:
        """Suspend the running entry or read until a later turn, if its time slice is over."""
        status = self._status
        if not status.is_installing and self.slices.must_yield():
            if not status.is_busy:
                status.enter(Phase.SUSPENDED)
            self.effects.again = True
            self.slices.suspend()

    def end_job(self) -> bool:
        """Note that an entry or a read has finished; tell whether it had been suspended."""
        was_suspended = self._status.is_busy
        if was_suspended:
            self._status.enter(Phase.IDLE)
        return was_suspended

    def note_large(self) -> None:
        """Note that an entry has written or returned much, which may have delayed the next tick."""
        self._deadlines.has_run_large = True

    def note_scripts(self, is_own: bool) -> None:
        """Charge the Lua steps of recent scripts to `spent_bytes`, and keep their log lines if `is_own`."""
        scripts = self._machine.state.scripts
        if scripts.steps:
            self.spent_bytes += _STEP_BYTES * scripts.take_steps()
            lines = scripts.take_lines()
            if lines and is_own:
                self.effects.logged = [*self.effects.logged, *lines]
