"""Quorum arithmetic, as pure functions.

A *half* is a set of voters. A configuration has one, or two during joint consensus (thesis 4.3): the old
voters and the new ones. A quorum is a majority of *each* half. Learners are in no half.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from balsadb.raft.types import Configuration, NodeId

type Half = tuple[NodeId, ...]
type Halves = tuple[Half, ...]
"""The voter sets of a configuration, as sorted tuples: one set, or two during joint consensus."""


def halves_of(configuration: Configuration) -> Halves:
    """Return the voter sets that each need a majority: one set, or two during joint consensus."""
    if configuration.outgoing:
        return (configuration.voters, configuration.outgoing)
    return (configuration.voters,)


def agreed_number(halves: Halves, numbers: dict[NodeId, int]) -> int:
    """Return the highest number that a quorum has reached.

    If `numbers` are match indexes, this is the highest index stored on a quorum. If they are ReadIndex
    rounds, it is the newest confirmed round. A voter missing from `numbers` counts as 0.
    """
    agreed = -1
    for half in halves:
        reached = [numbers.get(voter, 0) for voter in half]
        reached.sort()
        # The lower median is the highest number that a majority of these voters has reached.
        number = reached[(len(reached) - 1) // 2]
        if agreed < 0 or number < agreed:
            agreed = number
    return agreed if agreed > 0 else 0


def is_quorum(halves: Halves, agrees: Callable[[NodeId], bool]) -> bool:
    """Tell whether `agrees` is true for a majority of each voter set in `halves`."""
    return all(sum(map(agrees, half)) * 2 > len(half) for half in halves)


def is_quorum_of(halves: Halves, nodes: Iterable[NodeId]) -> bool:
    """Tell whether `nodes` contains a majority of each voter set in `halves`."""
    present = frozenset(nodes)
    for half in halves:  # noqa: SIM110 - faster than a generator
        if 2 * len(present.intersection(half)) <= len(half):
            return False
    return True


def lower_median(values: Iterable[int]) -> int:
    """Return the median, taking the lower middle value of an even count; 0 if `values` is empty."""
    ordered = sorted(values)
    return ordered[(len(ordered) - 1) // 2] if ordered else 0
