"""Which answers at home's addresses stop a shard, and which let it serve again."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.shards.reports import Report
from balsadb.shards.succession import Succession

MAP = ShardMap("home", shards=(Shard("home", 0, (0, 1)), Shard("jobs", 9, (1,))))
OWN = Report("jobs", 20, replace(MAP, own="jobs@9"), ancestors=("first",))
HOME = Report("home", 20, MAP, ancestors=("first",))
REPLAYING = Report("", 0, ShardMap(), ancestors=("first",))
RECOVERED = Report("recovered", 20, MAP, former=("home",), ancestors=("home", "first"))
RESTORED = Report("restored", 20, ShardMap(), ancestors=("home", "first"))
FROM_OLDER_BACKUP = Report("older", 5, ShardMap(), ancestors=("first",))
STRANGER = Report("stranger", 5, ShardMap())


def stops(*looks: list[Report | None], own: Report = OWN, siblings: tuple[Report, ...] = ()) -> bool:
    succession = Succession(is_replaced=False)
    for answers in looks:
        succession.judge(own, answers, siblings)
    return succession.is_replaced


@pytest.mark.parametrize(
    "answers",
    [
        [RESTORED],
        [RESTORED, None, None],
        [RESTORED, RESTORED, HOME],
        [replace(RESTORED, cluster_id=""), None, None],
        [replace(RESTORED, map=replace(MAP, family="restored"))],
        [FROM_OLDER_BACKUP],
        [Report("first", 5, ShardMap())],
        [STRANGER] * 3,
    ],
)
def test_a_cluster_in_the_place_of_home_stops_a_shard(answers):
    assert stops(answers)


@pytest.mark.parametrize(
    "answers",
    [
        [],
        [None] * 3,
        [REPLAYING] * 3,
        [RECOVERED, None, None],
        [replace(RECOVERED, map=ShardMap()), None, None],
        [RESTORED, HOME, None],
        [STRANGER],
        [STRANGER, STRANGER, None],
        [STRANGER, replace(STRANGER, cluster_id="another")],
        [OWN],
    ],
)
def test_silence_recoveries_and_reused_addresses_stop_nobody(answers):
    assert not stops(answers)


def test_a_copy_that_ran_beside_home_needs_most_addresses():
    assert not stops([RESTORED, HOME, HOME], [RESTORED, None, None])
    assert stops([RESTORED, HOME, HOME], [RESTORED, RESTORED, None])


def test_only_a_majority_of_the_old_home_lets_a_shard_serve_again():
    assert stops([RESTORED] * 3, [None] * 3, [HOME, None, None])
    assert not stops([RESTORED] * 3, [HOME, HOME, None])


def test_a_node_that_does_not_reach_home_believes_the_nodes_of_its_own_shard():
    stopped = replace(OWN, is_home_replaced=True)
    assert stops([None] * 3, siblings=(OWN, stopped))
    assert not stops([None] * 3, siblings=(OWN, replace(stopped, cluster_id="another")))
    assert not stops([HOME, None, None], siblings=(stopped,))


def test_a_shard_without_ancestors_learns_those_of_home():
    assert stops([HOME], [FROM_OLDER_BACKUP], own=replace(OWN, ancestors=()))
