"""The proxy's six rules, as far as they show in a connection's commands and replies.

Times are those at which the proxy reads or writes. The numbers are the manual's, and not imported from the
proxy, so that a change of either is noticed.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.proxy.resends import RESENT
from balsadb.sim.failures import SafetyViolation

GIVE_UP_SECONDS = 0.4
"""A client that closes this long after an unanswered command has given up. A quicker one has half-closed."""
DEPARTED_SECONDS = 3.0
"""A departed client's command is first sent at most this long after its last input or reply."""
GUARD_SECONDS = 5.0
GUARD_SECONDS_MAX = 120.0
"""For how long a resend is refused on a healthy cluster, and on any."""
FAILURES = b"CLUSTERDOWN ", b"LOADING the cluster is down", b"UNKNOWN "
REFUSED = ErrorReply(b"UNKNOWN " + RESENT.encode())

_SET_UP = b"SELECT", b"PING"
_BLOCKING = b"BLPOP", b"XREAD"
_NO_WRITES = *_SET_UP, *_BLOCKING, b"GET", b"LLEN", b"WATCH", b"UNWATCH", b"MULTI", b"EXEC", b"DISCARD"
_IDEMPOTENT = b"SET", b"HSET"

type Request = list[list[bytes]]
"""A command, or the commands of a transaction."""


def _is_write(request: Request) -> bool:
    return any(command[0] not in _NO_WRITES for command in request)


def _is_of_worker(command: list[bytes]) -> bool:
    return command[0] == b"HSET" and command[1].startswith(b"rq:worker:")


class Departure(NamedTuple):
    """A client that has given up on writes, of which one is not idempotent."""

    at: float
    writes: list[Request]


@dataclass
class Contract:
    """What all connections of one proxy are judged by."""

    clock: Callable[[], float]
    timeout: float = inf
    for_workers: bool = False
    resend_guard: bool = True
    is_flawless: bool = False
    """True if the cluster is healthy, so that no command may fail."""
    departures: list[Departure] = field(default_factory=list)
    refused: list[Request] = field(default_factory=list)
    """The first write of each connection that was taken for a resend."""
    restoring_until: float = -inf
    """The proxy may disconnect a client that has connected before this time."""
    seen: Counter[str] = field(default_factory=Counter)
    """How often each event has happened, including those in the proxy's log."""


