"""A queue whose calls can move to that of another shard (`placement.py`)."""

from __future__ import annotations

from collections import deque

from balsadb.client.core.call import Call, ClerkOptions, Random
from balsadb.client.core.call_queue import CallQueue
from balsadb.client.core.server_selector import ServerSelector
from balsadb.client.protocol.encoding import Kind


class LaneQueue(CallQueue):
    """Without a spread, it is an ordinary `CallQueue`."""

    def __init__(self, options: ClerkOptions, random: Random, server_selector: ServerSelector) -> None:
        super().__init__(options, random, server_selector)
        self.only: list[Call] | None = None
        """If set, the next `take` returns only these queued calls and the core's own."""

    def next_serial(self) -> int:
        """Return a serial number that is greater than all before."""
        self._serials += 1
        return self._serials

    def withdraw(self, call: Call) -> None:
        """Remove a queued call that has not finished. That is quick for the oldest and for the newest."""
        held, waiting = self._held, self._waiting
        is_held = bool(held) and call in (held[0], held[-1])
        is_waiting = not is_held and bool(waiting) and (call is waiting[-1] or call in waiting)
        queue = waiting if is_waiting else held
        if queue[-1] is call:
            queue.pop()
        else:
            queue.remove(call)
        self._count(call, -1)

    def adopt(self, call: Call) -> None:
        """Queue a call of another queue, with its serial number and its place in a session."""
        is_held = (call.kind is Kind.ONCE and call.session is None) or (call.ordered and bool(self._held))
        (self._held if is_held else self._waiting).append(call)
        self._count(call, 1)
        self.first_deadline = min(self.first_deadline, call.deadline)

    def _count(self, call: Call, sign: int) -> None:
        self.count += sign
        self._bytes += sign * call.command.size
        self.blocked += sign * (call.wait is not None)

    def take(self, now: float) -> list[Call]:
        """Return the calls that can be sent now."""
        only = self.only
        if only is None:
            return super().take(now)
        calls = dict.fromkeys([call for call in self._waiting if call.then is not None] + only)
        self._waiting = deque([call for call in self._waiting if call not in calls])
        self._held = deque([call for call in self._held if call not in calls])
        self.only = []
        return [call for call in calls if not call.done]
