"""ZUNION, ZINTER, ZDIFF and their variants. A plain set counts as having a score of 1 for each member."""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer, take_score
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.sets.members import take_limit
from balsadb.kv.commands.sets.operands import Operand, Union, find_operands, without
from balsadb.kv.commands.sorted_sets.members import reply_scored, store
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import SET, SORTED_SET
from balsadb.kv.types.btree import ABSENT
from balsadb.kv.types.long_lists import convert, derive, release, sort
from balsadb.kv.types.sorted_sets import BY_MEMBER, BY_SCORE
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ErrorReply, Reply

_zset = Family("sorted-set")

_BAD_WEIGHT: Final = ErrorReply(b"ERR weight value is not a float")
_Scored = list[tuple[bytes, float]]


def _add(one: float, other: float) -> float:
    total = one + other
    return 0.0 if math.isnan(total) else total  # +inf plus -inf is NaN, which counts as 0


type _Aggregate = Callable[[float, float], float]
_AGGREGATES: Final[dict[bytes, _Aggregate]] = {b"SUM": _add, b"MIN": min, b"MAX": max}


class _Input:
    """One input set with its weight."""

    __slots__ = ("operand", "scored", "weight")

    def __init__(self, operand: Operand | None) -> None:
        self.operand = operand
        """The input set or sorted set; None if its key does not exist."""
        self.scored = operand is not None and operand.kind == SORTED_SET
        self.weight = 1.0

    def __len__(self) -> int:
        return 0 if self.operand is None else self.operand.count

    def score(self, member: bytes) -> float | None:
        """Return the weighted score of a member; None if the member is not in this input."""
        if self.operand is None or (found := self.operand.tree().get(member)) is ABSENT:
            return None
        return self._weigh(found if self.scored else 1.0)

    def _weigh(self, score: float) -> float:
        weighted = score * self.weight
        return 0.0 if math.isnan(weighted) else weighted  # 0 times infinity is NaN, which counts as 0

    def scored_members(self) -> _Scored:
        """Return all members with their weighted scores."""
        return [] if self.operand is None else self.operand.tree().read(0, None, self._show)

    def _show(self, members: list[bytes], scores: list[Any]) -> _Scored:
        if not self.scored or self.weight != 1.0:
            scores = [self._weigh(score) for score in scores or [1.0] * len(members)]
        return list(zip(members, scores, strict=True))


def _inputs(space: Keyspace, keys: list[bytes]) -> list[_Input]:
    operands = find_operands(space, keys, (SET, SORTED_SET))
    return convert(space.meter, operands, lambda some: [_Input(operand) for operand in some])


def _sizes(space: Keyspace, inputs: list[_Input]) -> list[int]:
    return derive(space.meter, inputs, lambda some: [len(one) for one in some])


def _union(space: Keyspace, inputs: list[_Input], aggregate: _Aggregate) -> _Scored:
    union, meter = Union(space, 0), space.meter
    for one in inputs:
        union.add(one.scored_members())
        meter.add(1)
    # The sort is stable, so a member's scores are aggregated in the order of the inputs.
    pairs = sort(meter, union.items, BY_MEMBER)
    found: _Scored = []
    for pair in pairs:
        if found and found[-1][0] == pair[0]:
            found[-1] = pair[0], aggregate(found[-1][1], pair[1])
        else:
            found.append(pair)
        meter.add(1)
    release(meter, pairs)
    return found


def _inter(space: Keyspace, inputs: list[_Input], aggregate: _Aggregate) -> _Scored:
    sizes = _sizes(space, inputs)
    candidates = inputs[sizes.index(min(sizes))].scored_members()
    found: _Scored = []
    lookups = 0
    for member, _ in candidates:
        space.check_lookups(lookups, b"ZINTER")
        total: float | None = None
        for one in inputs:
            lookups += 1
            score = one.score(member)
            if score is None:
                break
            total = score if total is None else aggregate(total, score)
        else:
            assert total is not None
            found.append((member, total))
    release(space.meter, candidates)
    return found


def _diff(space: Keyspace, inputs: list[_Input], _: _Aggregate) -> _Scored:
    others = derive(space.meter, inputs[1:], lambda some: [one.operand for one in some])
    return without(inputs[0].scored_members(), others, b"ZDIFF", 0)


