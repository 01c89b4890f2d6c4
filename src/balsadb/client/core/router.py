"""The core that frontends drive. In a spread database it sends each call to its slot's shard (rule D9).

A `Router` is itself the lane for calls without a key, for subscriptions, and for the first shard. It makes a
`Lane` for each further shard when a call needs it, and passes the events of that lane's connections on.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import inf
from typing import Any, Final

from balsadb.client.config.credentials import Credentials
from balsadb.client.core.call import Action, Address, Call, ClerkOptions, Random
from balsadb.client.core.clerk_core import LANE_SHIFT, ClerkCore
from balsadb.client.core.division import Divider
from balsadb.client.core.lane import Lane
from balsadb.client.core.placement import UNSPREAD, Placement
from balsadb.client.core.topology import Spread, Topology
from balsadb.client.core.whole import Whole
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.client.protocol.handshake import Handshake

_LANE_SHIFT: Final = LANE_SHIFT  # a module-level alias: mypyc looks up an imported name on every use


class Router(Lane):
    """Has the interface of a `ClerkCore`, and is no more than that until its database is spread."""

    def __init__(
        self,
        servers: Sequence[Address],
        options: ClerkOptions,
        random: Random,
        credentials: Credentials | None = None,
        secure: bool = False,
        database: int = 0,
        topology: Topology | None = None,
        single: bool = False,
        raw: bool = False,
    ) -> None:
        super().__init__(servers, options, random, credentials, secure, database, topology, single, raw)
        self._servers = servers
        self._random = random
        self._directory = self.topology.directory
        self._spreads: dict[int, Spread] | None = None
        """The value of `Directory.spreads` that was last acted on."""
        self._placement: Placement | None = None
        """None until a database of this core is spread."""
        self._others: list[Lane] = []
        """The further lanes, from index 1 on."""
        self._by_start: dict[tuple[int, int], Lane] = {}
        """The same, by database and first slot."""
        self._lane_handshake = self._handshake
        self._has_news = False
        """True if a call has finished here since the last tick, which its frontend may not have seen."""

    @property
    def is_spread(self) -> bool:
        """Tell whether the database is known to be spread."""
        return self._handshake.database in self._directory.spreads

    @property
    def has_unsent(self) -> bool:
        """Tell whether a call waits to be sent."""
        if not self._others:
            return not self.call_queue.is_empty
        return not all(lane.call_queue.is_empty for lane in self._lanes())

    @property
    def has_calls(self) -> bool:
        """Tell whether a call is pending."""
        return any(lane.call_queue.count for lane in self._lanes())

    @property
    def is_busy(self) -> bool:
        """Tell whether a call is pending, or a connection awaits the reply to one that was given up."""
        return self.has_calls or any(lane._in_flight() for lane in self._lanes())

    def lane_of(self, number: int) -> Lane:
        """Return the core that has a connection."""
        return self._others[(number >> _LANE_SHIFT) - 1] if number >> _LANE_SHIFT else self

    def largest_arrival(self) -> Lane:
        """Return the lane on which the largest reply has arrived in part."""
        return max(self._lanes(), key=_arriving_bytes) if self._others else self

    def down_shards(self, now: float) -> list[tuple[Topology, int]]:
        """Return the shards whose circuit breaker is open, each with one of its slots."""
        return [(lane.topology, lane.route.slot) for lane in self._lanes() if now < lane.topology.down_until]

    def _lanes(self) -> list[Lane]:
        return [self, *self._others]

    # ------------------------------------------------------------------ what callers want

    def submit(
        self, command: Command, deadline: float, owner: Any = None, ordered: bool = False, once: bool = False
    ) -> Call:
        """Queue a call; see `CallQueue.submit`."""
        self._is_stirred = True
        if self._directory.spreads is not self._spreads:
            self._follow_spreads()
        placement = self._placement
        if placement is None or placement.spread is UNSPREAD:
            return self.call_queue.submit(command, deadline, owner, ordered, once)
        lane = placement.lane_for(command)
        call = (lane or self).call_queue.submit(command, deadline, owner, ordered, once)
        call.holder, call.serial = lane, self.call_queue.next_serial()
        if lane is None and not placement.is_settling:
            self.call_queue.withdraw(call)
            placement.divide(call)
        return call

    def end_wait(self, call: Call, deadline: float) -> None:
        """Make a blocking call finish as if its timeout had passed."""
        if call.wait is not None:
            self._is_stirred = True
            ClerkCore.end_wait(call.holder or self, call, deadline)

    def abandon(self, call: Call) -> None:
        """Drop a call whose caller has given up."""
        if isinstance(call.holder, Whole):
            call.done = True
            for part in call.holder.parts:
                self.abandon(part)
        else:
            ClerkCore.abandon(call.holder or self, call)

    def pause(self, now: float) -> None:
        """Report that the frontend has stopped reading replies."""
        for lane in self._lanes():
            ClerkCore.pause(lane, now)

    def resume(self, now: float) -> None:
        """Report that the frontend reads replies again."""
        for lane in self._lanes():
            ClerkCore.resume(lane, now)

    def was_connecting(self, number: int, since: float, now: float) -> None:
        """Report that the frontend read no other lane's replies while it made a connection."""
        for lane in self._lanes():
            if lane is not self.lane_of(number) and lane._paused_at == inf:
                ClerkCore.pause(lane, since)
                ClerkCore.resume(lane, now)

    def set_session_ttl(self, seconds: float) -> None:
        """Set the TTL of the sessions that are opened from now on."""
        for lane in self._lanes():
            lane.options = replace(lane.options, session_ttl=seconds)
            lane.call_queue.options = lane.options

    def set_handshake(self, handshake: Handshake) -> None:
        """Replace the commands that give a new connection its state."""
        super().set_handshake(handshake)
        old, self._spreads = self._lane_handshake, None
        has_logged_in = old.logins != handshake.logins
        if has_logged_in or old.state != handshake.settings or old.database != handshake.database:
            self._lane_handshake = Handshake(handshake.logins, handshake.settings, None, handshake.database)
        for lane in self._others if has_logged_in else ():
            lane.call_queue.session, self._is_stirred = None, True  # it belongs to a user
            lane.disconnect("the connection has another user")
            lane.call_queue.give_up("the connection has another user")

    def disconnect(self, reason: str) -> None:
        """Close all connections. The next call opens another."""
        for lane in self._lanes():
            ClerkCore.disconnect(lane, reason)

    def end_session(self, now: float, owner: Any = None) -> Call | None:
        """Close the idle sessions, and return the call to wait for, if any."""
        parts: list[Call] = []
        for lane in self._lanes():
            if (part := ClerkCore.end_session(lane, now, owner)) is not None:
                part.holder = lane
                parts.append(part)
        if len(parts) < 2:
            return parts[0] if parts else None
        call = Call(parts[0].command, Kind.PLAIN, parts[0].deadline, owner)
        whole = call.holder = Whole(call, len(parts), list)
        whole.parts = parts
        for part in parts:
            part.owner = whole
        return call

    def close(self) -> None:
        """Fail all pending calls, and close all connections."""
        for lane in self._others:
            lane.close()
        super().close()

    def finished(self) -> list[Call]:
        """Return the calls that have finished since this method was last called."""
        calls, placement = self.call_queue.finished(), self._placement
        if placement is None:
            return calls
        for lane in self._others:
            calls += lane.call_queue.finished()
        if placement.refused:
            calls, placement.refused, self._has_news = calls + placement.refused, [], True
        done: list[Call] = []
        for call in calls:
            while isinstance(call.owner, Whole) and call.owner.take_part():
                call, self._has_news = call.owner.call, True
            if not isinstance(call.owner, Whole):
                done.append(call)
        return done

    # ------------------------------------------------------------------ what connections report

    def connected(self, number: int, now: float) -> None:
        """Report that connection `number` is established."""
        ClerkCore.connected(self.lane_of(number), number, now)

    def connect_failed(self, number: int, reason: str, now: float, lasting: bool = False) -> None:
        """Report that a connection could not be made."""
        ClerkCore.connect_failed(self.lane_of(number), number, reason, now, lasting)

    def received(self, number: int, data: bytes, now: float) -> None:
        """Report bytes received on connection `number`."""
        if number >> _LANE_SHIFT:
            self.lane_of(number).received(number, data, now)
        else:
            super().received(number, data, now)

    def lost(self, number: int, reason: str, now: float) -> None:
        """Report that an established connection has closed."""
        ClerkCore.lost(self.lane_of(number), number, reason, now)

    def left(self, number: int, reason: str, now: float) -> None:
        """Report that the frontend closed a connection itself."""
        ClerkCore.left(self.lane_of(number), number, reason, now)

    def turned_away(self, number: int, text: bytes, now: float) -> None:
        """Report a rejected login, for a frontend that logs in on its own."""
        ClerkCore.turned_away(self.lane_of(number), number, text, now)

    def login_timed_out(self, number: int, address: Address, now: float) -> None:
        """Report that a server did not answer such a login. `connect_failed` follows."""
        self.lane_of(number).server_selector.fell_silent(address, now)

    def login_seconds(self, number: int, now: float, at_least: float) -> float:
        """Return how long such a login may take. The calls' deadlines shorten that, down to `at_least`."""
        lane = self.lane_of(number)
        left = max([call.deadline for call in lane.pending() if call.then is None], default=inf) - now
        return min(lane.handshake_timeout, max(left, at_least))

    def awaits(self, number: int) -> bool:
        """Tell whether anything is expected on a connection."""
        return Lane.awaits(self.lane_of(number), number)

    def describe_servers(self) -> str:
        """Say what went wrong at each server of the main shard."""
        return self.server_selector.describe()

    def use_breaker(self) -> None:
        """Let calls fail at once while their shard is known to be down."""
        self.has_breaker = True

    def probed(self, number: int, speaks_tls: bool, now: float) -> None:
        """Report the result of a `Probe`."""
        ClerkCore.probed(self.lane_of(number), number, speaks_tls, now)

    # ------------------------------------------------------------------ time and actions

    def wake_at(self) -> float | None:
        """Return the latest time at which `tick` must be called; None for never."""
        when, placement = super().wake_at(), self._placement
        if placement is None:
            return when
        for lane in self._others:
            if (due := lane.wake_at()) is not None and (when is None or due < when):
                when = due
        return max(self._now, 0.0) if self._has_news or placement.refused else when

    def tick(self, now: float) -> None:
        """Time out connections and calls, and keep the sessions alive."""
        super().tick(now)
        self._has_news = False
        for lane in self._others:
            lane.tick(now)
        # Such a frontend connects inline, so a frozen shard would delay the calls for all others.
        for lane in self._lanes() if self._single and self._others else ():
            lane.drop_unconnected_session()

    def actions(self, now: float) -> list[Action]:
        """Return the actions that the frontend must perform now, in order."""
        if self._directory.spreads is not self._spreads:
            self._follow_spreads()
        if self._placement is None:
            return super().actions(now)
        if self._placement.is_settling:
            self._placement.settle()
        actions = super().actions(now)
        for lane in self._others:
            actions += lane.actions(now)
            self.retries, lane.retries = self.retries + lane.retries, 0
        return actions

    def _follow_spreads(self) -> None:
        spreads = self._spreads = self._directory.spreads
        spread = spreads.get(self._handshake.database, UNSPREAD)
        if self._placement is None and spread is not UNSPREAD:
            self._placement = Placement([self], self._open_lane, Divider(self._raw, self._random))
        if self._placement is not None:
            self._placement.follow(spread)

    def _open_lane(self, start: int) -> Lane:
        handshake = self._lane_handshake
        lane = self._by_start.get((handshake.database, start))
        if lane is None:
            root, single, raw = self._directory.root, self._single, self._raw
            lane = Lane(self._servers, self.options, self._random, None, self._secure, 0, root, single, raw)
            assert self._placement is not None
            self._placement.lanes.append(lane)
            self._others.append(lane)
            self._by_start[handshake.database, start] = lane
            lane.begin(len(self._others), handshake, start)
            lane.call_queue.closed = self.closed
            if self._paused_at < inf:
                lane.pause(self._paused_at)
        lane.restate(handshake)
        lane.extension = self.extension
        lane.has_breaker = self.has_breaker
        return lane


def _arriving_bytes(lane: Lane) -> int:
    return lane.arriving_bytes
