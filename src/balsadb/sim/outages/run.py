"""A run in which the same programs go through several outages, and must work after each."""

from __future__ import annotations

import random
from collections.abc import Callable
from math import inf

from balsadb.replica.limits import ReplicaOptions
from balsadb.sim.failures import LivenessViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.outages.clerk_program import ClerkProgram
from balsadb.sim.outages.journal import Journal
from balsadb.sim.outages.outages import Outages
from balsadb.sim.outages.proxy_program import ProxyProgram
from balsadb.sim.outages.site import ADDRESSES, Site
from balsadb.sim.trace import Event, extend_hash
from balsadb.sim.workloads.proxy.server import STALL_SECONDS_MAX, SimulatedProxy
from balsadb.sim.world import LIVENESS_US

LOST_REPLIES_US = 200_000
FLIGHT_SECONDS_MAX = 0.005
DISTURBED_SECONDS_MAX = 1.5
"""The proxy stalls or restarts at most this long after an outage has begun."""


class OutageRun:
    """Two Clerks and two clients of a proxy, with their clusters."""

    def __init__(self, seed: int, plan: FaultPlan) -> None:
        rng = random.Random(f"outages of {seed}")
        self.plan = plan
        self.site = Site(plan, rng)
        self.scheduler = self.site.scheduler
        self.members = self.site.own.world.members
        self.journal = Journal(self.site)
        self.faults = 0
        self._rng = rng
        self._disturbs = rng.random() < 0.3
        self._programs: list[ClerkProgram | ProxyProgram] = []

    @property
    def events(self) -> list[Event]:
        """The trace of all clusters."""
        events = [event for cluster in self.site.clusters for event in cluster.world.events]
        return sorted(events, key=lambda event: event.at_us)

    @property
    def trace_hash(self) -> int:
        """A hash of all events, for checking that two runs were identical."""
        return extend_hash(0, 0, str([cluster.world.trace_hash for cluster in self.site.clusters]))

    def run(self) -> None:
        """Raise SafetyViolation or LivenessViolation if a program is deceived or stays without service."""
        site = self.site
        site.place(site.own, ADDRESSES)
        if self._rng.random() < 0.8:  # otherwise the programs may meet a cluster without an id
            self._until(site.own.is_formed)
        proxy = self._start_programs()
        self._await_service()
        outages = Outages(site, self._rng)
        count = self.plan.outages * self.plan.length
        while self.faults < count:
            self.faults += 1
            site.healthy = False
            self._choose_moment()
            own = site.own
            if self._disturbs:
                disturb = self._rng.choice((proxy.stall, proxy.restart))
                proxy.outside.call_later(self._rng.random() * DISTURBED_SECONDS_MAX, disturb)
            outages.strike(is_last=self.faults == count)
            if site.own is not own:
                proxy.note_restore()
            site.healthy = True
            self._await_service()
            proxy.note_service()
        self.journal.is_closed = True
        self._until(lambda: not (self.journal.pending or proxy.is_busy))
        proxy.check_log()
        self.journal.check()
        site.own.world.compare_digests()

    def _start_programs(self) -> SimulatedProxy:
        site, journal, rng = self.site, self.journal, self._rng
        timeout = rng.choice((1.0, 8.0, inf, inf))
        proxy = SimulatedProxy(
            site, self.plan, rng, site.draw_addresses(), timeout, site.note, journal.sending
        )
        # A command does not time out while a node sends heartbeats for it.
        seconds_max = proxy.contract.timeout + ReplicaOptions().request_timeout_ms / 1000
        seconds_max += self._disturbs * self.plan.outages * STALL_SECONDS_MAX
        for number in (1, 2):
            self._programs.append(ClerkProgram(f"Clerk {number}", site, journal, rng, self.plan.proxy_cuts))
            self._programs.append(ProxyProgram(f"proxy client {number}", proxy, journal, rng, seconds_max))
        for program in self._programs:
            program.think()
        return proxy

    def _choose_moment(self) -> None:
        """Wait until a call is in flight, or until several have run whose replies are lost."""
        if self._rng.random() < 0.4:
            self.site.connections.lose_replies(LOST_REPLIES_US)
            self.site.wait(LOST_REPLIES_US / 1e6)
        else:
            self._until(lambda: self.journal.pending > 0)
            self.site.wait(self._rng.random() * FLIGHT_SECONDS_MAX)

    def _await_service(self) -> None:
        """Wait until each program has made a new write, and then give the cluster all its addresses."""
        site = self.site
        since = site.now()

        def unserved() -> list[str]:
            return [one.name for one in self._programs if self.journal.served.get(one.name, -1) < since]

        def serves_all() -> bool:
            site.own.supervise()
            return not unserved() and site.own.is_formed()

        is_served = self._until(serves_all)
        self.journal.check()
        if not is_served:
            raise LivenessViolation(f"the {site.own.name} runs, and does not serve {', '.join(unserved())}")
        for cluster in site.owners[:-1]:
            cluster.kill(cluster.servers)
        site.place(site.own, site.own.servers)

    def _until(self, condition: Callable[[], bool]) -> bool:
        return self.scheduler.run(self.scheduler.now_us + LIVENESS_US, condition)
