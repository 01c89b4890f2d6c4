"""A sorted set: members with scores, found by member and by rank.

The first tree maps members to scores. The second tree orders the members by rank and has no values: each key
is the score, in 8 order-preserving bytes (`kv.protocol.scores`), followed by the member.
"""

from __future__ import annotations

from operator import itemgetter
from typing import Any, Final

from balsadb.kv.protocol.scores import SCORE_BYTES, score_of, score_prefix
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import ABSENT, Tree
from balsadb.kv.types.long_lists import convert, release, sort

TREES: Final = 2
BY_MEMBER: Final = itemgetter(0)
BY_SCORE: Final = itemgetter(1)
"""`BY_MEMBER` and `BY_SCORE` are sort keys for (member, score) pairs."""


def show_names(rank_keys: list[bytes], _: list[Any]) -> list[bytes]:
    """Extract the members from keys of the rank tree (a `Show` function)."""
    return [key[SCORE_BYTES:] for key in rank_keys]


def show_scored(rank_keys: list[bytes], _: list[Any]) -> list[tuple[bytes, float]]:
    """Extract (member, score) pairs from keys of the rank tree (a `Show` function)."""
    return [(key[SCORE_BYTES:], score_of(key)) for key in rank_keys]


def _rank_keys(pairs: list[tuple[bytes, float]]) -> list[bytes]:
    return [score_prefix(score) + member for member, score in pairs]


class SortedSet:
    """A view of one sorted set, which keeps its member tree and its rank tree consistent."""

    __slots__ = ("_space", "members", "ranks")

    def __init__(self, space: RecordSpace, collection: Collection) -> None:
        self._space = space
        self.members = Tree(space, collection, 0)
        self.ranks = Tree(space, collection, 1)

    def __len__(self) -> int:
        """Return the number of members."""
        return len(self.members)

    def score(self, member: bytes) -> float | None:
        """Return the score of a member, or None."""
        found = self.members.get(member)
        return None if found is ABSENT else found

    def rank(self, member: bytes) -> int | None:
        """Return the rank of a member, or None."""
        score = self.score(member)
        return None if score is None else self.ranks.rank(score_prefix(score) + member)

    def put(self, member: bytes, score: float) -> float | None:
        """Set the score of a member; return the old score, or None if the member is new."""
        former = self.members.put(member, score)
        if former is ABSENT:
            self.ranks.add(score_prefix(score) + member)
            return None
        if former != score:
            self.ranks.pop(score_prefix(former) + member)
            self.ranks.add(score_prefix(score) + member)
        return former  # type: ignore[no-any-return]

    def fill(self, pairs: list[tuple[bytes, float]]) -> None:
        """Add distinct members with their scores to an empty sorted set. May overwrite or empty `pairs`."""
        meter = self._space.meter
        if not self._space.features.bulk_changes:
            # Insert in the given order, as older versions do, so that all replicas build the same pages.
            for member, score in pairs:
                self.put(member, score)
            return
        pairs = sort(meter, pairs, BY_MEMBER)
        self.members.fill(pairs)
        keys = sort(meter, convert(meter, pairs, _rank_keys))
        self.ranks.extend(keys, [])
        release(meter, keys)

    def pop(self, member: bytes) -> float | None:
        """Remove a member; return its score, or None if there is no such member."""
        former = self.members.pop(member)
        if former is ABSENT:
            return None
        self.ranks.pop(score_prefix(former) + member)
        return former  # type: ignore[no-any-return]

    def cut_out(self, start: int, found: list[tuple[bytes, float]]) -> None:
        """Remove the members `found`, which must be the result of `by_rank` from rank `start` on."""
        self.ranks.remove(start, len(found))
        for member, _ in found:
            self.members.pop(member)

    def remove_range(self, start: int, count: int, by_name: bool) -> None:
        """Remove `count` members from index `start` on, in rank order, or lexicographic if `by_name`."""
        ordered = self.members if by_name else self.ranks
        for keys, scores in ordered.chunks(start, count):
            for at, key in enumerate(keys):
                if by_name:
                    self.ranks.pop(score_prefix(scores[at]) + key)
                else:
                    self.members.pop(key[SCORE_BYTES:])
        ordered.remove(start, count)

    def outside(self, start: int, count: int, by_name: bool, most_bytes: int) -> list[tuple[bytes, float]]:
        """Return the (member, score) pairs that `remove_range` would leave.

        Return an empty list instead if their tree keys take more than `most_bytes` in total.
        """
        ordered = self.members if by_name else self.ranks
        names: list[bytes] = []
        for first, length in (0, start), (start + count, len(self) - start - count):
            for keys, values in ordered.chunks(first, length):
                most_bytes -= sum(len(key) for key in keys)
                if most_bytes < 0:
                    return []
                names += keys if by_name else show_names(keys, values)
        # Take the scores from the member tree, since the rank tree stores the score -0.0 as 0.0.
        return [(name, self.members.get(name)) for name in names]

    def by_rank(self, start: int, count: int) -> list[tuple[bytes, float]]:
        """Return up to `count` members from rank `start` on, with their scores."""
        return self.ranks.read(start, count, show_scored)

    def below(self, score: float, included: bool) -> int:
        """Return how many members have a score below `score`, or with `included` at most `score`."""
        prefix = score_prefix(score)
        return self.ranks.rank(end_of(prefix) if included else prefix)
