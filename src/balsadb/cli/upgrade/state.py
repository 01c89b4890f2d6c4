"""What the nodes' answers say about an upgrade."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from balsadb.cli.shard.overview import Group
from balsadb.kv.protocol.features import FIRST_RELEASES, is_held


@dataclass(frozen=True)
class Member:
    """One node. The levels are None if it does not answer, or runs a release before 0.6.0."""

    shard: str
    address: str
    id: int | None = None
    version: str = ""
    level: int | None = None
    supported_level: int | None = None
    is_leader: bool = False
    error: str = ""

    def __str__(self) -> str:
        node = self.address if self.id is None else f"node {self.id}"
        return f"{node} of shard {self.shard}" if self.shard else node


def list_members(groups: Sequence[Group]) -> list[Member]:
    """Return the nodes of all shards, with those that wait for a split."""
    return [
        Member(
            group.name,
            answer.address,
            facts.get("id"),
            str(facts.get("version", "")),
            facts.get("feature_level"),
            facts.get("supported_level"),
            facts.get("role") == "leader",
            "" if facts else answer.error or "no answer",
        )
        for group in groups
        for answer in (*group.answers, *(answer for _, answer in group.newcomers))
        for facts in [answer.facts or {}]
    ]


@dataclass(frozen=True)
class Upgrade:
    """The state of an upgrade in all shards."""

    members: Sequence[Member]

    @property
    def level(self) -> int | None:
        """The highest feature level that any node has applied; None if none tells."""
        return max((one.level for one in self.members if one.level is not None), default=None)

    @property
    def target(self) -> int | None:
        """The highest feature level that any node supports."""
        return max((one.supported_level for one in self.members if one.supported_level), default=None)

    @property
    def silent_shards(self) -> list[str]:
        """The shards of which no node answers."""
        answering = {one.shard for one in self.members if not one.error}
        return sorted({one.shard for one in self.members} - answering)

    @property
    def is_finished(self) -> bool:
        """Tell whether all shards, on each node that answers, are at the newest level that any supports."""
        levels = {one.level for one in self.members if not one.error}
        return self.target is not None and levels == {self.target} and not self.silent_shards

    @property
    def is_pending(self) -> bool:
        """Tell whether a node waits at a level for the upgrade to be finished."""
        return any(is_held(one.level or 0, one.supported_level or 0) for one in self.members)

    @property
    def can_go_back(self) -> bool | None:
        """Tell whether the data is still at an earlier release's level; None if that is unknown."""
        if self.level is not None and self.level == self.target:
            return False
        return None if self.level is None or self.silent_shards else True

    def obstacles(self) -> list[str]:
        """Return why the upgrade can't be finished now."""
        return [
            f"{one} does not answer ({one.error})" if one.error else f"{one} still runs {one.version}"
            for one in self.members
            if one.error or one.supported_level is None or one.supported_level != self.target
        ]

    def describe(self) -> str:
        """Return the state, and what to do next."""
        if self.level is None:
            return "no node runs 0.6.0 or later, so none tells its feature level"
        oldest = FIRST_RELEASES.get(self.level, "the release that supports it")
        if self.is_finished:
            return f"the upgrade is finished: feature level {self.level}; all nodes need {oldest} or later"
        if self.can_go_back is False:
            return f"feature level {self.level} has not reached all nodes; repeat balsadb upgrade finish"
        back = f"nodes can go back to {oldest}" if self.can_go_back else "a shard does not tell its level"
        first = "upgrade and start all nodes, and then " if self.obstacles() else ""
        return (
            f"the upgrade is not finished: feature level {self.level} of {self.target}; {back}. "
            f"To finish it, {first}run balsadb upgrade finish"
        )
