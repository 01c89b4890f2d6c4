"""The conditions on words, and on their positions. Only `evaluation` decides them: a row has no words."""

from __future__ import annotations

from typing import Final

from balsadb.kv.search.conditions import AllOf, AnyOf, Condition, Not, Optional, Terms
from balsadb.kv.store.work_meter import WorkMeter

ANY_SLOP: Final = 2**62


class Word(Terms):
    """A word of a query, in any of its forms and fields. They are scored as one word."""

    has_words = True


class Near(AllOf):
    """An intersection whose words have at most `slop` others between them, in all."""

    def __init__(self, parts: list[Condition], slop: int, in_order: bool, weight: float = 1.0) -> None:
        super().__init__(parts, weight)
        self.slop = slop
        self.in_order = in_order


class Characters(AllOf):
    """Adjacent characters that are indexed in pairs. They take one position more than the pairs."""

    def __init__(self, pairs: list[Condition]) -> None:
        super().__init__([Near(pairs, 0, True)] if len(pairs) > 1 else pairs)
        self.pairs = pairs


class Symbol(AllOf):
    """The word for a symbol, whose position is not that in the text."""


def placed_words(near: Near, meter: WorkMeter) -> tuple[list[list[Word]], int]:
    """Return the alternatives for each word whose position counts, and the greatest distance between two."""
    placed: list[list[Word]] = []
    gaps: list[bool] = []
    for part in near.parts:
        inner = part
        while isinstance(inner, AllOf) and len(inner.parts) == 1 and not isinstance(inner, Characters):
            inner = inner.parts[0]
        members = inner.pairs if isinstance(inner, Characters) else [part]
        if some := [words for one in members if (words := alternatives(one, meter)) is not None]:
            placed += some
            gaps.append(isinstance(inner, Characters))
    between = sum(gaps[:-1]) if near.in_order else min(sum(gaps), len(gaps) - 1)
    return placed, near.slop + len(placed) - 1 + between


def words_among(condition: Condition, meter: WorkMeter) -> list[Word]:
    """Return each word of a condition once."""
    found: dict[Word, None] = {}
    left = [condition]
    while left:
        meter.add(1)
        if isinstance(one := left.pop(), Word):
            found[one] = None
        elif isinstance(one, (Not, Optional)):
            left.append(one.inner)
        elif isinstance(one, (AllOf, AnyOf)) and one.has_words:
            left += one.parts
    return list(found)


def alternatives(condition: Condition, meter: WorkMeter) -> list[Word] | None:
    """If a condition is a word or a union of words, return those."""
    found = []
    left = [condition]
    while left:
        meter.add(1)
        if isinstance(one := left.pop(), Word):
            found.append(one)
        elif isinstance(one, Symbol):
            return None
        elif isinstance(one, AnyOf) or (isinstance(one, AllOf) and len(one.parts) == 1):
            left += one.parts
        else:
            return None
    return found
