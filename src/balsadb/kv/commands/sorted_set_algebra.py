"""ZUNION, ZINTER, ZDIFF and their variants. A plain set counts as having a score of 1 for each member."""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from typing import Final, TypeAlias

from balsadb.kv.commands.arguments import take_integer, take_score
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.operands import Operand, find_operands
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.sets import take_limit, without
from balsadb.kv.commands.sorted_sets import reply_scored, store
from balsadb.kv.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.kv.protocol.scores import score_prefix
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import SET, SORTED_SET
from balsadb.kv.types.btree import ABSENT

_zset = Family("sorted-set")

_BAD_WEIGHT: Final = ErrorReply(b"ERR weight value is not a float")
_Scored = list[tuple[bytes, float]]


def _add(one: float, other: float) -> float:
    total = one + other
    return 0.0 if math.isnan(total) else total  # +inf plus -inf is NaN, which counts as 0


_Aggregate: TypeAlias = Callable[[float, float], float]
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
        if self.operand is None:
            return []
        tree = self.operand.tree()
        if self.scored:
            return [(member, self._weigh(score)) for member, score in tree.item_range()]
        return [(member, self._weigh(1.0)) for member in tree.key_range()]


def _inputs(space: Keyspace, keys: list[bytes]) -> list[_Input]:
    return [_Input(operand) for operand in find_operands(space, keys, (SET, SORTED_SET))]


def _union(space: Keyspace, inputs: list[_Input], aggregate: _Aggregate) -> _Scored:
    found: dict[bytes, float] = {}
    size = 0
    for one in inputs:
        for member, score in one.scored_members():
            size += 0 if member in found else len(member)
            found[member] = aggregate(found[member], score) if member in found else score
        space.check_reply(size)
    return list(found.items())


def _inter(space: Keyspace, inputs: list[_Input], aggregate: _Aggregate) -> _Scored:
    smallest = min(inputs, key=len)
    found: _Scored = []
    lookups = 0
    for member, _ in smallest.scored_members():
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
    return found


def _diff(space: Keyspace, inputs: list[_Input], _: _Aggregate) -> _Scored:
    scores = dict(inputs[0].scored_members())
    left = without(list(scores), [one.operand for one in inputs[1:]], b"ZDIFF")
    return [(member, scores[member]) for member in left]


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

    Return the (member, score) pairs sorted by score, and whether WITHSCORES was given.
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
        elif option == b"WITHSCORES":
            with_scores = True
        elif values[0].upper() in _AGGREGATES:
            aggregate = _AGGREGATES[values[0].upper()]
        else:
            raise CommandFailed(SYNTAX_ERROR)
    looked = sum(map(len, inputs)) if command == b"ZUNION" else min(map(len, inputs))
    space.check_items(len(inputs[0]) if command == b"ZDIFF" else looked, name.upper(), b"smaller sets")
    members = _HOW[command](space, inputs, aggregate)
    return sorted(members, key=lambda item: score_prefix(item[1]) + item[0]), with_scores


def _tell(command: bytes, space: Keyspace, argv: list[bytes]) -> Reply:
    members, with_scores = _combine(command, space, argv, 1, False)
    return reply_scored(members, with_scores)


def _store(command: bytes, space: Keyspace, argv: list[bytes]) -> Reply:
    return store(space, argv[1], _combine(command, space, argv, 2, True)[0], argv[0].lower())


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
    space.check_items(min(map(len, inputs)), b"ZINTERCARD", b"smaller sets")
    found = len(_inter(space, inputs, _add))
    return min(found, limit) if limit else found


COMMANDS: Final = _zset.commands