_HOW: Final = {b"ZUNION": _union, b"ZINTER": _inter, b"ZDIFF": _diff}


def _take_keys(argv: list[bytes], at: int, name: bytes) -> list[bytes]:
    """Parse `numkeys key [key ...]`, starting at `argv[at]`."""
    number = take_integer(argv[at])
    if number < 1:
        raise CommandFailed(ErrorReply(b"ERR at least 1 input key is needed for '%b' command" % name))
    if number > len(argv) - at - 1:
        raise CommandFailed(SYNTAX_ERROR)
    return argv[at + 1 : at + 1 + number]


def _combine(
    command: bytes, space: Keyspace, argv: list[bytes], at: int, storing: bool
) -> tuple[_Scored, bool]:
    """Run ZUNION, ZINTER or ZDIFF, whose `numkeys` is `argv[at]`.

    Return the (member, score) pairs sorted by member, and whether WITHSCORES was given.
    """
    name = command.lower() + (b"store" if storing else b"")
    keys = _take_keys(argv, at, name)
    number, words = len(keys), argv[at + 1 + len(keys) :]
    inputs = _inputs(space, keys)
    with_scores = False
    aggregate: _Aggregate = _add
    counts = {} if command == b"ZDIFF" else {b"WEIGHTS": number, b"AGGREGATE": 1}
    for option, values in each_option(words, counts if storing else {**counts, b"WITHSCORES": 0}):
        if option == b"WEIGHTS":
            for one, word in zip(inputs, values, strict=True):
                one.weight = take_score(word, _BAD_WEIGHT)
                space.meter.add(1)
        elif option == b"WITHSCORES":
            with_scores = True
        elif values[0].upper() in _AGGREGATES:
            aggregate = _AGGREGATES[values[0].upper()]
        else:
            raise CommandFailed(SYNTAX_ERROR)
    sizes = _sizes(space, inputs)
    looked = sum(sizes) if command == b"ZUNION" else sizes[0] if command == b"ZDIFF" else min(sizes)
    space.check_items(looked, name.upper(), b"smaller sets")
    members = _HOW[command](space, inputs, aggregate)
    release(space.meter, inputs)
    return members, with_scores


def _tell(command: bytes, space: Keyspace, argv: list[bytes]) -> Reply:
    members, with_scores = _combine(command, space, argv, 1, False)
    return reply_scored(space, sort(space.meter, members, BY_SCORE), with_scores)


def _store(command: bytes, space: Keyspace, argv: list[bytes]) -> Reply:
    members, _ = _combine(command, space, argv, 2, True)
    if not space.features.bulk_changes:
        # Insert in score order, as older versions do, so that all replicas build the same pages.
        members = sort(space.meter, members, BY_SCORE)
    return store(space, argv[1], members, argv[0].lower())


for _command, _since, _what in (
    (b"ZUNION", "2.0.0", "the union of sorted sets"),
    (b"ZINTER", "2.0.0", "the intersection of sorted sets"),
    (b"ZDIFF", "6.2.0", "the difference between the first sorted set and the others"),
):
    _options = "" if _command == b"ZDIFF" else " [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX]"
    _zset.command(
        _command.decode(),
        -3,
        "6.2.0",
        "readonly movablekeys",
        "1#:RO access",
        f"numkeys key [key ...]{_options} [WITHSCORES]",
        f"Return {_what}",
        handler=partial(_tell, _command),
    )
    _zset.command(
        _command.decode() + "STORE",
        -4,
        _since,
        "write denyoom movablekeys",
        "1:OW update; 2#:RO access",
        f"destination numkeys key [key ...]{_options}",
        f"Store {_what}, and return its size",
        handler=partial(_store, _command),
    )


@_zset.command(
    "ZINTERCARD", -3, "7.0.0", "readonly movablekeys", "1#:RO access", "numkeys key [key ...] [LIMIT limit]"
)
def zintercard(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the size of the intersection of sorted sets, counting up to an optional limit."""
    inputs = _inputs(space, _take_keys(argv, 1, b"zintercard"))
    limit = take_limit(argv, 2 + len(inputs))
    space.check_items(min(_sizes(space, inputs)), b"ZINTERCARD", b"smaller sets")
    members = _inter(space, inputs, _add)
    found = len(members)
    release(space.meter, members)
    return min(found, limit) if limit else found


COMMANDS: Final = _zset.commands
