"""A cluster rises to the last release's feature level by itself, and to the newest when told (rule S4)."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from balsadb.kv.commands import table
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import decode_batch, encode_batch
from balsadb.kv.protocol.features import NEWEST, OLDEST_SERVED, features_at, first_release
from balsadb.protocol.reply import OK
from balsadb.raft.entry import encode_entry
from balsadb.raft.messages import AppendResponse, VoteRequest, VoteResponse
from balsadb.raft.node import Role
from balsadb.raft.types import EntryKind
from balsadb.replica.requests import intake
from balsadb.replica.requests.refusals import NO_LEADER, NOT_APPLIED, NOT_LEADER, UNFINISHED
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.version import __version__
from replica.rig import WALL_MS, Rig

SOURCE = Path(__file__).parents[2] / "src/balsadb"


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


def elect(rig, *following):
    """Let a tick pass, in which node 3 votes for node 1, and some nodes take its entries."""
    for message in rig.sent:
        if isinstance(message, VoteRequest):
            rig.replica.step(VoteResponse(3, 1, message.term, True, message.pre))
    rig.sent.clear()
    for node in following if rig.node.role is Role.LEADER else ():
        rig.replica.step(AppendResponse(node, 1, rig.node.term, rig.node.last_index, False))
        rig.replica.step(report_of(rig, node))
    rig.tick()


def report_of(rig, node):
    return replace(rig.replica.repair.reports.own(0, 1), source=node, sequence=rig.now_ms)


def entry(index, *command):
    """Return an entry of node 1 at level 6."""
    payload = encode_batch(1, 1, index, [list(command)], level=6)
    return encode_entry(1, index, WALL_MS, EntryKind.COMMANDS, payload)


def test_this_release_is_the_first_with_the_newest_level():
    assert first_release(NEWEST).rpartition(".")[0] == __version__.rpartition(".")[0]


def test_the_level_of_the_last_release_stays_and_is_all_that_is_written():
    rig = leader(OLDEST_SERVED)
    assert rig.submit("key")[0].replies == [1]
    assert (rig.machine.level, rig.replica.queues.proposals.level) == (OLDEST_SERVED, OLDEST_SERVED)


@pytest.mark.parametrize("level", range(3, OLDEST_SERVED))
def test_an_older_cluster_rises_to_the_level_of_the_last_release(level):
    assert leader(level).machine.level == OLDEST_SERVED


@pytest.mark.parametrize("supported", [OLDEST_SERVED, NEWEST])
def test_a_new_cluster_rises_to_the_level_that_its_members_support(supported):
    rig = leader(0, supported)
    assert (rig.machine.level, rig.checkpoints) == (supported, [])


@pytest.mark.parametrize(("level", "raised"), [(0, NEWEST), (6, OLDEST_SERVED)])
def test_a_silent_member_does_not_keep_a_cluster_from_serving(level, raised):
    rig = Rig(1, (1, 2, 3), level)
    for _ in range(60):
        elect(rig, 3)
    assert rig.machine.level == raised


@pytest.mark.parametrize("level", [0, 6])
def test_requests_wait_for_a_served_level_and_keep_their_order(level):
    rig = Rig(1, (1,), level)
    rig.prompt = False
    order = ConnectionOrder()
    requests = [
        Request(ConnectionOrder(), RequestKind.READ, [[b"GET", b"other"]], [], 1, 6),
        *(Request(order, RequestKind.WRITE, [[b"APPEND", b"key", word]], [], 1, 6) for word in (b"a", b"b")),
        Request(order, RequestKind.READ, [[b"GET", b"key"]], [], 1, 6),
    ]
    for request in requests:
        rig.replica.submit(request)
    while requests[-1].replies is None:
        assert rig.machine.level >= OLDEST_SERVED or not any(one.sent or one.replies for one in requests)
        assert rig.now_ms < 1_000
        rig.tick()
        if rig.writing is not None:
            rig.persist()
    assert [request.replies for request in requests] == [[None], [1], [2], [b"ab"]]


def test_a_waiting_request_gets_a_definite_error_at_its_deadline_and_at_a_stop():
    rig = Rig(2, (1, 2, 3), 6, request_timeout_ms=100)
    [first] = rig.submit("key")
    rig.tick(11)
    [second] = rig.submit("key")
    assert rig.replica.stop() == [second]
    assert (first.replies, second.replies) == ([NO_LEADER], [NOT_APPLIED])


def test_a_follower_raises_the_level_under_a_leader_that_does_not():
    rig = Rig(2, (1, 2, 3), 6)
    [request] = rig.submit("key")
    rig.append(entry(1, b"SET", b"old", b"1"), commit=1)
    rig.tick()
    [(_, payload)] = rig.proposed()
    assert (payload[0], decode_batch(payload).commands) == (7, [[RAISE_LEVEL, b"7"]])
    rig.append(encode_entry(1, 2, WALL_MS, EntryKind.COMMANDS, payload), commit=2)
    assert request.sent


def test_a_follower_that_replays_the_log_of_a_new_cluster_proposes_no_level():
    """The newest would finish an upgrade, and the last release's would leave a new cluster unfinished."""
    rig = Rig(2, (1, 2, 3), 0)
    rig.append(encode_entry(1, 1, WALL_MS, EntryKind.NOOP, b""), commit=1)
    rig.tick(3)
    assert rig.proposed() == []


