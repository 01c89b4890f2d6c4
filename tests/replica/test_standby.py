"""A standby stays a learner, nothing waits for it, and its lag never says too little (rule M7)."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from balsadb.kv.protocol.features import NEWEST
from balsadb.protocol.reply import OK
from balsadb.raft.configuration import change_fault, decode_configuration, encode_configuration
from balsadb.raft.entry import encode_entry
from balsadb.raft.membership import Denial, planned, with_standbys
from balsadb.raft.messages import Append, AppendResponse
from balsadb.raft.types import Configuration, EntryKind, Member
from balsadb.replica.cluster.changes import STANDBY_WITH_SHARDS
from balsadb.replica.messages import ApplyReport
from balsadb.replica.requests.refusals import UNFINISHED
from replica.rig import WALL_MS, Rig
from replica.test_changes import ask, bring
from replica.test_following import do

FAR = Member(4, "far:8", "far:7")
ADD = "RAFT ADD 4 far:8 far:7 STANDBY"
THREE = Configuration((1, 2, 3), members=tuple(Member(node, f"h:{node}") for node in (1, 2, 3)))
WITH_STANDBY = with_standbys(THREE, [FAR])


def test_a_standby_blocks_no_other_change_and_can_be_promoted_or_removed():
    assert (WITH_STANDBY.learners, WITH_STANDBY.standbys, WITH_STANDBY.changing) == ((4,), (4,), False)
    assert with_standbys(WITH_STANDBY, [FAR]) is WITH_STANDBY
    steps = [
        planned(WITH_STANDBY, [Member(5, "h:5")], [3]),
        planned(WITH_STANDBY, [], [3]),
        planned(WITH_STANDBY, [FAR], []),
        planned(WITH_STANDBY, [], [4]),
    ]
    assert [(step.standbys, step.promote, step.removed) for step in steps] == [
        ((4,), (5,), ()),
        ((4,), (), ()),
        ((), (4,), ()),
        ((), (), (4,)),
    ]
    assert [change_fault(WITH_STANDBY, step) for step in steps] == [None] * 4


def test_a_voter_does_not_replace_a_standby():
    with pytest.raises(Denial, match="node 4 is a standby"):
        planned(WITH_STANDBY, [Member(5, "h:5")], [4])


def test_a_voter_does_not_become_a_standby():
    with pytest.raises(Denial, match="node 3 votes"):
        with_standbys(THREE, [THREE.members[2]])
    assert change_fault(THREE, replace(THREE, standbys=(3,)))


@pytest.mark.parametrize(
    ("configuration", "fields"), [(THREE, 9), (replace(THREE, inherited=(b"a",)), 10), (WITH_STANDBY, 11)]
)
def test_only_a_configuration_with_a_standby_has_the_field(configuration, fields):
    payload = encode_configuration(configuration)
    assert len(msgspec.msgpack.decode(payload)) == fields
    assert decode_configuration(payload) == configuration


def leader(level=NEWEST):
    rig = Rig(1, (1,), level)
    rig.lead()
    rig.tick(3)
    return rig


def leader_with_standby():
    rig = leader()
    request = ask(rig, ADD)
    rig.tick(3)
    assert request.replies == [OK]
    return rig


def acknowledge(rig):
    rig.replica.step(AppendResponse(4, 1, rig.node.term, rig.node.last_index))


def test_a_standby_is_refused_until_the_upgrade_is_finished():
    assert ask(leader(NEWEST - 1), ADD).replies == [UNFINISHED]


def test_a_standby_is_refused_while_nodes_wait_for_a_shard():
    rig = leader()
    assert do(rig, "RAFT.SHARD JOIN family b 9 h:9 c:9") == [OK]
    assert ask(rig, ADD).replies == [STANDBY_WITH_SHARDS]


def test_a_standby_that_has_caught_up_stays_a_learner_and_gets_entries_once_a_tick():
    rig = leader_with_standby()
    for _ in range(50):
        acknowledge(rig)
        rig.tick()
    assert (rig.node.configuration.voters, rig.node.configuration.standbys) == ((1,), (4,))
    rig.sent.clear()
    assert all(request.replies for request in rig.submit("a", "b", "c"))
    rig.tick()
    assert [len(message.entries) for message in rig.sent if isinstance(message, Append)] == [3]


def test_entries_that_a_full_window_has_held_back_follow_the_acknowledgement_and_not_the_next_tick():
    rig = leader_with_standby()
    for _ in range(50):
        acknowledge(rig)
        rig.tick()
    peer = rig.node.core.state.progress[4]
    while peer.next > rig.node.last_index:
        rig.submit("a")
        rig.tick()
    assert peer.spared
    rig.sent.clear()
    rig.replica.step(AppendResponse(4, 1, rig.node.term, peer.next - 1))
    rig.turn()
    assert [len(message.entries) for message in rig.sent if isinstance(message, Append)] == [1]


def test_no_write_waits_for_a_standby_that_is_behind():
    rig = leader_with_standby()
    rig.replica.step(ApplyReport(4, 1, rig.node.term, boot=1, sequence=1, commit=1_000, disk_behind=True))
    rig.tick(2)
    assert rig.submit("a")[0].replies == [1]
    reports = rig.replica.repair.reports
    reports.is_idle = True
    assert reports.are_all_idle
    assert reports.applied_indexes() == {}


def lags(rig):
    return rig.replica.repair.reports.standbys.lags(rig.now_ms, rig.wall_ms)


def test_the_lag_is_unknown_until_a_report_and_grows_while_none_comes():
    rig = leader_with_standby()
    assert lags(rig) == {}
    complete_ms = rig.node.time_ms - 300
    rig.replica.step(ApplyReport(4, 1, rig.node.term, boot=1, sequence=1, complete_ms=complete_ms))
    assert lags(rig) == {4: 300}
    rig.tick(200)
    assert lags(rig) == {4: 2_300}


def test_a_wall_clock_that_is_set_back_does_not_shorten_the_lag():
    rig = leader_with_standby()
    rig.replica.step(ApplyReport(4, 1, rig.node.term, boot=1, sequence=1, complete_ms=rig.node.time_ms))
    rig.tick(100)
    rig.wall_ms -= 500
    rig.tick(10)
    assert 1_098 <= lags(rig)[4] <= 1_100


def test_a_standby_vouches_only_for_entries_that_are_on_its_disk():
    rig = Rig(4, (1, 2, 3))
    rig.follow()
    bring(rig, WITH_STANDBY, 1)
    rig.append(encode_entry(1, 2, WALL_MS - 5_000, EntryKind.CLOCK, b""), commit=2)
    rig.tick(2)
    assert lags(rig) == {4: 5_020}
    rig.prompt = False
    rig.append(encode_entry(1, 3, WALL_MS, EntryKind.CLOCK, b""), commit=3)
    rig.tick(3)
    assert (rig.machine.applied_index, lags(rig)) == (3, {4: 5_050})
    rig.persist()
    rig.tick()
    assert lags(rig) == {4: 60}
