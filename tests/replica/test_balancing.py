"""The leaders of shards spread over the machines, and then stay."""

from __future__ import annotations

import itertools
from collections import Counter
from dataclasses import dataclass
from random import Random

import msgspec
import pytest
from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import HOME_KEY, Shard, ShardMap
from balsadb.shards.balancing import Balancer
from balsadb.shards.placement import Placement, choose_move
from balsadb.shards.reports import ASK_FOR_REPORT, Report, Standing

FOUR = ["abc"] * 4
"""The machines of each shard, a letter for each."""


def unevenness(leaders) -> int:
    return sum(count**2 for count in Counter(leaders).values())


def test_the_moves_end_at_the_best_of_all_placements():
    random = Random(1)
    for _ in range(400):
        places = {str(n): random.sample("abcde", random.randint(1, 3)) for n in range(random.randint(1, 7))}
        leaders = {shard: min(machines) for shard, machines in places.items()}
        best = min(map(unevenness, itertools.product(*places.values())))
        for _ in range(2 * len(places)):
            seen = {n: Placement(at, tuple(sorted({*places[n]} - {at}))) for n, at in leaders.items()}
            move = choose_move(seen)
            assert (move is None) == (unevenness(leaders.values()) == best), (places, leaders)
            if move is None:
                break
            leaders[move.shard] = move.to
        assert move is None, places


@dataclass
class Group:
    machines: str
    leader: str
    term: int = 1
    pinned_at: str = ""
    """The machines whose nodes know that an operator has named the leader."""

    def elect(self, machine: str) -> None:
        self.leader = machine
        self.term += 1
        self.pinned_at = ""


class Model:
    """Shards that answer the balancers of home's nodes. A port is a shard's number."""

    def __init__(self, places, leaders) -> None:
        self.groups = [Group(*pair) for pair in zip(places, leaders, strict=True)]
        shards = [
            Shard(f"s{n}" if n else "home", n, (n,), tuple(f"{machine}:{n}" for machine in machines))
            for n, machines in enumerate(places)
        ]
        self.map = ShardMap("family", HOME_KEY, tuple(shards))
        self.balancers = {machine: Balancer(self) for machine in places[0]}
        self.faults = {}
        """By machine or address, what changes its reports."""
        self.obeys = True
        self.now_ms = self.asked = self.orders = 0

    @property
    def leaders(self) -> str:
        return "".join(group.leader for group in self.groups)

    @property
    def counts(self) -> list[int]:
        return [self.leaders.count(machine) for machine in "abc"]

    def run(self, seconds: int) -> None:
        home = self.groups[0]
        for _ in range(seconds * 10):
            self.now_ms += 100
            self.balancers[home.leader].lead(self.map, home.term, self.now_ms)

    def ask(self, address, words, seconds, done) -> None:
        self.asked += 1
        machine, number = address.split(":")
        group = self.groups[int(number)]
        if words == ASK_FOR_REPORT:
            leads = machine == group.leader
            standing = Standing(ord(machine), 1, group.term, leads, True, machine in group.pinned_at, False)
            own = replace(self.map, own=self.map.shards[int(number)].key)
            report = Report("id", self.now_ms, own, standing=standing)
            fault = self.faults.get(machine) or self.faults.get(address)
            done(msgspec.json.encode(fault(report) if fault else report))
            return
        assert (machine, int(words[4])) == (group.leader, group.term)
        self.orders += 1
        if chr(int(words[2])) == machine:
            group.pinned_at += machine
        elif self.obeys:
            group.elect(chr(int(words[2])))


def saying(**fields):
    return lambda report: replace(report, standing=replace(report.standing, **fields))


FAULTS = {
    "dead or draining": lambda _: None,
    "lagging": lambda report: replace(report, applied_index=report.applied_index - 5_000),
    "full": saying(is_ready=False),
    "in an old term": saying(term=0),
    "restarting": lambda report: saying(boot=report.applied_index // 12_000)(report),
    "of another cluster": lambda report: replace(report, map=replace(report.map, family="other")),
}


@pytest.mark.slow
def test_any_placement_is_even_within_half_a_minute_by_the_fewest_moves_and_stays():
    for leaders in itertools.product(*FOUR):
        model = Model(FOUR, leaders)
        idle = model.counts.count(0)
        model.run(30)
        assert sorted(model.counts) == [1, 1, 2]
        model.run(40)
        assert model.orders == idle


def test_a_leader_makes_room_for_one_that_has_no_other_place():
    model = Model(["ab", "a", "bc"], "aab")
    model.run(120)
    assert (model.leaders, model.orders) == ("bac", 2)


@pytest.mark.parametrize("fault", FAULTS)
def test_a_machine_gets_a_leader_only_once_it_has_been_fit_for_a_while(fault):
    model = Model(FOUR, "aaaa")
    model.faults["c"] = FAULTS[fault]
    model.run(120)
    model.faults.clear()
    model.run(10)
    assert model.counts == [2, 2, 0]
    model.run(60)
    assert (model.counts[2], model.orders) == (1, 3)


@pytest.mark.parametrize(("up_seconds", "orders"), [(10, 0), (30, 1), (100, 3)])
def test_a_machine_that_keeps_failing_is_soon_given_nothing(up_seconds, orders):
    model = Model(FOUR, "aabb")
    for _ in range(12):
        model.faults.clear()
        model.run(up_seconds)
        model.faults["c"] = FAULTS["dead or draining"]
        for group, machine in zip(model.groups, "aabb", strict=True):
            if group.leader == "c":
                group.elect(machine)
        model.run(10)
    assert model.orders == orders


def test_a_transfer_that_fails_is_repeated_ever_more_rarely():
    model = Model(FOUR, "aabb")
    model.obeys = False
    model.run(900)
    assert model.orders == 5


def test_a_leader_that_is_too_busy_to_answer_still_counts():
    model = Model(FOUR, "aabc")
    model.run(10)
    model.faults["c:3"] = lambda _: None
    model.run(120)
    assert model.orders == 0


def test_a_shard_in_a_split_keeps_its_leader_and_a_lost_one_stops_no_other():
    model = Model(FOUR, "aaaa")
    model.faults = {"a:2": saying(is_ready=False)} | {f"{at}:3": lambda _: None for at in "abc"}
    model.run(120)
    assert model.leaders in ("bcaa", "cbaa")


def test_a_leader_that_an_operator_has_named_stays_when_the_node_that_was_told_restarts():
    model = Model(FOUR, "aaaa")
    group = model.groups[3]
    group.pinned_at = "b"
    model.run(5)
    group.pinned_at = group.pinned_at.replace("b", "")
    model.run(120)
    assert (group.leader, model.counts) == ("a", [2, 1, 1])


def test_a_machine_at_which_one_node_has_resigned_gets_no_leader_of_any_shard():
    model = Model(FOUR, "aaaa")
    model.faults["c:1"] = saying(has_resigned=True)
    model.run(120)
    assert model.counts == [2, 2, 0]


@pytest.mark.parametrize("places", [["abc"], ["aaa", "aaa"], ["abc", "def"], ["a", "a", "b"]])
def test_nobody_is_asked_if_there_is_no_choice(places):
    model = Model(places, [machines[0] for machines in places])
    model.run(60)
    assert model.asked == 0
