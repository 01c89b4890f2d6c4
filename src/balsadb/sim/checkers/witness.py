"""Checks whether the log order of the writes is a linearization, which avoids a search.

Searching for *some* valid order can be very slow, especially with many operations of unknown outcome. The
servers have already chosen an order, their log, so it is tried first. This does not trust the servers: any
order that respects real time and explains every reply proves linearizability. If the log order fails, that
proves nothing, and the search in `linearizability` decides.

Reads are not in the log. In order of call time, each is placed at the earliest position where it sees its
result and respects real time. A later position would only constrain the following reads more, so if this
greedy placement fails, every other one does.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import accumulate

from balsadb.kv.apply.machine import Outcome
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import Index
from balsadb.sim.history import Action, Operation, step

type Effect = tuple[bytes, bytes]
"""The key and argument of an applied write, which identify it within a history."""


_COUNTS = {EXEC: 1, ONCE_EXEC: 4}
"""For each command that starts a transaction in the log, the position of its command count argument."""


class AppliedOrder:
    """The writes in log order, as the first server to apply each entry executed them."""

    def __init__(self) -> None:
        self._applied: dict[Index, tuple[list[list[bytes]], list[int], Outcome]] = {}

    def applied(self, index: Index, commands: list[list[bytes]], slots: list[int], outcome: Outcome) -> None:
        """Record an entry's outcome. `slots` are the positions of local slots, which also have replies."""
        if index not in self._applied and outcome.ran:
            self._applied[index] = commands, slots, outcome

    def effects(self) -> Iterable[Effect]:
        """Yield all applied writes in log order, including the duplicates that retries cause."""
        for _, (commands, slots, outcome) in sorted(self._applied.items()):
            yield from _effects(commands, slots, outcome)


def _effects(commands: list[list[bytes]], slots: list[int], outcome: Outcome) -> Iterable[Effect]:
    replies = iter(outcome.replies)
    position = read = 0
    while position < len(commands):
        while read < len(slots) and slots[read] <= position:
            next(replies)
            read += 1
        argv = commands[position]
        count = _COUNTS.get(argv[0])
        inside = 0 if count is None else int(argv[count])
        if not isinstance(next(replies), ErrorReply):
            for done in commands[position + 1 : position + 1 + inside] or [argv]:
                if done[-5:-4] == [b"MSET"]:
                    yield done[-4], done[-3]
                if len(done) > 1:
                    yield done[-2], done[-1]
        position += 1 + inside


def explains(operations: Sequence[Operation], order: Iterable[Effect]) -> bool:
    """Return whether `order` is a linearization of one key's operations, which are sorted by call time.

    Writes that belong to no operation are ignored, as are duplicates after the first. False only rules out
    this order: another one may be valid.
    """
    writes = _writes(operations, order)
    if writes is None:
        return False
    states: list[bytes | None] = [None]
    for write in writes:
        fits, after = step(states[-1], write)
        if not fits:
            return False
        states.append(after)
    called = list(accumulate((write.called for write in writes), max))
    if any(_returned(write) < latest for write, latest in zip(writes, called, strict=True)):
        return False
    reads = [op for op in operations if op.action is Action.GET and op.returned is not None]
    return _place(reads, states, called, [_returned(write) for write in writes])


def _writes(operations: Sequence[Operation], order: Iterable[Effect]) -> list[Operation] | None:
    """Return the applied writes in order, or None if an acknowledged write is missing from them."""
    waiting = {(op.key, op.argument): op for op in operations if op.action is not Action.GET}
    if len(waiting) != sum(1 for op in operations if op.action is not Action.GET):
        return None
    done = [waiting.pop(effect) for effect in order if effect in waiting]
    return done if all(op.returned is None for op in waiting.values()) else None


def _place(
    reads: Sequence[Operation], states: list[bytes | None], called: list[float], returned: list[float]
) -> bool:
    """Return whether each read can be placed between the writes, consistent with its result and real time.

    `states[n]` is the value after n writes, and `called[n]` is the latest call time among writes 0 to n.
    """
    seen_at: dict[object, list[int]] = defaultdict(list)
    for place, state in enumerate(states):
        seen_at[state].append(place)
    # `earliest[n]` is the earliest return time among write n and all later writes.
    earliest = [*accumulate(reversed(returned), min)][::-1]
    ended = sorted(range(len(reads)), key=lambda number: _returned(reads[number]))
    places: list[int] = []
    before = least = 0
    for read in reads:
        while before < len(ended) and _returned(reads[ended[before]]) < read.called:
            # A read can't be placed before another read that returned before it was called.
            least = max(least, places[ended[before]])
            before += 1
        least_here = max(least, bisect_left(earliest, read.called))
        fitting = seen_at.get(read.result, [])
        n = bisect_left(fitting, least_here)
        if n == len(fitting) or fitting[n] > bisect_right(called, _returned(read)):
            return False
        places.append(fitting[n])
    return True


def _returned(operation: Operation) -> float:
    return float("inf") if operation.returned is None else operation.returned