def test_a_raise_takes_the_older_entries_out_of_the_log():
    rig = Rig(2, (1, 2, 3), 6)
    rig.append(entry(1, b"SET", b"old", b"1"), entry(2, RAISE_LEVEL, b"7"), entry(3, b"DEL", b"k"), commit=3)
    rig.tick()
    assert rig.write(tail_first=1) == 1
    assert (rig.replica.snapshot_index, rig.node.first_index) == (2, 3)


def test_a_raise_costs_a_follower_that_keeps_up_no_snapshot():
    rig = Rig(1, (1, 2, 3), OLDEST_SERVED)
    rig.replica.levels.update(dict.fromkeys((1, 2, 3), NEWEST))
    for _ in range(60):
        elect(rig, 2, 3)
    rig.submit("key")
    elect(rig, 2, 3)
    matched = rig.node.last_index
    rig.replica.submit(Request(ConnectionOrder(), RequestKind.CHANGE, [[b"RAFT", b"finish"]], [], 1, 10))
    for _ in range(3):
        elect(rig, 3)
    assert (rig.machine.level, rig.write(tail_first=1), rig.node.first_index) == (NEWEST, 1, matched + 1)


def test_the_setting_finishes_an_upgrade_once_all_members_have_it():
    assert leader(OLDEST_SERVED, finishes_upgrades=True).machine.level == NEWEST
    assert leader(OLDEST_SERVED, OLDEST_SERVED, finishes_upgrades=True).machine.level == OLDEST_SERVED


def test_finish_is_answered_when_the_level_has_risen_and_can_be_repeated():
    rig = leader(OLDEST_SERVED)
    assert (finish(rig), rig.machine.level, finish(rig)) == ([OK], NEWEST, [OK])


def test_a_refused_finish_has_no_effect_later():
    rig = leader(OLDEST_SERVED, OLDEST_SERVED)
    assert finish(rig)[0].text.startswith(b"TRYAGAIN node 1 runs an older version")
    rig.replica.levels[1] = NEWEST
    rig.tick(20)
    assert rig.machine.level == OLDEST_SERVED


def test_the_level_does_not_rise_while_a_member_is_down():
    rig = Rig(1, (1, 2, 3), OLDEST_SERVED, finishes_upgrades=True)
    rig.replica.levels.update(dict.fromkeys((1, 2, 3), NEWEST))
    for _ in range(60):
        elect(rig, 3)
    assert rig.machine.level == OLDEST_SERVED
    assert finish(rig)[0].text.startswith(b"TRYAGAIN node 2 does not follow")
    for _ in range(10):
        elect(rig, 2, 3)
    assert rig.machine.level == NEWEST


def test_a_follower_does_not_finish():
    rig = Rig(2, (1, 2, 3), OLDEST_SERVED)
    rig.replica.levels.update(dict.fromkeys((1, 2, 3), NEWEST))
    rig.follow()
    assert (finish(rig), rig.proposed()) == ([NOT_LEADER], [])


@pytest.mark.patches
def test_a_command_of_the_newest_level_gets_an_error_that_names_finish(monkeypatch):
    for module, name in (table, "NEWEST_COMMAND"), (intake, "_NEWEST_COMMAND"):
        monkeypatch.setattr(module, name, NEWEST)
    monkeypatch.setattr(table, "lookup", lambda name: SimpleNamespace(level=NEWEST))
    assert leader(OLDEST_SERVED).submit("key")[0].replies == [UNFINISHED]
    assert b"balsadb upgrade finish" in UNFINISHED.text


def test_only_the_state_machine_knows_the_rules_of_older_levels():
    served = vars_of(OLDEST_SERVED)
    switches = [name for name, value in vars_of(0).items() if value is False and served[name]]
    assert "own_pages" in switches
    pattern = re.compile(rf"features(_at\(.*\))?\.({'|'.join(switches)})\b")
    readers = {
        path.relative_to(SOURCE).parts[0] for path in SOURCE.rglob("*.py") if pattern.search(path.read_text())
    }
    assert readers - {"lua"} == {"kv"}


def vars_of(level):
    features = features_at(level)
    return {name: getattr(features, name) for name in dir(features)}
