"""What the servers have said about themselves. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from balsadb.errors import BalsaError
from balsadb.kv.protocol.shard_map import Newcomer
from balsadb.shards.reports import HOME_REPLACED_REASON

STALE: Final = "it has the old data of a shard that was abandoned"
"""The `error` of such a node. Its replies say nothing about the shard as it is now."""


@dataclass
class Answer:
    """One server's replies to RAFT STATUS and RAFT MEMBERS, or the reason why it did not reply."""

    address: str
    facts: Mapping[str, Any] | None = None
    members: Sequence[Mapping[str, Any]] = ()
    error: str = ""
    """Short reason for the failure, such as `connection refused`."""
    failure: BalsaError | None = None
    """The exception behind `error`."""
    clock_ms: float | None = None
    """The server's clock minus ours."""
    clock_doubt_ms: float = 0.0
    """Uncertainty of `clock_ms`: half the round-trip time."""


@dataclass(frozen=True)
class Cluster:
    """The status replies of one shard, and what follows from them. A cluster without shards is one."""

    answers: Sequence[Answer]
    """Those of its members and of the given addresses, but not of its newcomers."""
    name: str = ""
    """Empty before the first split."""
    databases: tuple[int, ...] = ()
    newcomers: Sequence[tuple[Newcomer, Answer]] = ()
    has_map: bool = False
    """True if a learner that is not to be promoted is a newcomer, or was one."""
    taken: tuple[str, ...] = ()
    """Those of its addresses at which another cluster answers."""

    @cached_property
    def nodes(self) -> dict[int, Answer]:
        """The replies of the nodes that answered, by node id."""
        return {int(answer.facts["id"]): answer for answer in self.answers if answer.facts}

    @cached_property
    def best(self) -> Answer | None:
        """The best-informed reply: that of the newest term's leader, or else of the most up-to-date node."""
        return max((answer for answer in self.answers if answer.facts), key=_knowledge, default=None)

    @property
    def facts(self) -> Mapping[str, Any]:
        """The RAFT STATUS fields of the best-informed node (`best`)."""
        return self.best.facts if self.best is not None and self.best.facts is not None else {}

    @property
    def voters(self) -> set[int]:
        """The ids of the voters; during a joint configuration, both the old and the new ones."""
        return {*self.facts.get("voters", ()), *self.facts.get("outgoing_voters", ())}

    @property
    def learners(self) -> set[int]:
        """The ids of the learners, without the newcomers of other shards."""
        return set(self.facts.get("promote" if self.has_map else "learners", ()))

    @property
    def standby_lags(self) -> dict[int, int | None]:
        """By how many milliseconds each standby is behind at most; None if no node knows."""
        known: dict[int, list[int]] = {node: [] for node in self.facts.get("standbys", ())}
        for _, facts in self.each():
            for node, lag_ms in zip(facts.get("standbys", ()), facts.get("standby_lag_ms", ()), strict=False):
                if node in known and lag_ms >= 0:
                    known[node].append(lag_ms)
        return {node: min(lags, default=None) for node, lags in known.items()}

    @property
    def is_home_replaced(self) -> bool:
        """Tell whether a member has stopped serving because another cluster has replaced home."""
        return any(facts.get("unready") == HOME_REPLACED_REASON for _, facts in self.each())

    @property
    def leader(self) -> int:
        """The leader among the nodes that answered; 0 for none."""
        return int(self.facts["id"]) if self.facts.get("role") == "leader" else 0

    @property
    def majority(self) -> int:
        """The number of voters that form a majority."""
        return len(self.voters) // 2 + 1

    @property
    def lacks_majority(self) -> bool:
        """Tell whether fewer than a majority of the voters answered, and no node knows of a leader."""
        named = any(facts.get("leader") for _, facts in self.each())
        return len(self.voters & set(self.nodes)) < self.majority and not named

    @property
    def presence(self) -> str:
        """A phrase such as "1 of 3 voters answers, and 2 are needed"."""
        there = len(self.voters & set(self.nodes))
        answer = "answers" if there == 1 else "answer"
        return f"{there} of {len(self.voters)} voters {answer}, and {self.majority} are needed"

    def each(self) -> list[tuple[int, Mapping[str, Any]]]:
        """Return the id and the RAFT STATUS fields of each node that answered."""
        return [(node, answer.facts) for node, answer in sorted(self.nodes.items()) if answer.facts]

    def alike(self, *names: str) -> dict[tuple[Any, ...], list[int]]:
        """Group nodes by their values of some status fields. Skip nodes with no value for the first."""
        groups: dict[tuple[Any, ...], list[int]] = {}
        for node, facts in self.each():
            if facts.get(names[0]):
                values = tuple(tuple(v) if isinstance(v, list) else v for v in map(facts.get, names))
                groups.setdefault(values, []).append(node)
        return groups

    def missing(self) -> list[int]:
        """Return the members that did not answer."""
        return sorted((self.voters | self.learners) - set(self.nodes))

    def address_of(self, node: int) -> str:
        """Return a member's client address according to the best-informed node; empty if unknown."""
        told = self.best.members if self.best else ()
        return next((str(m["client_address"]) for m in told if m["id"] == node), "")

    def node_at(self, address: str) -> int:
        """Return the id of the unresponsive member with this client address; 0 if there is none."""
        return next((node for node in self.missing() if self.address_of(node) == address), 0)


def _knowledge(answer: Answer) -> tuple[bool, int, int]:
    facts = answer.facts or {}
    return facts.get("role") == "leader", facts.get("term", 0), facts.get("commit_index", 0)
