"""Home's leader spreads the leaders of all shards over the machines.

In each round it asks every voter for its `Standing`, and orders at most one transfer. A *machine* is the host
in a node's client address.
"""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import Final, NamedTuple

from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.protocol.reply import Reply
from balsadb.shards.placement import Placement, Planner
from balsadb.shards.reports import ASK_FOR_REPORT, Standing, read_report
from balsadb.shards.surroundings import Surroundings

PAUSE_MS: Final = 2_000
"""The pause between two rounds, in which a transfer ends."""
ASK_SECONDS: Final = 2.0


class _Voter(NamedTuple):
    """One answer of a round."""

    address: str
    applied_index: int
    standing: Standing


class _Round:
    """The questions to all voters, and their answers."""

    def __init__(self, shards: ShardMap) -> None:
        self._shards = shards
        self.unasked = [(one.key, address) for one in shards.shards for address in one.servers]
        self.missing = len(self.unasked)
        self.voters: dict[str, list[_Voter]] = {one.key: [] for one in shards.shards}

    def take(self, key: str, address: str, reply: Reply) -> None:
        """Note an answer, unless it is that of another shard or cluster."""
        self.missing -= 1
        report = read_report(reply)
        if report is None or (report.map.family, report.map.own) != (self._shards.family, key):
            return
        if report.standing is not None and not report.map.is_outdated_by(self._shards):
            self.voters[key].append(_Voter(address, report.applied_index, report.standing))

    def leader(self, key: str) -> _Voter | None:
        """Return the leader of a shard's newest term, if it has answered."""
        voters = self.voters.get(key, [])
        newest = max(voters, key=lambda one: (one.standing.term, one.standing.is_leader), default=None)
        return newest if newest is not None and newest.standing.is_leader else None

    def has_kept_up(self, key: str, later: _Voter) -> bool:
        """Tell whether a voter has not restarted since this round, and has applied what any had by then."""
        voters = self.voters.get(key, [])
        processes = [(one.standing.id, one.standing.boot) for one in voters]
        is_same = (later.standing.id, later.standing.boot) in processes
        return is_same and all(later.applied_index >= one.applied_index for one in voters)


class Balancer:
    """Keeps nothing that matters for long, so any leader of home can take over."""

    def __init__(self, surroundings: Surroundings) -> None:
        self._surroundings = surroundings
        self._planner = Planner()
        self._term = 0
        self._due_ms = 0
        self._round: _Round | None = None
        self._previous = _Round(ShardMap())

    def lead(self, shards: ShardMap, term: int, now_ms: int) -> None:
        """Ask one more node, so that many shards cause no burst of work, or end the round."""
        if term != self._term:
            self._term = term
            self._round = None
            self._planner.interrupt()
        current = self._round
        if current is None:
            if now_ms >= self._due_ms:
                self._due_ms = now_ms + PAUSE_MS
                self._round = _Round(shards) if _has_choice(shards) else None
        elif current.unasked:
            key, address = current.unasked.pop()
            self._surroundings.ask(address, ASK_FOR_REPORT, ASK_SECONDS, partial(current.take, key, address))
        elif not current.missing:
            self._decide(current, now_ms)
            self._previous = current
            self._round = None
            self._due_ms = now_ms + PAUSE_MS

    def _decide(self, answers: _Round, now_ms: int) -> None:
        everyone = [one for voters in answers.voters.values() for one in voters]
        spared = {_machine_of(one.address) for one in everyone if one.standing.has_resigned}
        leaders = {key: leader for key in answers.voters if (leader := answers.leader(key)) is not None}
        successors: dict[str, dict[str, _Voter]] = {key: {} for key in leaders}
        for key, leader in leaders.items():
            voters = [one for one in answers.voters[key] if one.standing.term == leader.standing.term]
            if any(one.standing.is_pinned for one in voters):
                if not leader.standing.is_pinned:  # only the node that took the operator's command knows
                    self._transfer(leader, leader)
            elif leader.standing.is_ready:
                successors[key] = self._find_successors(key, voters, spared | {_machine_of(leader.address)})
        seen = {key: Placement(_machine_of(leaders[key].address), (*successors[key],)) for key in leaders}
        move = self._planner.plan(seen, now_ms)
        if move is not None:
            self._transfer(leaders[move.shard], successors[move.shard][move.to])

    def _find_successors(self, key: str, voters: list[_Voter], excluded: set[str]) -> dict[str, _Voter]:
        """Return the voters that are fit to lead, by their machines."""
        fit = [one for one in voters if one.standing.is_ready and self._previous.has_kept_up(key, one)]
        return {machine: one for one in fit if (machine := _machine_of(one.address)) not in excluded}

    def _transfer(self, leader: _Voter, to: _Voter) -> None:
        """Order a transfer. The next round shows its outcome."""
        words = [b"RAFT", b"TRANSFER", b"%d" % to.standing.id, b"IFTERM", b"%d" % leader.standing.term]
        self._surroundings.ask(leader.address, words, ASK_SECONDS, lambda _: None)


def _machine_of(address: str) -> str:
    return address.rpartition(":")[0]


def _has_choice(shards: ShardMap) -> bool:
    """Tell whether a shard that is on several machines shares one of them with another shard."""
    places = [{_machine_of(address) for address in one.servers} for one in shards.shards]
    counts = Counter(machine for machines in places for machine in machines)
    return any(counts[machine] > 1 for machines in places if len(machines) > 1 for machine in machines)
