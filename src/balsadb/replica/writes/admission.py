"""Decides how many of this node's writes may be in flight, and which are too late to be proposed (rule B7).

A proposed write can't be taken back, so excess load has to wait before it is proposed. Each applied payload
shows how long the cluster took for the bytes that were in flight up to it. The window is limited to what
would take a target time at that rate, whether the network, a disk or a CPU sets the rate. Each origin does
this on its own, so it needs no message and works with a leader of any version.

A long command says nothing about the backlog, so latencies leave its time out.
"""

from __future__ import annotations

from typing import Final

from balsadb.raft.types import Term
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.request import Request

WINDOW_BYTES_MIN: Final = 64 * 1024
GROWTH: Final = 4
"""The limit is at most this multiple of the bytes that were seen in flight."""
PROVEN_MS: Final = 1_000
"""For this long, a limit is not lowered just because fewer bytes are in flight."""
BATCH_MS: Final = 100
"""An entry of many short commands is suspended like a long one. So this much of such time counts per
payload."""
MARGIN: Final = 3
MARGIN_MS: Final = 50
"""A write needs `MARGIN` times the latency, plus this much, before its deadline."""
LIGHT_BYTES_MAX: Final = 8 * 1024
LIGHT_COMMANDS_MAX: Final = 8
LIGHT_REQUESTS_MAX: Final = 32
"""This many unanswered requests, each within the two limits above, may have passed the queue."""
SATURATED_MS: Final = 3_000
"""The cluster counts as saturated for this long after a backlog has delayed a payload."""


class Admission:
    """The limit of one node's window, and the latency of its payloads."""

    def __init__(self, options: ReplicaOptions) -> None:
        self._timeout_ms = options.request_timeout_ms
        # Heartbeats and acknowledgements queue behind entries, so the election timeout bounds the target too.
        self._queueing_ms = min(options.request_timeout_ms // 5, options.resend_ms // 2)
        self._target_ms = self._queueing_ms
        self._excused_ms = 0
        """`Deadlines.excused_ms` as of the last tick."""
        self.long_ms = 0
        """The part of it that latencies leave out. Subtract it from the time at which a payload leaves."""
        self._batch_ms = 0
        """What is left of `BATCH_MS`."""
        self.bytes_max = WINDOW_BYTES_MIN
        """No payload is proposed while this many bytes are in flight, except for light requests."""
        self._proven_ms = 0
        self.latency_ms = 0
        """The lower of the latencies of the last two round trips, so that a single stall does not count."""
        self._trip_ms = 0
        self._trip_ended_ms = 0
        self._term: Term = 0
        self._saturated_until_ms = 0
        self.is_yielding = False
        """True while only light requests are proposed, so that a member can catch up (`catch_up.py`)."""
        self.light: set[Request] = set()
        """The requests that have passed the queue lately."""

    def aim(self, is_forwarding: bool, write_ms: int) -> None:
        """Set the target. A forwarded payload crosses two links, and any may wait for two log writes."""
        links = 2 if is_forwarding else 1
        self._target_ms = min(links * self._queueing_ms + 2 * write_ms, self._timeout_ms // 3)

    def applied(self, term: Term, size: int, left_ms: int, now_ms: int) -> None:
        """Note that a payload has run which was proposed at `left_ms`, making `size` bytes in flight."""
        now_ms -= self.long_ms
        self._batch_ms = BATCH_MS
        took_ms = max(0, now_ms - left_ms)
        target_ms = self._target_ms
        if term != self._term:
            self._term, self._trip_ms = term, 0
        if left_ms >= self._trip_ended_ms:
            self.latency_ms = min(self._trip_ms, took_ms)
            self._trip_ms, self._trip_ended_ms = took_ms, now_ms
        fitting = GROWTH * size if GROWTH * took_ms <= target_ms else size * target_ms // took_ms
        if took_ms > target_ms or fitting >= self.bytes_max or now_ms - self._proven_ms > PROVEN_MS:
            self.bytes_max, self._proven_ms = max(WINDOW_BYTES_MIN, fitting), now_ms
        if size >= WINDOW_BYTES_MIN and 2 * self.latency_ms >= self._queueing_ms:
            self._saturated_until_ms = now_ms + SATURATED_MS

    def holds_back(self, window_bytes: int) -> bool:
        """Tell whether all but light requests must wait, with this many bytes in flight."""
        return window_bytes >= self.bytes_max or self.is_yielding

    def is_saturated(self, now_ms: int) -> bool:
        """Tell whether the cluster has had no capacity to spare lately."""
        return now_ms - self.long_ms < self._saturated_until_ms

    def earliest_deadline_ms(self, term: Term, now_ms: int) -> int:
        """Return the earliest deadline with which a write may be proposed now.

        A new request is never too late, or the latency would not be measured again.
        """
        timeout_ms = self._timeout_ms
        latency_ms = self.latency_ms
        if self.is_saturated(now_ms):
            latency_ms = max(latency_ms, timeout_ms // 6)  # other nodes' writes may lengthen it at any time
        needed_ms = min(MARGIN * latency_ms + MARGIN_MS, (timeout_ms + latency_ms) // 2, 4 * timeout_ms // 5)
        return now_ms - self._excused_ms + (needed_ms if term == self._term else 0)

    def lets_pass(self, request: Request) -> bool:
        """Tell whether a request goes ahead of the queue: a client's only one, if it is small."""
        if request.size > LIGHT_BYTES_MAX or len(request.commands) > LIGHT_COMMANDS_MAX:
            return False
        if request.order.in_flight > 1 or request.waits or not request.number:
            return False
        if len(self.light) >= LIGHT_REQUESTS_MAX:
            self.light = {one for one in self.light if one.replies is None}
        if len(self.light) >= LIGHT_REQUESTS_MAX:
            return False
        self.light.add(request)
        return True

    def tick(self, excused_ms: int) -> None:
        """Follow the clock of the deadlines, and forget the answered requests."""
        passed_ms, self._excused_ms = excused_ms - self._excused_ms, excused_ms
        counted_ms = min(passed_ms, self._batch_ms)
        self._batch_ms -= counted_ms
        self.long_ms += passed_ms - counted_ms
        if self.light:
            self.light = {one for one in self.light if one.replies is None}
