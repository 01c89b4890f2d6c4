"""Linearizability: is there an order of all operations that respects real time and explains every reply?

The algorithm is that of Wing and Gong (1993) with Lowe's memoization of visited states (2017). Keys are
independent, so each key is checked separately, which keeps the searches small.

The search for one key considers calls and returns in time order. It takes the first call whose reply matches
the current value, applies it, and starts again from the front. When it reaches the return of an operation
that has not been applied, it backtracks to the last choice and tries the next call. No pair of (applied
operations, value) is tried twice.

An operation without a reply has a call but no return: it may take effect at any later time, or never. The
search succeeds once every operation *with* a reply has been applied.

When the log order is known, the search is almost never needed: see `witness`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from itertools import pairwise

import msgspec

from balsadb.sim.checkers.witness import Effect, explains
from balsadb.sim.history import Action, Operation, step

STEPS_MAX = 2_000_000
"""Maximum number of search steps for one key. Exceeding it counts as a failure."""


class CheckResult(Enum):
    """The result of a linearizability check."""

    LINEARIZABLE = "linearizable"
    VIOLATION = "not linearizable"
    GAVE_UP = "gave up"
    """The search exceeded its step limit. This must never count as a success."""


class Finding(msgspec.Struct, frozen=True):
    """The result of the linearizability check for one key."""

    outcome: CheckResult
    key: bytes = b""
    operations: tuple[Operation, ...] = ()
    """All operations on the key, by the time of their call."""


def check(history: Iterable[Operation], steps_max: int = STEPS_MAX, order: Iterable[Effect] = ()) -> Finding:
    """Check every key. Return the first finding that is not LINEARIZABLE, or else a LINEARIZABLE one.

    `order` is the probable order of the writes, if known. It is tried before any search.
    """
    by_key: dict[bytes, list[Operation]] = defaultdict(list)
    for operation in history:
        by_key[operation.key].append(operation)
    effects: dict[bytes, list[Effect]] = defaultdict(list)
    for effect in order:
        effects[effect[0]].append(effect)
    for key in sorted(by_key):
        operations = sorted(by_key[key], key=lambda operation: operation.called)
        if explains(operations, effects[key]):
            continue
        outcome = check_key(operations, steps_max)
        if outcome is not CheckResult.LINEARIZABLE:
            return Finding(outcome, key, tuple(operations))
    return Finding(CheckResult.LINEARIZABLE)


class _Search:
    """The search for a linearization of one key's history."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self._operations = operations
        self._by_call = [n for n, op in enumerate(operations) if op.returned is not None]
        self._by_return = sorted(self._by_call, key=self._returned)
        self._open = [
            n for n, op in enumerate(operations) if op.returned is None and op.action is not Action.GET
        ]
        self._all = sum(1 << n for n in self._by_call)
        self._reads = _longest(
            op.result for op in operations if op.action is Action.GET and isinstance(op.result, bytes)
        )
        self._seen = _states_seen(operations, self._reads)
        self._before = [0] * len(operations)
        """For each operation, a bit set of operations that must precede it in addition to the real-time
        order.
        """
        self._filler = _filler(operations)
        self._unread = self._find_unread(self._reads)
        self._twins = self._find_twins()

    def _returned(self, number: int) -> float:
        returned = self._operations[number].returned
        assert returned is not None
        return returned

    def run(self, steps_max: int) -> CheckResult:
        """Try orders until one explains every reply or none is left.

        Two heuristics find a linearization sooner. Operations whose effect no read observed are rarely
        needed, and each one multiplies the number of orders, so orders with none of them are tried first,
        then with a few, then with all. And pipelined operations almost always take effect in the order sent,
        although linearizability does not require it, so orders that keep each client's sending order are
        tried first.
        """
        if self._seen is None:
            return CheckResult.VIOLATION
        for before in (self._find_before(), [0] * len(self._operations)):
            self._before = before
            outcome = self._run(steps_max)
            if outcome is CheckResult.LINEARIZABLE:
                break
        return outcome

    def _run(self, steps_max: int) -> CheckResult:
        unread = sum(1 << number for number in self._unread)
        outcome = CheckResult.VIOLATION
        for allowed in (0, 1, 2, 4, 6, 8, len(self._unread)):
            outcome = self._try(steps_max, unread, allowed)
            if outcome is CheckResult.LINEARIZABLE or allowed >= len(self._unread):
                break
        return outcome

    def _find_before(self) -> list[int]:
        """For each operation, return the bit set of answered operations that its client sent earlier."""
        sent: dict[int, int] = defaultdict(int)
        before = []
        for number, operation in enumerate(self._operations):
            before.append(sent[operation.client])
            if operation.returned is not None:
                sent[operation.client] |= 1 << number
        return before

    def _try(self, steps_max: int, unread: int, allowed: int) -> CheckResult:
        assert self._seen is not None
        state = self._advance(0, None, 0, 0)
        path = [(*state, self._candidates(state[0], state[2], state[3]))]
        visited: dict[tuple[int, bytes | None], list[int]] = {}
        for _ in range(steps_max):
            happened, value, oldest, first, candidates = path[-1]
            if happened & self._all == self._all:
                return CheckResult.LINEARIZABLE
            number = next(candidates, None)
            if number is None:
                path.pop()
                if not path:
                    return CheckResult.VIOLATION
                continue
            fits, new = step(value, self._operations[number])
            after = happened | 1 << number
            if not fits or self._seen.get(number, new) != new or (after & unread).bit_count() > allowed:
                continue
            state = self._advance(after, self._blur(new), oldest, first)
            if self._is_new(visited, state[0], state[1]):
                path.append((*state, self._candidates(state[0], state[2], state[3])))
        return CheckResult.GAVE_UP

    def _is_new(
        self, visited: dict[tuple[int, bytes | None], list[int]], happened: int, value: bytes | None
    ) -> bool:
        """Record a search state. Return False if an equal or more general state was already tried.

        Operations without a reply need not take effect. So if two states differ only in which of these
        operations they have applied, the one that has applied a subset can reach everything that the other
        can.
        """
        unanswered = happened & ~self._all
        tried = visited.setdefault((happened & self._all, value), [])
        if any(fewer & unanswered == fewer for fewer in tried):
            return False
        tried.append(unanswered)
        return True

    def _candidates(self, happened: int, oldest: int, first: int) -> Iterator[int]:
        """Yield the operations that may take effect next. Those without a reply come last, as they are
        optional.
        """
        limit = self._limit(oldest)
        for numbers in (self._by_call[first:], self._open):
            for number in numbers:
                if self._operations[number].called > limit:
                    break
                twin = self._twins.get(number)
                if (
                    not happened >> number & 1
                    and (twin is None or happened >> twin & 1)
                    and not self._before[number] & ~happened
                ):
                    yield number

    def _find_unread(self, reads: Sequence[bytes]) -> list[int]:
        """Return the operations without a reply whose effect no read observed."""
        operations = self._operations
        return [
            number
            for number in self._open
            if operations[number].action is Action.DELETE
            or not any(operations[number].argument in result for result in reads)
        ]

    def _find_twins(self) -> dict[int, int]:
        """Map each unobserved operation to an earlier, interchangeable one, so that only one order is tried.

        Two are interchangeable if they have the same action and value length, because neither value was read.
        """
        newest: dict[tuple[Action, int], int] = {}
        twins: dict[int, int] = {}
        for number in self._unread:
            operation = self._operations[number]
            alike = (operation.action, len(operation.argument))
            if alike in newest:
                twins[number] = newest[alike]
            newest[alike] = number
        return twins

    def _blur(self, value: bytes | None) -> bytes | None:
        """Return `value`, or filler bytes of the same length if it is not a prefix of any read's result.

        Search states that differ only in such unread values are then equal, and are tried only once.
        """
        if value is None or self._filler is None:
            return value
        nearest = bisect_left(self._reads, value)
        if nearest < len(self._reads) and self._reads[nearest].startswith(value):
            return value
        return self._filler * len(value)

    def _limit(self, oldest: int) -> float:
        """Return the earliest reply time of any unapplied operation; none called later can come next."""
        return self._returned(self._by_return[oldest]) if oldest < len(self._by_return) else float("inf")

    def _advance(
        self, happened: int, value: bytes | None, oldest: int, first: int
    ) -> tuple[int, bytes | None, int, int]:
        """Apply every eligible operation that leaves the value unchanged; that never rules out a solution.

        `oldest` and `first` are positions in `_by_return` and `_by_call` before which all operations are
        applied.
        """
        operations, by_call, by_return = self._operations, self._by_call, self._by_return
        while True:
            while oldest < len(by_return) and happened >> by_return[oldest] & 1:
                oldest += 1
            while first < len(by_call) and happened >> by_call[first] & 1:
                first += 1
            before, limit = happened, self._limit(oldest)
            for position in range(first, len(by_call)):
                number = by_call[position]
                if operations[number].called > limit:
                    break
                harmless = operations[number].action in (Action.GET, Action.DELETE)
                if (
                    harmless
                    and not happened >> number & 1
                    and not self._before[number] & ~happened
                    and step(value, operations[number]) == (True, value)
                ):
                    happened |= 1 << number
            if happened == before:
                return happened, value, oldest, first


