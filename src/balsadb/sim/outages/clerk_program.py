"""A program that calls a Clerk, and is never restarted."""

from __future__ import annotations

import random
from dataclasses import replace

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.protocol.encoding import classify, command
from balsadb.errors import NotApplied, OutcomeUnknown
from balsadb.sim.env.client_sockets import OPTIONS, SimulatedSockets, client_loop
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.outages.journal import Journal, Record, Told
from balsadb.sim.outages.site import Site

THINK_SECONDS_MAX = 0.4
TIMEOUT_SECONDS = (0.3, 1.0, 1.0, 8.0)


class ClerkProgram:
    """Makes a few calls at a time."""

    def __init__(self, name: str, site: Site, journal: Journal, rng: random.Random, cuts: float) -> None:
        self.name = name
        self._journal = journal
        self._rng = rng
        self._loop = client_loop(site, rng)
        options = replace(OPTIONS, sessions=rng.random() < 0.8, prefer_leader=rng.random() < 0.8)
        self._core = Router(site.draw_addresses(), options, rng)
        self._sockets = SimulatedSockets(site, self._loop, rng, self._core, self._deliver, cuts)
        self._sockets.on_send = journal.sending
        self._ordered = rng.random() < 0.5
        self._calls: dict[Call, Record] = {}

    def think(self) -> None:
        """Make the next calls after a random time."""
        self._loop.call_later(self._rng.random() * THINK_SECONDS_MAX, self._call)

    def _call(self) -> None:
        if self._journal.is_closed:
            return
        for _ in range(self._rng.randint(1, 3)):
            timeout = self._rng.choice(TIMEOUT_SECONDS)
            record = self._journal.begin(self.name, self._rng.random() < 0.85, timeout)
            record.send_by = self._loop.time() + timeout
            kind = classify(tuple(record.words))
            call = self._core.submit(command(kind, *record.words), record.send_by, ordered=self._ordered)
            self._calls[call] = record
        self._sockets.wake()

    def _deliver(self, finished: list[Call]) -> None:
        for call in finished:
            record = self._calls.pop(call)
            if isinstance(call.error, NotApplied):
                self._journal.end(record, Told.NOT_DONE, call.error)
            elif isinstance(call.error, OutcomeUnknown):
                self._journal.end(record, Told.UNKNOWN, call.error)
            elif call.error is None and isinstance(call.reply, int):
                self._journal.end(record, Told.DONE, call.reply)
            else:
                raise SafetyViolation("answers", f"{record} was answered {call.error or call.reply!r}")
        if finished and not self._calls:
            self.think()
