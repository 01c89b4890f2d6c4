"""The simulated network between the nodes.

It is deliberately worse than TCP: individual messages are lost, duplicated, delayed and reordered. The Raft
core must tolerate that, because reconnects can have the same effects on a real network.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable

from balsadb.raft.types import NodeId
from balsadb.replica.messages import PeerMessage
from balsadb.sim.env.scheduler import Scheduler, draw_below
from balsadb.sim.faults import FaultPlan

DISTANT_US = 100_000
HEALTHY_US_MAX = 1_000
"""Longest delay on a healthy link."""
STRAGGLE_US_MAX = 1_000_000
"""Maximum extra delay of a message that is held back so that it arrives out of order."""


class Network:
    """Delivers messages between nodes, with the network faults of the run's `FaultPlan`."""

    def __init__(
        self,
        scheduler: Scheduler,
        rng: random.Random,
        plan: FaultPlan,
        deliver: Callable[[PeerMessage], None],
    ) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self._plan = plan
        self._deliver = deliver
        self._cut: set[tuple[NodeId, NodeId]] = set()
        self._clogged: dict[tuple[NodeId, NodeId], list[PeerMessage]] = {}
        self.healthy = False
        """True in the liveness phase, when messages are no longer lost, duplicated or held back."""
        self._arrivals: dict[tuple[NodeId, NodeId], int] = {}
        """For each link, the arrival time of its latest message, used to keep a healthy link in order."""
        self.distant: set[NodeId] = set()
        """The servers at another site, whose messages take `DISTANT_US` longer."""
        self.sent = 0
        self.lost = 0

    # ------------------------------------------------------------------ faults

    def cut(self, links: Iterable[tuple[NodeId, NodeId]]) -> None:
        """Drop everything on these one-way links from now on."""
        self._cut.update(links)

    def mend(self, links: Iterable[tuple[NodeId, NodeId]]) -> None:
        """Undo `cut` for the given one-way links."""
        self._cut.difference_update(links)

    def heal(self) -> None:
        """Repair all cut links and unclog all clogged ones."""
        self._cut.clear()
        for link in sorted(self._clogged):
            self.unclog(link)

    def clog(self, link: tuple[NodeId, NodeId]) -> None:
        """Hold everything on this link back until it is unclogged."""
        self._clogged.setdefault(link, [])

    def unclog(self, link: tuple[NodeId, NodeId]) -> None:
        """Deliver all messages that were held back on a link."""
        for message in self._clogged.pop(link, []):
            self._scheduler.after(self._delay(), self._arrive, message)

    def forget(self, node: NodeId) -> None:
        """Drop the held-back messages to and from a node whose process has died."""
        for link, messages in self._clogged.items():
            if node in link:
                messages.clear()

    def passes(self, source: NodeId, target: NodeId) -> bool:
        """Return whether a TCP segment from `source` gets through to `target` now, subject to random loss."""
        link = (source, target)
        if link in self._cut or link in self._clogged:
            return False
        return self.healthy or not self._plan.loss or self._rng.random() >= self._plan.loss

    # ----------------------------------------------------------------- sending

    def send(self, message: PeerMessage) -> None:
        """Send a message, which may be lost or duplicated."""
        self.sent += 1
        link = (message.source, message.target)
        rng, plan = self._rng, self._plan
        if link in self._cut:
            self.lost += 1
            return
        if link in self._clogged:
            self._clogged[link].append(message)
            return
        if self.healthy:
            # In the liveness phase, a link delivers its messages quickly and in order.
            now, delay = self._scheduler.now_us, min(self._delay(), HEALTHY_US_MAX)
            arrival = self._arrivals[link] = max(now + delay, self._arrivals.get(link, 0))
            self._scheduler.after(arrival - now, self._arrive, message)
            return
        if plan.loss and rng.random() < plan.loss:
            self.lost += 1
            return
        copies = 2 if plan.duplication and rng.random() < plan.duplication else 1
        for _ in range(copies):
            delay = self._delay()
            if self.distant and not self.distant.isdisjoint(link):
                delay += DISTANT_US
            if plan.straggling and rng.random() < plan.straggling:
                delay += rng.randrange(STRAGGLE_US_MAX)
            self._scheduler.after(delay, self._arrive, message)

    def _delay(self) -> int:
        return self.draw_delay(self._rng)

    def draw_delay(self, rng: random.Random) -> int:
        """Return a random one-way delay in microseconds."""
        least = self._plan.delay_us_min
        return least + draw_below(rng, self._plan.delay_us_max - least + 1)

    def _arrive(self, message: PeerMessage) -> None:
        # A cut also drops the messages in flight, as a pulled cable does.
        if (message.source, message.target) in self._cut:
            self.lost += 1
            return
        self._deliver(message)
