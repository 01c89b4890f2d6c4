"""Shrinks a non-linearizable history to a short one that a person can read.

Operations can't be dropped arbitrarily, because the rest could fail for a different reason: a read of a value
whose append was dropped proves nothing. These three reductions only make a history easier to linearize, so a
violation that remains after them was there before:

* truncate it: drop later calls, and treat the operations then in flight as unanswered;
* drop a read;
* drop the reply of a write, so that it may take effect at any time after its call, or never.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import structs

from balsadb.sim.checkers.linearizability import CheckResult, check_key
from balsadb.sim.history import Action, Operation

STEPS_MAX = 5_000
"""Step limit of each linearizability search. A reduction is kept only if it still fails within the limit."""


def explain(operations: Sequence[Operation]) -> list[str]:
    """Return a minimal description of why a key's history is not linearizable, as lines of text."""
    shorter = reduce(operations)
    # An unanswered write is shown only if some reads observed it and others did not.
    seen = [operation.result for operation in shorter if isinstance(operation.result, bytes)]
    told = [
        operation
        for operation in shorter
        if operation.returned is not None
        or 0 < sum(operation.argument in result for result in seen) < len(seen)
    ]
    return [*map(str, told), f"({len(shorter) - len(told)} writes whose answers don't matter are not shown)"]


def reduce(operations: Sequence[Operation]) -> list[Operation]:
    """Return a reduced history of one key, sorted by call time, that is still not linearizable."""
    kept: list[Operation | None] = list(shortest_prefix(operations))
    size = len(kept)
    while size:  # most operations are irrelevant to the violation, so try dropping large chunks first
        for start in range(0, len(kept), size):
            weaker = [*kept[:start], *map(_weaker, kept[start : start + size]), *kept[start + size :]]
            if weaker != kept and _is_wrong(_present(weaker)):
                kept = weaker
        size //= 2
    return _present(kept)


def _present(operations: Sequence[Operation | None]) -> list[Operation]:
    return [operation for operation in operations if operation is not None]


def _weaker(operation: Operation | None) -> Operation | None:
    return None if operation is None or operation.action is Action.GET else _without_answer(operation)


def shortest_prefix(operations: Sequence[Operation]) -> list[Operation]:
    """Return the history up to the first answer that can't be explained."""
    ends = sorted(operation.returned for operation in operations if operation.returned is not None)
    # Binary search works because every extension of a non-linearizable prefix is non-linearizable too.
    low, high = 0, len(ends)
    while low < high:
        middle = (low + high) // 2
        if _is_wrong(_until(operations, ends[middle])):
            high = middle
        else:
            low = middle + 1
    return _until(operations, ends[high]) if high < len(ends) else list(operations)


def _until(operations: Sequence[Operation], end: float) -> list[Operation]:
    return [
        operation
        if operation.returned is not None and operation.returned <= end
        else _without_answer(operation)
        for operation in operations
        if operation.called <= end
    ]


def _without_answer(operation: Operation) -> Operation:
    return structs.replace(operation, result=None, returned=None)


def _is_wrong(operations: Sequence[Operation]) -> bool:
    return check_key(operations, STEPS_MAX) is CheckResult.VIOLATION
