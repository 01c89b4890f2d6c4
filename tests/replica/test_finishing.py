"""When a leader raises the feature level: by itself below level 5, and from there on when it is told to."""

import pytest

from balsadb.kv.protocol.features import HELD_FROM, NEWEST, ROBUST, TRANSPARENT
from balsadb.kv.protocol.reply import OK
from balsadb.raft.messages import AppendResponse, VoteRequest, VoteResponse
from balsadb.raft.node import Role
from balsadb.replica.requests.refusals import NOT_LEADER, UNFINISHED
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import Rig, write_of


def leader(level, supported=NEWEST, **options):
    rig = Rig(1, (1,), level, **options)
    rig.replica.levels[1] = supported
    rig.lead()
    rig.tick(20)
    return rig


def finish(rig):
    request = Request(ConnectionOrder(), RequestKind.CHANGE, [[b"RAFT", b"finish"]], [], 1, 10)
    rig.replica.submit(request)
    rig.tick(5)
    return request.replies


@pytest.mark.parametrize("supported", [NEWEST, NEWEST + 1], ids=["this release", "a later one"])
def test_level_5_stays_and_is_all_that_is_written(supported):
    assert HELD_FROM == TRANSPARENT, "a cluster that has never finished must be able to go back"
    rig = leader(TRANSPARENT, supported)
    assert rig.submit("key")[0].replies == [1]
    assert (rig.machine.level, rig.replica.queues.proposals.level) == (TRANSPARENT, TRANSPARENT)


@pytest.mark.parametrize("level", [0, ROBUST])
def test_a_new_cluster_and_one_below_level_5_rise_by_themselves(level):
    assert leader(level).machine.level == NEWEST


def test_the_setting_finishes_an_upgrade_once_all_members_have_it():
    assert leader(TRANSPARENT, finishes_upgrades=True).machine.level == NEWEST
    assert leader(TRANSPARENT, TRANSPARENT, finishes_upgrades=True).machine.level == TRANSPARENT


def test_finish_is_answered_when_the_level_has_risen_and_can_be_repeated():
    rig = leader(TRANSPARENT)
    assert (finish(rig), rig.machine.level, finish(rig)) == ([OK], NEWEST, [OK])


def test_a_refused_finish_has_no_effect_later():
    rig = leader(TRANSPARENT, TRANSPARENT)
    assert finish(rig)[0].text.startswith(b"TRYAGAIN node 1 runs an older version")
    rig.replica.levels[1] = NEWEST
    rig.tick(20)
    assert rig.machine.level == TRANSPARENT


def test_the_level_does_not_rise_while_a_member_is_down():
    def tick(*following):
        for message in rig.sent:
            if isinstance(message, VoteRequest):
                rig.replica.step(VoteResponse(3, 1, message.term, True, message.pre))
        rig.sent.clear()
        for node in following if rig.node.role is Role.LEADER else ():
            rig.replica.step(AppendResponse(node, 1, rig.node.term, rig.node.last_index, False))
        rig.tick()

    rig = Rig(1, (1, 2, 3), TRANSPARENT, finishes_upgrades=True)
    rig.replica.levels.update(dict.fromkeys((1, 2, 3), NEWEST))
    for _ in range(60):
        tick(3)
    assert rig.machine.level == TRANSPARENT
    assert finish(rig)[0].text.startswith(b"TRYAGAIN node 2 does not follow")
    for _ in range(10):
        tick(2, 3)
    assert rig.machine.level == NEWEST


def test_a_follower_does_not_finish():
    rig = Rig(2, (1, 2, 3), TRANSPARENT)
    rig.replica.levels.update(dict.fromkeys((1, 2, 3), NEWEST))
    rig.follow()
    assert (finish(rig), rig.proposed()) == ([NOT_LEADER], [])


def test_a_command_of_a_newer_level_gets_a_final_error_that_names_finish():
    refusal = leader(TRANSPARENT).replica.queues.levels.hold(write_of("key"))
    assert refusal is UNFINISHED
    assert refusal.text.startswith(b"ERR ")
    assert b"balsadb upgrade finish" in refusal.text
