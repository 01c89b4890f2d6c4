"""Decides which leader moves next, so that all machines lead about equally many shards."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Final, NamedTuple

STEADY_MS: Final = 15_000
"""A node gets a leadership only after it has been fit for this long."""
STEADY_MS_MAX: Final = 64 * STEADY_MS
"""That time doubles, up to this, whenever its machine loses a leadership that it was given."""
FORGIVEN_MS: Final = 3_600_000
"""After this long without such a loss, it is `STEADY_MS` again."""


class Placement(NamedTuple):
    """The machine that leads a shard, and the others that could."""

    leader: str
    candidates: tuple[str, ...] = ()


class Move(NamedTuple):
    """A shard, and the machine that is to lead it."""

    shard: str
    to: str


def choose_move(shards: Mapping[str, Placement]) -> Move | None:
    """Return the next move toward the most even placement; None if that is reached. Later shards move first.

    A *chain* of moves, each from the machine at which the one before ends, helps if its first machine leads
    at least two shards more than its last. This returns the last move of a shortest one. So each move either
    evens the counts or leaves a shorter chain, and the moves come to an end.
    """
    counts = Counter(one.leader for one in shards.values())
    moves = [Move(shard, to) for shard, one in reversed(list(shards.items())) for to in one.candidates]
    heaviest = counts.copy()  # by machine: the highest count at the start of a chain that ends there
    while moves:
        gains = {move: heaviest[shards[move.shard].leader] - counts[move.to] for move in moves}
        best = max(moves, key=gains.__getitem__)
        if gains[best] >= 2:
            return best
        before = heaviest.copy()
        for move in moves:
            heaviest[move.to] = max(heaviest[move.to], before[shards[move.shard].leader])
        if heaviest == before:
            break
    return None


class Planner:
    """Applies `choose_move` to a series of observations, and leaves out the machines that come and go."""

    def __init__(self) -> None:
        self._leaders: dict[str, str] = {}
        """The last known leader of each shard. It still counts while the shard is silent."""
        self._possible_ms: dict[Move, int] = {}
        """Since when each move has been possible."""
        self._given: dict[str, str] = {}
        """The machine to which each shard was moved."""
        self._losses: dict[str, tuple[int, int]] = {}
        """For a machine that has lost such a shard: when, and how long its nodes must now be fit."""

    def interrupt(self) -> None:
        """Note a gap in the observations, in which any node may have failed."""
        self._possible_ms.clear()

    def plan(self, seen: Mapping[str, Placement], now_ms: int) -> Move | None:
        """Take the shards whose leaders have answered, and return the move to make now, if any."""
        self._leaders |= {shard: one.leader for shard, one in seen.items()}
        self._note_losses(now_ms)
        possible = [Move(shard, to) for shard, one in seen.items() for to in one.candidates]
        self._possible_ms = {move: self._possible_ms.get(move, now_ms) for move in possible}
        shards = {shard: Placement(leader) for shard, leader in self._leaders.items() if shard not in seen}
        for shard, one in seen.items():
            steady = [to for to in one.candidates if self._is_steady(Move(shard, to), now_ms)]
            shards[shard] = Placement(one.leader, tuple(steady))
        move = choose_move(shards)
        if move is not None:
            self._given[move.shard] = self._leaders[move.shard] = move.to
        return move

    def _note_losses(self, now_ms: int) -> None:
        self._losses = {at: loss for at, loss in self._losses.items() if now_ms < loss[0] + FORGIVEN_MS}
        lost = [shard for shard, machine in self._given.items() if self._leaders[shard] != machine]
        for machine in {self._given.pop(shard) for shard in lost}:
            _, steady_ms = self._losses.get(machine, (0, STEADY_MS))
            self._losses[machine] = now_ms, min(2 * steady_ms, STEADY_MS_MAX)

    def _is_steady(self, move: Move, now_ms: int) -> bool:
        since_ms = self._possible_ms[move]
        lost_ms, steady_ms = self._losses.get(move.to, (since_ms, STEADY_MS))
        return now_ms >= max(since_ms, lost_ms) + steady_ms
