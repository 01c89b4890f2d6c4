"""What `balsadb upgrade status` concludes from the nodes' answers."""

import pytest

from balsadb.cli.answers import Cluster
from balsadb.cli.upgrade.state import Member, Upgrade, list_members
from cli.test_diagnosis import silent, well


def new(node, level, shard=""):
    return Member(shard, f"db{node}:7001", node, "0.8.0", level, 8, is_leader=node in (1, 4), is_ready=True)


def old(node, shard=""):
    return Member(shard, f"db{node}:7001", node, "0.7.0", 7, 7)


def down(node, shard=""):
    return Member(shard, f"db{node}:7001", error="connection refused")


@pytest.mark.parametrize(
    ("members", "is_finished", "can_go_back", "said"),
    [
        ([down(1)], False, None, "no node tells"),
        ([new(1, 7), old(2)], False, True, "can go back to 0.7.0. To finish it, upgrade and start all nodes"),
        ([new(1, 7), new(2, 7)], False, True, "To finish it, run balsadb upgrade finish"),
        ([new(1, 7, "home"), down(4, "cache")], False, None, "unknown whether"),
        ([down(1), new(2, 7), down(3)], False, None, "unknown whether"),
        ([new(1, 8, "home"), new(4, 7, "cache")], False, False, "repeat balsadb upgrade finish"),
        ([new(1, 8, "home"), down(4, "cache")], False, False, "repeat balsadb upgrade finish"),
        ([new(1, 8), new(2, 8), down(3)], True, False, "the upgrade is finished"),
    ],
)
def test_the_state(members, is_finished, can_go_back, said):
    upgrade = Upgrade(members)
    assert (upgrade.is_finished, upgrade.can_go_back) == (is_finished, can_go_back)
    assert said in upgrade.describe()


def test_each_node_that_is_old_or_down_is_an_obstacle():
    assert Upgrade([new(1, 7, "home"), old(2, "home"), down(4, "cache")]).obstacles() == [
        "node 2 of shard home still runs 0.7.0",
        "db4:7001 of shard cache does not answer",
    ]


def test_only_members_count_and_a_silent_one_keeps_its_id():
    levels = {"feature_level": 7, "supported_level": 8, "voters": (1, 2, 3)}
    answers = [well(1, **levels), well(2, **levels), silent(3), well(4, **levels), silent(5)]
    members = list_members([Cluster(answers)])
    assert [one.id for one in members] == [1, 2, 3]
    assert Upgrade(members).obstacles() == ["node 3 does not answer"]


def test_a_new_node_that_replays_an_older_level_is_no_unfinished_upgrade():
    replaying = Member("", "db2:7002", 2, "0.8.0", 7, 8)
    assert not Upgrade([new(1, 8), replaying]).is_pending
    assert Upgrade([new(1, 7), replaying]).is_pending
