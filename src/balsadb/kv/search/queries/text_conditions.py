"""The conditions on words, and on their positions. `evaluation` decides them."""

from __future__ import annotations

from typing import Final

from balsadb.kv.search.indexes.schema import TEXT, Schema
from balsadb.kv.search.indexes.terms import WORD_END, undivided_in
from balsadb.kv.search.queries.conditions import AllOf, AnyOf, Condition, Not, Optional, Terms
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.work_meter import WorkMeter

ANY_SLOP: Final = 2**62


class Word(Terms):
    """A word of a query, in any of its forms and fields. They are scored as one word."""

    has_words = True


class Near(AllOf):
    """An intersection whose words have at most `slop` others between them, in all."""

    def __init__(
        self,
        parts: list[Condition],
        slop: int,
        in_order: bool,
        weight: float = 1.0,
        is_one_word: bool = False,
    ) -> None:
        super().__init__(parts, weight)
        self.slop = slop
        self.in_order = in_order
        self.is_one_word = is_one_word
        """Whether its parts are those of one undivided word."""
        self.starts: list[list[Word]] = []
        """The alternatives for the first part of each undivided word."""
        self.counts_undivided = False
        """Whether it is also met if `starts` begin undivided words with at most `slop` such between them."""
        self.partless: list[Word] = []
        """The undivided words among `starts` that have no parts, and so the position of the next word."""


class Parts(AllOf):
    """The words into which the tokenizer divides one word of a query."""

    def __init__(self, parts: list[Condition], inflected: Word | None = None) -> None:
        super().__init__(parts)
        self.inflected = inflected or Word([])
        """The other forms of the undivided word."""


class Pattern(AnyOf):
    """A parameter or a word with `*` or `%`, divided or not. It has the position of its first part."""


class Dispensable(Word):
    """An undivided word of punctuation and stop words. It is dropped from an intersection with others."""


class Characters(AllOf):
    """Adjacent characters that are indexed in pairs. They take one position more than the pairs."""

    def __init__(self, pairs: list[Condition]) -> None:
        super().__init__([Near(pairs, 0, True)] if len(pairs) > 1 else pairs)
        self.pairs = pairs


class Symbol(AllOf):
    """The word for a symbol, whose position is not that in the text."""


def continuations(schema: Schema) -> Word:
    """Return what is at each position at which no undivided word begins."""
    terms = [undivided_in(at) + WORD_END for at, field in enumerate(schema.fields) if field.type == TEXT]
    return Word((term, end_of(term)) for term in terms)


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


def alternatives(condition: Condition, meter: WorkMeter, first_parts: bool = False) -> list[Word] | None:
    """If a condition is a word or a union of words, return those. A divided one may give its first part."""
    found = []
    left = [condition]
    while left:
        meter.add(1)
        if isinstance(one := left.pop(), Word):
            found.append(one)
        elif isinstance(one, Pattern):
            firsts = [part.parts[0] if isinstance(part, Near) else part for part in one.parts]
            found += [word for part in firsts for word in alternatives(part, meter, True) or ()]
        elif first_parts and (
            isinstance(one, (Parts, Characters)) or (isinstance(one, Near) and one.is_one_word)
        ):
            left.append(one.pairs[0] if isinstance(one, Characters) else one.parts[0])
        elif isinstance(one, Symbol):
            return None
        elif isinstance(one, AnyOf) or (isinstance(one, AllOf) and len(one.parts) == 1):
            left += one.parts
        else:
            return None
    return found