class Transcript:
    """Follows one connection, and raises SafetyViolation if its treatment breaks a rule."""

    def __init__(self, contract: Contract) -> None:
        self.opened_at = contract.clock()
        self.active_at = self.opened_at
        """When the client last sent a pipeline or got a reply."""
        self.send_by = inf
        """None of its commands may leave for a node for the first time after this (rule 2)."""
        self.is_worker = contract.for_workers
        self.has_left = False
        self.has_given_up = False
        """Also true after a reset."""
        self.is_stopping = False
        """True once the proxy ends the connection for a reason of its own."""
        self.is_served = False
        """True once it has a reply that only a cluster can give."""
        self.is_stale = False
        """True if that cluster has been replaced."""
        self.departure: Departure | None = None
        self.due: deque[tuple[list[bytes], Request]] = deque()
        """The unanswered commands, each with its request."""
        self._earlier = contract.departures[:]
        """The clients that had given up when it was opened."""
        self._contract = contract
        self._requests: list[Request] = []
        """All requests but discarded ones, and those that set up the connection."""
        self._began_at = inf
        self._sent_at = self.opened_at
        self._is_in_transaction = False
        self._refusals = 0
        self._has_failed = False

    def sent(self, commands: list[list[bytes]]) -> None:
        """Record a pipeline."""
        self.active_at = self._contract.clock()
        self._sent_at = self.active_at
        self._began_at = min(self._began_at, self.active_at)
        for command in commands:
            name = command[0]
            request = self._requests[-1] if self._is_in_transaction else []
            if not (request or name in _SET_UP):
                self._requests.append(request)
            request.append(command)
            self.due.append((command, request))
            if name in (b"MULTI", b"EXEC", b"DISCARD"):
                self._is_in_transaction = name == b"MULTI"
            if name == b"DISCARD":
                self._requests.pop()
            self.is_worker |= _is_of_worker(command)

    @property
    def has_waited(self) -> bool:
        """Tell whether a close would mean that the client has given up."""
        return bool(self.due) and self._contract.clock() >= self._sent_at + GIVE_UP_SECONDS

    def left(self, is_reset: bool) -> None:
        """Record the end of the client's input."""
        contract = self._contract
        self.has_given_up |= is_reset
        if self.has_left:
            return
        self.has_left = True
        self.send_by = max(contract.clock(), self.active_at + DEPARTED_SECONDS)
        self.has_given_up |= self.has_waited
        contract.seen["reset" if is_reset else "gave up" if self.has_waited else "half-closed"] += 1
        writes = [one for command, one in self.due if command is one[-1] and _is_write(one)]
        has_stalled = contract.clock() >= self.active_at + GIVE_UP_SECONDS
        if has_stalled and any(write[0][0] not in _IDEMPOTENT for write in writes):
            self.departure = Departure(contract.clock(), writes)
            contract.departures.append(self.departure)

    def must_guard(self, departure: Departure | None) -> bool:
        """Tell whether the connection has begun with the one write of a departure, and in time."""
        if departure is None or departure not in self._earlier or not self._contract.resend_guard:
            return False
        return self._requests[:1] == departure.writes and self._began_at < departure.at + GUARD_SECONDS

    def answered(self, reply: Reply, is_read: bool = True) -> None:
        """Check the reply to the oldest command. Without `is_read`, the client has closed its socket."""
        if not self.due:
            raise SafetyViolation("proxy", f"{reply!r} answers no command")
        has_given_up = self.has_given_up or (self.has_waited and not self.has_left)
        command, request = self.due.popleft()
        self.active_at = self._contract.clock()
        if self.has_left:
            self.send_by = self.active_at + DEPARTED_SECONDS
        if reply == REFUSED:
            self._check_refusal(request)
        elif isinstance(reply, ErrorReply) and reply.text.startswith(FAILURES) and reply.text != command[-1]:
            self._check_failure(command, reply)
        elif isinstance(reply, int):
            self.is_served = True
        elif command[0] == b"BLPOP" and isinstance(reply, list) and not is_read:
            self._contract.seen["popped for nobody" if has_given_up else "popped unread"] += 1

    def _check_refusal(self, request: Request) -> None:
        """Rule 5 is the only way in which a client may suffer for another."""
        contract, requests = self._contract, self._requests
        self._has_failed = True
        self._refusals += 1
        contract.seen["refused"] += 1
        if self._refusals == 1:
            contract.refused.append(request)
        count = 1 + next(place for place, one in enumerate(requests) if one is request)
        writes = requests[:1] + [one for one in requests[1:count] if _is_write(one)]
        since = contract.clock() - (GUARD_SECONDS if contract.is_flawless else GUARD_SECONDS_MAX)
        similar = [one for one in self._earlier if one.writes[0] == requests[0]]
        is_resend = any(one.at >= since and one.writes[: len(writes)] == writes for one in similar)
        is_taken = contract.refused.count(requests[0]) > sum(
            one.writes[0] == requests[0] for one in contract.departures
        )
        if is_taken or not (contract.resend_guard and is_resend):
            raise SafetyViolation("innocence", f"{request} is refused, and is no resend by rule 5")

    def _check_failure(self, command: list[bytes], error: ErrorReply) -> None:
        self._has_failed = True
        if self.has_given_up or self.is_stopping:
            return
        if self._contract.is_flawless:
            raise SafetyViolation("innocence", f"{command} has failed in a healthy cluster: {error}")
        # An outcome can also become unknown before any timeout, as when a session is lost.
        if self._contract.timeout == inf and not (self.has_left or error.text.startswith(b"UNKNOWN ")):
            raise SafetyViolation("proxy", f"{command} has not waited: {error}")

    def disconnected(self) -> None:
        """Check that the proxy had a reason to close the connection."""
        contract = self._contract
        if self.has_given_up or self.is_stopping or (self.has_left and not self.due):
            return
        if self.opened_at <= contract.restoring_until:
            contract.seen["disconnected by a restore"] += 1
            return
        # A late pop is put back after a half-close too, since the proxy can't tell that from a close.
        is_blocked = any(command[0] in _BLOCKING for command, _ in self.due)
        if self.has_left and (is_blocked or self._has_failed or contract.clock() >= self.send_by):
            return
        # A failed SELECT or blocking command closes the connection, so that a library connects again.
        if contract.is_flawless or not (is_blocked or self._has_failed):
            unanswered = [command for command, _ in self.due]
            raise SafetyViolation("innocence", f"a client is disconnected, with {unanswered} unanswered")

    def swept(self) -> None:
        """Check a connection that is still open after a sweep (rule 6)."""
        now, known_at = self._contract.clock(), self._contract.restoring_until
        if self.is_worker and now < self.active_at + GIVE_UP_SECONDS:
            return  # it may be in the middle of a job's commands
        if self.is_stale and not self.due and now > known_at:
            raise SafetyViolation("proxy", "a client is still connected after a restore")
