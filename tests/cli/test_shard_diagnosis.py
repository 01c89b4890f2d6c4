"""What the doctor finds in a shard beyond what it finds in any cluster."""

from __future__ import annotations

from dataclasses import replace

import pytest

from balsadb.cli.answers import Answer, Cluster
from balsadb.cli.diagnosis.findings import Severity
from balsadb.cli.diagnosis.rules import diagnose
from balsadb.kv.protocol.shard_map import Fence, Newcomer, Shard, ShardMap
from balsadb.kv.state.ownership import Ownership
from balsadb.server.status.shard_facts import ShardFacts

HOME, CACHE = Shard("home", 0, (0, 1, 2), catalog=5), Shard("cache", 9, (1,), catalog=5)
NEWCOMER = Newcomer("jobs", 4, "db4:8001", "db4:7001")


def group_of(facts: dict, *newcomers: Answer) -> Cluster:
    facts = {"leader": 1, "voters": [1, 2, 3], "learners": [4], **facts}
    answers = [
        Answer(f"db{n}:7001", {"id": n, "role": "follower" if n > 1 else "leader", **facts})
        for n in (1, 2, 3)
    ]
    return Cluster(answers, "home", (0, 2), [(NEWCOMER, one) for one in newcomers], has_map=True)


def fenced(index: int) -> ShardMap:
    return ShardMap(shards=(HOME, CACHE), fence=Fence(index, "jobs", (2,), (4,)))


def behind(catalog: int) -> ShardMap:
    return ShardMap(shards=(HOME, Shard("cache", 9, (1,), catalog=catalog)))


@pytest.mark.parametrize(
    ("first", "later", "found"),
    [
        (fenced(20), fenced(20), [(Severity.BROKEN, "database 2 has been fenced for a split for 6 s")]),
        (fenced(20), fenced(30), []),
        (
            behind(3),
            behind(3),
            [(Severity.WARNING, "the newest users and functions have not reached cache for 6 s")],
        ),
        (behind(3), behind(4), []),
        (behind(5), behind(5), []),
    ],
)
def test_a_fence_and_a_shard_that_is_behind_are_faults_only_if_they_stay(first, later, found):
    facts = ShardFacts()
    assert diagnose(group_of(facts.look(Ownership(first), 1_000))) == []
    findings = diagnose(group_of(facts.look(Ownership(later), 7_000)))
    assert [(one.severity, one.problem.partition(",")[0]) for one in findings] == found


@pytest.mark.parametrize(
    ("facts", "severity", "words"),
    [
        ({"ready": 1}, Severity.NOTE, "has the data"),
        ({"ready": 0}, Severity.NOTE, "copies the data"),
        ({"ready": 1, "disk_state": "low"}, Severity.WARNING, "short of disk space"),
        (None, Severity.WARNING, "does not answer"),
    ],
)
def test_a_newcomer_is_no_fault_unless_it_can_not_go_on(facts, severity, words):
    group = group_of({}, Answer("db4:7001", facts))
    (finding,) = diagnose(group)
    assert (finding.severity, words in finding.problem) == (severity, True)
    assert len(diagnose(replace(group, newcomers=(), has_map=False))) == 2, "another learner would be missed"
