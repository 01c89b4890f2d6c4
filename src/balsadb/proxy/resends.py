"""The resend guard: refuses the write that a client sends again on a new connection, after its own timeout.

A proxy can't tell that from a new, identical write. So it answers that the outcome is unknown, which is true
for the one and safe for the other.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, cast

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.failover.replies import IN_FLIGHT_MAX, may_have_written
from balsadb.client.failover.routes import name_of
from balsadb.client.failover.state import ConnectionState
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.resp.decode import ReplyParser

RESEND_SECONDS: Final = 5.0
"""A resend is expected within this time. An outage doesn't count, since no client can connect in it."""
KEPT_SECONDS: Final = 120.0
"""The limit with an outage. With its default settings, redis-py gives up after about 60 s."""
DEPARTURES_MAX: Final = 16_384
"""Further clients that give up are not remembered."""
RESENT: Final = "a client has just given up on the same write, which may have run; this copy was not sent"

IDEMPOTENT: Final = frozenset(
    b"""SET SETEX PSETEX SETNX MSET MSETNX SETRANGE SETBIT DEL UNLINK PERSIST EXPIRE PEXPIRE EXPIREAT
    PEXPIREAT HSET HMSET HSETNX HDEL SADD SREM ZADD ZREM ZREMRANGEBYSCORE ZREMRANGEBYLEX LSET PFADD GEOADD
    XACK XDEL JSON.SET FLUSHDB FLUSHALL MULTI EXEC""".split()
)
"""Running one of these twice leaves the same data as running it once. ZADD with INCR is an exception."""
SET_UP: Final = frozenset([b"AUTH", b"CLIENT", b"HELLO", b"PING", b"SELECT"])
"""What libraries send on a new connection before the program's first command."""


def commands_of(command: Command) -> list[list[bytes]]:
    """Return the arguments of a command, or of each one in a transaction."""
    return cast(list[list[bytes]], ReplyParser().feed(command.encoded()))  # commands are arrays too


def is_idempotent(argv: list[bytes]) -> bool:
    """Tell whether a write may run twice."""
    name = name_of(argv[0])
    return name in IDEMPOTENT and not (name == b"ZADD" and b"INCR" in [name_of(word) for word in argv[2:7]])


def is_guarded(command: Command) -> bool:
    """Tell whether a command is a write that doesn't block. A consumer must repeat its blocking pop."""
    return command.kind is Kind.ONCE and not command.seconds


def is_dry_run(command: Command) -> bool:
    """Tell whether a command only checks the part of a transaction that has arrived before its EXEC."""
    return command.is_transaction and command.name == b"CLERK"


def _fingerprint(state: ConnectionState, command: Command) -> int:
    return hash((state.login, state.database, command.lead, command.body))


class _Write:
    __slots__ = ("call", "fingerprint", "has_run")

    def __init__(self, fingerprint: int, call: Call) -> None:
        self.fingerprint = fingerprint
        self.call: Call | None = call
        """None once it has finished, so that its memory is freed."""
        self.has_run = False


class Departure:
    """The unanswered writes of one client that has given up."""

    def __init__(self, number: int, state: ConnectionState, stop: Callable[[], None], now: float) -> None:
        self.number = number
        self.writes: deque[_Write] = deque()
        self.state = state
        self.stop = stop
        """Keeps the client's commands from being sent any more."""
        self.left_at = now
        self.ends_at = now + RESEND_SECONDS

    def add(self, call: Call) -> None:
        """Add a call of the client."""
        if is_guarded(call.command) and len(self.writes) < IN_FLIGHT_MAX:
            self.writes.append(_Write(_fingerprint(self.state, call.command), call))


class Resends:
    """The clients that have just given up on a write."""

    def __init__(self, cluster: ClusterMap) -> None:
        self.departures: dict[int, list[Departure]] = {}
        """By the fingerprint of their first write."""
        self.last_number = 0
        """That of the latest departure. The clock is too coarse to order departures and new connections."""
        self._cluster = cluster
        self._count = 0

    def depart(
        self, state: ConnectionState, calls: list[Call], stop: Callable[[], None], now: float
    ) -> Departure | None:
        """Record a client that gives up on these calls, unless a resend would be harmless."""
        writes = [call for call in calls if is_guarded(call.command)]
        is_harmless = all(is_idempotent(argv) for call in writes for argv in commands_of(call.command))
        if is_harmless or self._count >= DEPARTURES_MAX:
            return None
        self.last_number += 1
        departure = Departure(self.last_number, state, stop, now)
        for call in writes:
            departure.add(call)
        self.departures.setdefault(departure.writes[0].fingerprint, []).append(departure)
        self._count += 1
        return departure

    def take(self, fingerprint: int, last_number: int, now: float) -> Departure | None:
        """Remove and return a client that left at this write, among the departures up to `last_number`."""
        for departure in self.departures.get(fingerprint, []):
            if departure.number <= last_number and now <= departure.ends_at:
                self.departures[fingerprint].remove(departure)
                return departure
        return None

    def sweep(self, now: float) -> None:
        """Forget old departures, and free finished calls."""
        kept: dict[int, list[Departure]] = {}
        self._count = 0
        for fingerprint, departures in self.departures.items():
            for departure in departures:
                if now <= departure.ends_at:
                    self._renew(departure, now)
                    kept.setdefault(fingerprint, []).append(departure)
                    self._count += 1
        self.departures = kept

    def _renew(self, departure: Departure, now: float) -> None:
        if self._cluster.owner(departure.state.database).is_failing:
            departure.ends_at = min(now + RESEND_SECONDS, departure.left_at + KEPT_SECONDS)
        for write in departure.writes:
            if write.call is not None and write.call.done:
                write.has_run = may_have_written(write.call)
                write.call = None


class NewConnection:
    """Compares the first commands of a new connection with the writes that clients have left before."""

    def __init__(self, resends: Resends, state: ConnectionState) -> None:
        self.is_over = False
        """True once no further command can be a resend."""
        self._resends = resends
        self._state = state
        self._last_number = resends.last_number
        self._departure: Departure | None = None

    def is_resend(self, command: Command, now: float) -> bool:
        """Tell whether the next command must not be sent, because an equal one may have run."""
        if not is_guarded(command):
            self.is_over = self._departure is None and not (command.name in SET_UP or is_dry_run(command))
            return False
        fingerprint = _fingerprint(self._state, command)
        if self._departure is None:
            self._departure = self._resends.take(fingerprint, self._last_number, now)
        departure = self._departure
        if departure is None or now > departure.ends_at or departure.writes[0].fingerprint != fingerprint:
            self.is_over = True
            return False
        departure.stop()
        write = departure.writes.popleft()
        self.is_over = not departure.writes
        return write.has_run if write.call is None else may_have_written(write.call)
