"""What the nodes' answers say about an upgrade."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from balsadb.cli.answers import Answer, Cluster
from balsadb.kv.protocol.features import first_release, is_held


@dataclass(frozen=True)
class Member:
    """One node. The levels are None if it does not answer."""

    shard: str
    address: str
    id: int | None = None
    version: str = ""
    level: int | None = None
    supported_level: int | None = None
    is_leader: bool = False
    is_ready: bool = False
    error: str = ""

    def __str__(self) -> str:
        node = self.address if self.id is None else f"node {self.id}"
        return f"{node} of shard {self.shard}" if self.shard else node


def list_members(groups: Sequence[Cluster]) -> list[Member]:
    """Return the members of all shards and the nodes that wait for a split, but no other addresses."""
    members = []
    for group in groups:
        ids = {*group.voters, *group.facts.get("learners", ())} - {one.id for one, _ in group.newcomers}
        silent = {node: group.address_of(node) for node in sorted(ids - set(group.nodes))}
        answers = {node: group.nodes[node] for node in sorted(ids - set(silent))}
        answers |= {one.id: answer for one, answer in group.newcomers}
        members += [_member(group.name, node, answer) for node, answer in answers.items()]
        members += [Member(group.name, address, node, error="no answer") for node, address in silent.items()]
        if not ids:
            members += [_member(group.name, None, answer) for answer in group.answers]
    return members


def _member(shard: str, node: int | None, answer: Answer) -> Member:
    facts = answer.facts
    if facts is None:
        return Member(shard, answer.address, node, error="no answer")
    return Member(
        shard,
        answer.address,
        node,
        str(facts.get("version", "")),
        facts.get("feature_level"),
        facts.get("supported_level"),
        facts.get("role") == "leader",
        bool(facts.get("ready")),
    )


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
        # A new node passes through older levels as it replays the log, and is not ready meanwhile.
        told = [one for one in self.members if one.is_ready] or self.members
        return any(is_held(one.level or 0, one.supported_level or 0) for one in told)

    @property
    def can_go_back(self) -> bool | None:
        """Tell whether the data is still at an earlier release's level; None if that is unknown."""
        if self.level is not None and self.level == self.target:
            return False
        # Any other node may have missed the entry that raised the level.
        led = {one.shard for one in self.members if one.is_leader and one.is_ready}
        return True if self.level is not None and led == {one.shard for one in self.members} else None

    def without(self, shards: Sequence[str]) -> Upgrade:
        """Return the state of the other shards."""
        return Upgrade([one for one in self.members if one.shard not in shards])

    def obstacles(self) -> list[str]:
        """Return why the upgrade can't be finished now."""
        return [
            f"{one} does not answer" if one.error else f"{one} still runs {one.version}"
            for one in self.members
            if one.error or one.supported_level is None or one.supported_level != self.target
        ]

    def describe(self) -> str:
        """Return the state, and what to do next."""
        if self.level is None:
            return "no node tells its feature level"
        oldest = first_release(self.level)
        first = "upgrade and start all nodes, and then " if self.obstacles() else ""
        if self.is_finished:
            return f"the upgrade is finished: feature level {self.level}; all nodes need {oldest} or later"
        if self.can_go_back is False:
            return (
                f"feature level {self.level} has not reached all nodes; {first}repeat balsadb upgrade finish"
            )
        if self.can_go_back is None:
            return (
                "without a leader in each shard it is unknown whether the upgrade was finished; don't go back"
            )
        return (
            f"the upgrade is not finished: feature level {self.level} of {self.target}; "
            f"nodes can go back to {oldest}. To finish it, {first}run balsadb upgrade finish"
        )
