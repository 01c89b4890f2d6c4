"""Decides which new shard takes which slots when a database is spread to several."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class Step(NamedTuple):
    """One spread."""

    name: str
    parent: str
    slots: range


def plan_spreads(slots: Mapping[str, range], names: Sequence[str], hosts: Mapping[str, str]) -> list[Step]:
    """Return the spreads that each halve a largest shard, given the `slots` of the existing ones.

    `hosts` has the shard that the nodes of a name copy. That becomes their parent if possible, because they
    would have to copy any other from the start.
    """
    parts = dict(slots)
    left = list(names)
    steps = []
    while left:
        name, parent = min(
            ((name, parent) for name in left for parent in parts),
            key=lambda pair: (
                -len(parts[pair[1]]),
                hosts.get(pair[0]) != pair[1],
                left.index(pair[0]),
                parts[pair[1]].start,
            ),
        )
        half = len(parts[parent]) // 2
        parts[name] = parts[parent][half:]
        parts[parent] = parts[parent][:half]
        left.remove(name)
        steps.append(Step(name, parent, parts[name]))
    return steps


def slots_after(slots: Mapping[str, range], steps: Sequence[Step]) -> dict[str, range]:
    """Return the slots of all shards after some spreads."""
    parts = dict(slots)
    for step in steps:
        parts[step.name] = step.slots
        parts[step.parent] = range(parts[step.parent].start, step.slots.start)
    return parts
