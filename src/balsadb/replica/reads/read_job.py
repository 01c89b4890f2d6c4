"""The job of a command or transaction that runs on a read view (rule R6)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.read_view import ReadView
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.state.observations import Stopwatch
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.reply import Reply
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.applying.phase import MachineStatus
from balsadb.replica.applying.turn import Turn
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.job import Job
from balsadb.replica.requests.request import Command, Request

BYTES_PER_UNIT: Final = 64
"""The memory that a unit of work is assumed to allocate, besides what it loads or reserves."""
COPIED_KEYS_MAX: Final = 8_192
"""A view that has to copy more changed keys asks for a checkpoint, so that the next one opens quickly."""


class ReadContext:
    """The parts of a replica that its long reads use."""

    def __init__(
        self,
        machine: StateMachine,
        status: MachineStatus,
        turn: Turn,
        checkpoints: Checkpoints,
        options: ReplicaOptions,
    ) -> None:
        self.machine = machine
        self.status = status
        self.turn = turn
        self.checkpoints = checkpoints
        self.options = options

    @property
    def streamed_bytes(self) -> int:
        """The size from which a range is streamed; 0 if no more views may stay open."""
        may_stream = self.machine.store.base.open_views < self.options.views_max
        return self.options.streamed_bytes if may_stream else 0

    def open_view(self) -> ReadView:
        """Open a view of the state as it is now."""
        store = self.machine.store
        if len(store.buffer.changes) > COPIED_KEYS_MAX and not store.checkpoints:
            self.checkpoints.wanted = True
        return self.machine.open_view()


class ReadJob(Job):
    """Runs `argv`, or with None the request's transaction. A subclass provides the view."""

    def __init__(self, context: ReadContext, request: Request, argv: Command | None) -> None:
        super().__init__(request.order, context.options)
        self.context = context
        self.request = request
        self.argv = argv
        self.view: ReadView | None = None
        self.reply_bytes = 0

    def open(self) -> WorkMeter:
        """Return the view's meter."""
        assert self.view is not None
        return self.view.space.meter

    def run_slice(self, is_over: Callable[[], bool]) -> None:
        """Run a slice, which leaves the node's cache alone while a command is suspended (rule B4)."""
        if self.view is not None:
            self.view.store.may_warm = self.context.status.is_idle
        super().run_slice(is_over)

    def work(self) -> Reply:
        """Answer the read."""
        assert self.view is not None
        space = self.view.space
        return space.state.search_cache.run_repeatably(space, self._answer)

    def _answer(self) -> Reply:
        view = self.view
        assert view is not None
        context = self.context
        view.store.may_warm = context.status.is_idle
        if (timing := context.turn.stopwatch) is not None:
            view.space.observed.stopwatch = Stopwatch(timing.clock, timing.limit_ns)
            view.space.observed.stopwatch.begin()
        reply = self.read(view)
        self.reply_bytes = reply_bytes(reply, view.space.meter.end_interval)
        return reply

    def read(self, view: ReadView) -> Reply:
        """Run the command or the transaction."""
        if self.argv is None:
            return view.read_transaction(self.request.commands)
        view.space.change_state(events=0)  # the first attempt has published `keymiss`
        return view.read(self.argv, self.context.streamed_bytes)

    def estimate(self) -> int:
        """Assume that the read still holds all that it has loaded."""
        assert self.view is not None
        meter = self.view.space.meter
        return self.view.store.loaded_bytes + meter.reserved + BYTES_PER_UNIT * meter.units

    def report(self) -> None:
        """Pass on what the read has produced besides its reply."""
        assert self.view is not None
        turn = self.context.turn
        own = self.view.space.observed
        observed = self.context.machine.observed
        observed.failed_reads += own.failed_reads
        observed.messages += own.messages
        if observed.uses is not None and own.uses is not None:
            observed.uses.extend(own.uses)
        if self.argv is None:  # a single command was counted in its first attempt
            observed.hits += own.hits
            observed.misses += own.misses
        if turn.stopwatch is not None and own.stopwatch is not None:
            turn.stopwatch.take(own.stopwatch)
        self.request.seen_keys = [*self.request.seen_keys, *[key for _, key in own.reads]]
        turn.effects.logged = [*turn.effects.logged, *self.view.space.state.scripts.take_lines()]

    def close_view(self) -> None:
        """Release the view, whose snapshot a streamed reply may keep."""
        if self.view is not None:
            self.view.store.close()
            self.view = None
