"""A standby has on its disk every write that is older than the lag that the leader reports (rule M7)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping

from balsadb.raft.node import Node
from balsadb.raft.types import Index, Millis, NodeId, Term
from balsadb.sim.failures import SafetyViolation

ROUNDING_MS = 10
"""The allowance for clocks that count whole milliseconds, and for the slewing of log time."""


class StandbyLags:
    """Compares the reported lags with the times at which the newest leader has acknowledged writes.

    Log time may step back a little when the leader changes, so each term is judged alone.
    """

    def __init__(self) -> None:
        self._term: Term = 0
        self._acknowledged: list[tuple[int, Index]] = []
        """The simulated time and the index of each acknowledgement."""
        self.judged = 0
        """How often a lag has vouched for a write."""

    def look(
        self, node: Node, now_ms: int, lags: Mapping[NodeId, Millis], durable: Mapping[NodeId, Index]
    ) -> None:
        """Check the `lags` that a leader reports. `durable` has the end of the log on each sound disk."""
        acknowledged = self._acknowledged
        if node.term < self._term:
            return
        if node.term > self._term:
            self._term = node.term
            acknowledged.clear()
        if not acknowledged or acknowledged[-1][1] < node.commit_index:
            acknowledged.append((now_ms, node.commit_index))
        for standby, lag_ms in lags.items():
            count = bisect_left(acknowledged, (now_ms - lag_ms - ROUNDING_MS, 0))
            if count and standby in durable:
                self.judged += 1
                at_ms, index = acknowledged[count - 1]
                if durable[standby] < index:
                    what = f"standby {standby} lacks entry {index} of {now_ms - at_ms} ms ago, not {lag_ms}"
                    raise SafetyViolation("standbys", what, servers=(node.id, standby))
