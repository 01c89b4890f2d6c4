"""Answers a lone quick read between two turns and without a request, if a lease or the client confirms it.

It either answers as the general way would, or leaves no trace and declines. It also declines now and then, so
that the general way renews the lease, and runs the turns that collect what reads have observed.
"""

from __future__ import annotations

from typing import Final

from balsadb.errors import LocalFault
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.read_view import ReadIsLong
from balsadb.kv.protocol.event_classes import MISS
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.raft.node import Node
from balsadb.raft.roles import Leader
from balsadb.replica.applying.turn import Turn
from balsadb.replica.reads.confirmation import ClientConfirmation
from balsadb.replica.requests.intake import Intake
from balsadb.replica.requests.request import Command, ConnectionOrder

QUICK_UNITS: Final = 128
QUICK_BYTES: Final = 64 * 1024
"""The most work, and the largest reply, of a quick read."""

DECLINE_MS: Final = 25

DECLINED: Final[list[Reply]] = []
"""Recognized by its identity. A read that fails is declined too, so that errors are handled in one place."""


def _abort() -> None:
    raise ReadIsLong


class QuickReads:
    """The short way of a read on the leader."""

    def __init__(
        self, node: Node, machine: StateMachine, turn: Turn, intake: Intake, confirmation: ClientConfirmation
    ) -> None:
        self._confirmation = confirmation
        self._decline_at_ms = 0
        self._core = node.core
        self._lease_ms = node.core.options.lease_ms
        self._machine = machine
        self._turn = turn
        self._intake = intake

    def answer(
        self,
        order: ConnectionOrder,
        command: Command,
        database: int,
        now_ms: int,
        header: list[bytes] | None = None,
    ) -> Reply:
        """Return the reply to a command with the flag `fast`, or `DECLINED`.

        `now_ms` is the monotonic clock, which must have been read after the command arrived. `header` is
        that of a CLERK READ (rule R10); without one the read needs a lease (rule R7).
        """
        core = self._core
        machine = self._machine
        leader = core.state
        if not isinstance(leader, Leader):
            return DECLINED
        if header is None:
            allows_leases = order.allows_leases or core.promise.leases_on
            if not (allows_leases and leader.lease.is_fresh(now_ms, self._lease_ms)):
                return DECLINED
        elif now_ms >= self._decline_at_ms or not self._confirmation.suffices(header):
            self._decline_at_ms = now_ms + DECLINE_MS
            return DECLINED
        if machine.applied_index < max(core.log.commit_index, leader.first_index):  # rule R1
            return DECLINED
        if not self._intake.lets_read(order, database, now_ms) or machine.state.events & MISS:
            return DECLINED
        machine.tell_time(leader.clock.now_ms(now_ms))
        return self._read(command)

    def _read(self, command: Command) -> Reply:
        """Run a command, and take back what it has observed if it is declined."""
        observed = self._machine.observed
        stopwatch = self._turn.stopwatch
        hits = observed.hits
        misses = observed.misses
        uses = 0 if observed.uses is None else len(observed.uses)
        failures = len(observed.failed_reads)
        if stopwatch is not None:
            stopwatch.begin()
        reply = self._attempt(command)
        if reply is not DECLINED and type(reply) is not ErrorReply:
            if stopwatch is not None:
                stopwatch.lap(command)
            return reply
        observed.hits = hits
        observed.misses = misses
        if observed.uses is not None:
            del observed.uses[uses:]
        del observed.failed_reads[failures:]
        return DECLINED

    def _attempt(self, command: Command) -> Reply:
        """Run a command, unless it needs a slow disk (rule R5) or is not quick (rule R6)."""
        machine = self._machine
        meter = machine.meter
        on_interval = meter.on_interval
        left = meter.left
        meter.on_interval = _abort
        meter.left = QUICK_UNITS
        try:
            store = machine.store
            if not store.table.complete and store.disk.is_slow() and machine.cold.of_reads([command]):
                return DECLINED
            reply = machine.read(command)
            size = len(reply) if type(reply) is bytes else reply_bytes(reply, _abort)
        except ReadIsLong, LocalFault:
            machine.abort_read()
            return DECLINED
        finally:
            meter.on_interval = on_interval
            meter.left = left
        return reply if size <= QUICK_BYTES else DECLINED
