"""Decides which lane has which call, also while the shards change (rule D9).

When they do, some calls are *misplaced*. All lanes then send nothing until none of those is in flight, and
they move to their lanes in the order of submission. So the calls for one key keep their order. A write takes
its sequence number along, in a fork of its session, which the new shard has inherited. A write that must be
divided, and may have run, is first sent whole once more, which only asks its session for the reply.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.division import Divider, find_slot, slots_named
from balsadb.client.core.lane import Lane
from balsadb.client.core.session import Session
from balsadb.client.core.topology import Spread
from balsadb.client.core.whole import Whole
from balsadb.client.protocol.encoding import Command
from balsadb.errors import CommandError
from balsadb.kv.protocol.command_slots import MANY_SLOTS, NO_SLOT
from balsadb.kv.protocol.errors import CROSS_SLOT

UNSPREAD: Final = Spread((0,), False)


class Placement:
    """The calls of one `Router`, from the first spread on."""

    def __init__(self, lanes: list[Lane], open_lane: Callable[[int], Lane], divider: Divider) -> None:
        """`lanes` begins with the router. `open_lane` returns the lane for a shard's first slot."""
        self.spread = UNSPREAD
        self.is_settling = False
        self.refused: list[Call] = []
        """The calls that have got CROSSSLOT here."""
        self.lanes = lanes
        self._open_lane = open_lane
        self._divider = divider

    def follow(self, spread: Spread) -> None:
        """Take the shards of the selected database."""
        if spread != self.spread:
            self.spread, self.is_settling = spread, True

    def lane_for(self, command: Command) -> Lane | None:
        """Return the lane of a command; None if it must be divided."""
        spread, slot, first = self.spread, find_slot(command), self.lanes[0]
        if slot == NO_SLOT or spread is UNSPREAD:
            return first
        if slot == MANY_SLOTS:
            return None
        start = spread.start_of(slot)
        if slot == start and (slots := slots_named(command)) is not None and slots not in spread.ranges():
            return None
        return first if start == 0 and first.route.slot == 0 else self._open_lane(start)

    def divide(self, call: Call) -> None:
        """Queue the parts of a call that is in no queue, or fail it."""
        division = self._divider.divide(call.command, self.spread)
        _give_up_number(call)
        call.is_open, call.before = False, None
        if division is None:
            call.done, call.refusal = True, CROSS_SLOT.text
            call.error = CommandError(call.refusal.decode())
            self.refused.append(call)
            return
        whole = call.holder = Whole(call, len(division.parts), division.join)
        for command in division.parts:
            part = Call(command, call.kind, call.deadline, whole)
            part.ordered, part.serial = call.ordered, call.serial
            whole.parts.append(part)
            lane = part.holder = self.lane_for(command) or self.lanes[0]
            lane.call_queue.adopt(part)

    def settle(self) -> None:
        """Move the misplaced calls if they can move now, or else keep all lanes from sending others."""
        lanes = self.lanes.copy()
        queued = [(call, lane) for lane in lanes for call in lane.call_queue.queued() if _is_movable(call)]
        sent = [(call, lane) for lane in lanes for call in lane.in_flight() if _is_movable(call)]
        asking = [pair for pair in queued if self._must_ask(pair[0])]
        self.is_settling = bool(asking) or any(self.lane_for(one.command) is not lane for one, lane in sent)
        for lane in self.lanes:
            lane.call_queue.only = [one for one, at in asking if at is lane] if self.is_settling else None
        if not self.is_settling:
            for call, lane in queued:
                lane.call_queue.withdraw(call)
            self._move(sorted(queued, key=lambda pair: pair[0].serial))

    def _must_ask(self, call: Call) -> bool:
        return call.is_open and call.session is not None and self.lane_for(call.command) is None

    def _move(self, calls: list[tuple[Call, Lane]]) -> None:
        forks: dict[tuple[Session, Lane], Session] = {}
        has_divided = False
        for call, before in calls:
            lane = self.lane_for(call.command)
            if lane is None:
                has_divided = True
                self.divide(call)
                continue
            if has_divided and not call.is_open:
                _give_up_number(call)  # it would keep the parts before it from getting theirs
            session = call.session
            if lane is not before and session is not None and not session.is_over:
                fork = forks.get((session, lane)) or forks.setdefault((session, lane), session.fork())
                fork.take_over(call.sequence, session)
                call.session, lane.call_queue.session = fork, lane.call_queue.session or fork
            call.holder = lane
            lane.call_queue.adopt(call)
        if forks and self.lanes[0].route.slot:
            self.lanes[0].call_queue.session = None  # a fork of it may be in use in the shard of its channels


def _give_up_number(call: Call) -> None:
    """Take a write out of its session. No attempt of it may have run, or run later."""
    if call.session is not None:
        call.session.answered(call.sequence)
    call.session, call.sequence = None, 0


def _is_movable(call: Call) -> bool:
    """Tell whether a call is neither finished nor about its lane's session."""
    return call.then is None and not call.done and call.command.name != b"SESSION"
