"""A client of the proxy whose Redis library has a timeout and retries of its own."""

from __future__ import annotations

import random
from functools import partial
from math import inf

from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.outages.journal import Journal, Record, Told
from balsadb.sim.workloads.proxy.server import SimulatedProxy
from balsadb.sim.workloads.proxy.socket import ABANDONED, WORKER, Socket

THINK_SECONDS_MAX = 0.4
BACKOFF_SECONDS_MAX = (0.01, 1.0)


class ProxyProgram:
    """Makes one call at a time. After its own timeout it disconnects, and may send the call again."""

    def __init__(
        self, name: str, proxy: SimulatedProxy, journal: Journal, rng: random.Random, seconds_max: float
    ) -> None:
        """The proxy must answer within `seconds_max`."""
        self.name = name
        self._proxy = proxy
        self._journal = journal
        self._rng = rng
        self._timeout = rng.choice((0.6, 1.5, inf))
        self._resends = rng.choice((0, 1, 4))
        self._backoff = rng.choice(BACKOFF_SECONDS_MAX)
        self._equal = rng.choice((0.0, 0.0, 0.9))
        """Probability that a write equals those of the other program."""
        self._set_up = [WORKER] * (rng.random() < 0.15)
        self._seconds_max = seconds_max
        self._pool = [self._connect() for _ in range(rng.choice((1, 1, 3)))]
        """The connections that were opened at the start. A resend uses them up before it opens another."""

    def _connect(self) -> Socket:
        return Socket(self._proxy, self._rng, self._set_up, self._timeout)

    def think(self) -> None:
        """Make the next call after a random time."""
        self._proxy.outside.call_later(self._rng.random() * THINK_SECONDS_MAX, self._call)

    def _call(self) -> None:
        if self._journal.is_closed:
            return
        rng = self._rng
        seconds = self._seconds_max
        if self._timeout < inf:
            seconds = (self._timeout + self._backoff) * (self._resends + 1)
        record = self._journal.begin(self.name, rng.random() < 0.85, seconds, rng.random() < self._equal)
        commands = [[b"MULTI"], record.words, [b"EXEC"]] if rng.random() < 0.3 else [record.words]
        self._attempt(record, commands)

    def _attempt(self, record: Record, commands: list[list[bytes]]) -> None:
        self._pool = [socket for socket in self._pool if socket.is_usable] or [self._connect()]
        record.attempts.append(self._pool[0])
        self._pool[0].send(commands, partial(self._answered, record, commands))

    def _answered(self, record: Record, commands: list[list[bytes]], replies: list[Reply]) -> None:
        if replies[-1] is ABANDONED and len(record.attempts) <= self._resends:
            backoff = self._rng.random() * self._backoff
            self._proxy.outside.call_later(backoff, self._attempt, record, commands)
            return
        match replies[-1]:
            case int() | [int()]:
                told = Told.DONE
            case ErrorReply(text=text) if text.startswith(b"UNKNOWN "):
                told = Told.UNKNOWN
            case ErrorReply(text=text) if text.startswith((b"CLUSTERDOWN ", b"LOADING ", b"EXECABORT ")):
                told = Told.NOT_DONE
            case _:
                raise SafetyViolation("answers", f"{record} was answered {replies}")
        self._journal.end(record, told, replies[-1])
        self.think()