def _filler(operations: Sequence[Operation]) -> bytes | None:
    """Return a byte value that occurs in no argument or result; None if all 256 occur."""
    used = set[int]()
    for operation in operations:
        used.update(operation.argument)
        if isinstance(operation.result, bytes):
            used.update(operation.result)
    return next((bytes((byte,)) for byte in range(256) if byte not in used), None)


def _longest(reads: Iterable[bytes]) -> list[bytes]:
    """Return the sorted read results that are not a prefix of another one."""
    ordered = sorted(set(reads))
    return [read for read, after in pairwise([*ordered, b""]) if not after.startswith(read)]


def _states_seen(operations: Sequence[Operation], reads: Sequence[bytes]) -> dict[int, bytes] | None:
    """Infer from the reads which value each append must have produced.

    If a read contains a unique appended value, then the key's value right after that append was the read's
    result up to and including the appended value. Returns None if the reads contradict each other, which no
    order can explain.
    """
    unique = _unique([op.argument for op in operations if op.action in (Action.APPEND, Action.PUT)])
    seen: dict[int, bytes] = {}
    for number, operation in enumerate(operations):
        value = operation.argument
        if operation.action is not Action.APPEND or value not in unique:
            continue
        states = {read[: read.index(value) + len(value)] for read in reads if value in read}
        if len(states) > 1 or any(read.count(value) > 1 for read in reads):
            return None
        if states:
            seen[number] = states.pop()
    return seen


def _unique(arguments: Sequence[bytes]) -> set[bytes]:
    """Return the write arguments that a read can contain only if that particular write took effect.

    An argument qualifies if it is not a suffix of another one, provided that all arguments end with the same
    separator and have none inside.
    """
    separator = arguments[0][-1:] if arguments else b""
    if not separator or any(argument.find(separator) != len(argument) - 1 for argument in arguments):
        return set()
    endings = Counter(argument[start:] for argument in arguments for start in range(len(argument)))
    return {argument for argument in arguments if endings[argument] == 1}


def check_key(operations: Sequence[Operation], steps_max: int = STEPS_MAX) -> CheckResult:
    """Check the operations on one key, which must be sorted by call time."""
    return _Search(operations).run(steps_max)
