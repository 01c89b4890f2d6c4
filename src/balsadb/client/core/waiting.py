"""When the attempts of a blocking command end.

A blocking command is sent once, with its whole timeout, so that it keeps its place among the waiters. A retry
must have the same arguments to be the same command to its session. Its node would wait for the whole timeout
again, so the client interrupts it. A connection without heartbeats is closed for that.
"""

from __future__ import annotations

from math import inf
from typing import Final

from balsadb.client.protocol.encoding import Command, Kind
from balsadb.protocol.reply import NullArray

INTERRUPT: Final = b"\n"
"""Unblocks the command in flight. A node ignores it if that has not blocked yet."""
INTERRUPT_SECONDS: Final = 0.2
"""So it is repeated at this interval."""

NULLS: Final[tuple[object, ...]] = None, NullArray(), b"*-1\r\n", b"$-1\r\n", b"_\r\n"
"""The reply to a blocking command that has found nothing, decoded and raw."""


class Waiting:
    """The progress of one blocking call, whose timeout counts from its first attempt."""

    __slots__ = (
        "_allowance",
        "_ends_at",
        "_interrupt_at",
        "_seconds",
        "has_last",
        "has_timed_out",
        "is_last",
        "overtime",
        "sent_at",
    )

    def __init__(self, command: Command, kind: Kind) -> None:
        self.has_last = kind is Kind.ONCE or command.brief is not None
        """True if an attempt can be sent in a form that does not block."""
        self.is_last = False
        """True once attempts are sent in that form."""
        self.sent_at = 0.0
        """When the latest attempt was sent."""
        self.overtime = 0.0
        """How long the call outlives its deadline, only to find out whether it has run."""
        self.has_timed_out = False
        """True once that time has begun."""
        self._seconds = command.seconds
        self._allowance = 0.0  # the time from the first attempt to the call's deadline
        self._ends_at = inf  # when the command's timeout passes
        self._interrupt_at = inf

    def sent(self, now: float, deadline: float, is_first: bool) -> None:
        """Note that an attempt is sent."""
        is_timed_by_node = is_first and self._ends_at == inf
        if is_timed_by_node:
            self._allowance = deadline - now
            self._ends_at = now + self._seconds
        self.sent_at = now
        self.is_last = self.has_last and now >= self._ends_at
        self._interrupt_at = inf if is_timed_by_node or self.is_last else max(now, self._ends_at)

    def end(self) -> None:
        """End the wait now, as if its timeout had passed."""
        self._ends_at = -inf
        self._allowance = 0.0
        self._interrupt_at = inf if self.is_last else 0.0

    def interrupt_at(self, has_heartbeats: bool, interval: float) -> float:
        """Return when to interrupt the latest attempt, on a connection with or without heartbeats."""
        if has_heartbeats or self.is_last:
            return self._interrupt_at
        if not self.has_last:
            return self._interrupt_at if self._ends_at == -inf else inf
        repeats = interval < self._seconds  # the node may have vanished
        return min(self._interrupt_at, self.sent_at + interval if repeats else inf)

    def interrupted(self, now: float) -> None:
        """Note that `INTERRUPT` is sent."""
        self._interrupt_at = now + INTERRUPT_SECONDS

    def earned(self, now: float, refusal_seconds: float, interval: float) -> float:
        """Return the deadline that the call has earned by waiting longer than a refusal takes to come.

        `interval` is the part of its first deadline that allowed for blocking.
        """
        if now < self.sent_at + min(refusal_seconds, interval):
            return -inf
        return min(now, self._ends_at - interval) + self._allowance
