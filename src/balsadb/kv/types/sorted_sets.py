"""A sorted set: members with scores, found by member and by rank.

The first tree maps members to scores. The second tree orders the members by rank and has no values: each key
is the score, in 8 order-preserving bytes (`kv.protocol.scores`), followed by the member.
"""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.protocol.scores import SCORE_BYTES, score_of, score_prefix
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import ABSENT, Tree

TREES: Final = 2


def show_names(rank_keys: list[bytes], _: list[Any]) -> list[bytes]:
    """The `Show` of the members of the rank tree."""
    return [key[SCORE_BYTES:] for key in rank_keys]


def show_scored(rank_keys: list[bytes], _: list[Any]) -> list[tuple[bytes, float]]:
    """The `Show` of the members of the rank tree with their scores."""
    return [(key[SCORE_BYTES:], score_of(key)) for key in rank_keys]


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
        """Remove `count` members from position `start` on, in the order of their ranks or of their names."""
        ordered, effects = self.members if by_name else self.ranks, self._space.effects
        noted = len(effects)
        for keys, scores in ordered.chunks(start, count):
            for at, key in enumerate(keys):
                if by_name:
                    self.ranks.pop(score_prefix(scores[at]) + key)
                else:
                    self.members.pop(key[SCORE_BYTES:])
            del effects[noted:]  # the checksum covers the range, which implies its members
        ordered.remove(start, count)

    def by_rank(self, start: int, count: int) -> list[tuple[bytes, float]]:
        """Return up to `count` members from rank `start` on, with their scores."""
        return self.ranks.read(start, count, show_scored)

    def below(self, score: float, included: bool) -> int:
        """Return how many members have a score below `score`, or with `included` at most `score`."""
        prefix = score_prefix(score)
        return self.ranks.rank(end_of(prefix) if included else prefix)
