"""When a cluster refuses writes because of its disks, and what never enters the log then."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.protocol.errors import DISKS_FULL
from balsadb.raft.entry import encode_entry
from balsadb.raft.types import Entry, EntryKind
from balsadb.replica.messages import ApplyReport
from balsadb.replica.requests.intake import Intake
from balsadb.replica.requests.refusals import NO_ROOM_FOR_COMMAND
from balsadb.replica.requests.request import Request
from balsadb.replica.space.room import STUCK_TICKS, Room
from replica.rig import Rig, write_of
from replica.test_following import do

MIB = 1024 * 1024


@pytest.fixture
def rig() -> Rig:
    lone = Rig(1, (1,))
    lone.lead()
    do(lone, f"{RAISE_LEVEL.decode()} {NEWEST}")
    lone.tick(3)
    return lone


def note(rig: Rig, is_full: bool, room: int = MIB) -> None:
    rig.replica.note_disk(is_full, room, MIB)
    rig.tick(2)


def test_only_commands_that_add_data_are_refused_and_only_while_the_disk_is_full(rig):
    do(rig, "SET old 1")
    note(rig, True)
    last = rig.node.last_index
    assert do(rig, "SET new 1", "RPUSH list 1") == [DISKS_FULL, DISKS_FULL]
    assert rig.node.last_index == last
    assert do(rig, "SET new 1", "DEL old") == [DISKS_FULL, 1]
    note(rig, False)
    assert do(rig, "INCR new") == [1]
    assert rig.machine.state.settings.changed == ()


def test_the_refusal_overtakes_the_writes_that_are_queued(rig):
    queued = write_of("key")
    rig.replica.submit(queued)
    note(rig, True)
    assert queued.replies == [DISKS_FULL]


def follower() -> Rig:
    rig = Rig(2, (1, 2, 3))
    rig.follow()
    rig.replica.note_disk(False, MIB, MIB)
    return rig


def test_the_writes_in_flight_stay_within_a_step_and_small_ones_are_still_pipelined():
    rig = follower()
    for size in (10, 10, 900_000, 900_000):
        rig.replica.submit(write_of("key", size * "v"))
        rig.turn()
    assert [len(payload) // 100_000 for _, payload in rig.proposed()] == [0, 0, 9]


def test_queued_writes_that_only_add_data_do_not_enter_the_log_once_the_disks_are_full(monkeypatch):
    monkeypatch.setattr(Intake, "is_too_stale", False)
    rig = follower()
    sent, queued, deletion = write_of("a", 900_000 * "v"), write_of("b"), write_of("c")
    deletion.commands = [[b"DEL", b"c"]]
    for request in (sent, queued, deletion):
        rig.replica.submit(request)
        rig.turn()
    full = encode_batch(1, 1, 1, [[b"RAFT.FULL", b"1"]])
    rig.append(encode_entry(1, 1, 1000, EntryKind.COMMANDS, full), commit=1)
    rig.tick()
    assert [request.replies for request in (sent, queued, deletion)] == [None, [DISKS_FULL], None]


def test_the_refusal_is_part_of_a_checkpoint(rig):
    note(rig, True)
    rig.replica.take_snapshot()
    rig.turn()
    assert StateMachine((1,), rig.base, rig.checkpoints[-1].metadata).state.settings.disks_full


@pytest.mark.parametrize(("room", "reply"), [(7 * MIB, NO_ROOM_FOR_COMMAND), (9 * MIB, 2 * MIB)])
def test_a_large_request_must_fit_several_times(rig, room, reply):
    note(rig, False, room)
    request = write_of("key", 2 * MIB * "v")
    rig.replica.submit(request)
    rig.tick()
    assert request.replies == [reply]


def send_some_parts(rig: Rig, *requests: Request) -> None:
    """Submit large requests, and stop while the first one is partly in the log."""
    rig.prompt = False
    for request in requests:
        rig.replica.submit(request)
    rig.turn()
    rig.persist()
    rig.prompt = True


def finish(rig: Rig) -> None:
    for _ in range(30):
        rig.tick()
        rig.write()


def test_large_requests_end_when_the_room_that_they_were_admitted_to_is_gone(rig):
    note(rig, False, 80 * MIB)
    first, queued = write_of("first", 16 * MIB * "v"), write_of("queued", 16 * MIB * "v")
    last = rig.node.last_index
    send_some_parts(rig, first, queued)
    rig.replica.note_disk(False, 10 * MIB, 100 * MIB)
    finish(rig)
    assert first.replies == queued.replies == [NO_ROOM_FOR_COMMAND]
    assert rig.node.last_index - last < 10


def test_a_large_request_is_not_refused_for_the_room_that_its_own_parts_take(rig):
    note(rig, False, 65 * MIB)
    request = write_of("key", 16 * MIB * "v")
    send_some_parts(rig, request)
    rig.replica.note_disk(False, 59 * MIB, 100 * MIB)
    finish(rig)
    assert request.replies == [16 * MIB]


def test_a_node_whose_state_is_stale_checks_the_size_of_a_request_too():
    rig = Rig(2, (1, 2, 3))
    rig.replica.note_disk(False, MIB, MIB)
    rig.replica.step(ApplyReport(1, 2, 0, boot=1, sequence=1, disk_room=MIB))
    request = write_of("key", 2 * MIB * "v")
    rig.replica.submit(request)
    assert request.replies == [NO_ROOM_FOR_COMMAND]


def test_discarded_parts_are_worth_a_checkpoint_on_a_full_disk(rig):
    do(rig, "RAFT.PART 0 data")
    rig.replica.take_snapshot()
    rig.turn()
    assert not rig.replica.has_unsaved_records
    do(rig, "RAFT.PART")
    assert rig.replica.has_unsaved_records


def test_checkpoints_shrink_with_the_room(rig):
    rig.replica.note_disk(False, MIB, 1_000)
    do(rig, "SET key " + 2_000 * "v")
    do(rig, "SET other v")
    assert rig.checkpoints


@pytest.mark.parametrize(
    ("disks", "is_exhausted"),
    [
        ("ok ok ok", False),
        ("full ok ok", False),
        ("ok ok full", False),
        ("ok full full", True),
        ("full ok down", True),
        ("ok full down", True),
        ("ok down down", False),
    ],
)
def test_writes_are_refused_when_the_voters_with_room_are_no_majority(disks, is_exhausted):
    rig = Rig(1, (1, 2, 3))
    own, *others = disks.split()
    rig.replica.note_disk(own == "full", MIB, MIB)
    for node, disk in enumerate(others, 2):
        rig.replica.step(ApplyReport(node, 1, 0, boot=1, sequence=1, disk_full=disk == "full"))
        if disk == "down":
            rig.replica.peer_lost(node)
    assert Room(rig.node, rig.machine, rig.replica.repair.reports).is_exhausted() is is_exhausted


def test_writes_wait_while_a_node_is_behind_but_not_while_it_is_silent(rig):
    rig.replica.step(ApplyReport(2, 1, 0, boot=1, sequence=1, disk_behind=True))
    rig.tick()
    (request,) = rig.submit("key")
    rig.tick(5)
    assert request.replies is None
    rig.replica.peer_lost(2)
    rig.tick()
    assert request.replies == [1]


def test_a_node_asks_for_a_pause_while_it_applies_slowly_but_not_once_it_is_stuck(rig):
    reports = rig.replica.repair.reports
    rig.replica.note_disk(False, MIB, 100)
    rig.submit(*(f"key{number}" + 1_000 * "x" for number in range(8)))
    rig.tick()  # nobody writes the checkpoints, so applying has stalled
    assert reports.disk_behind
    rig.tick(STUCK_TICKS)
    assert not reports.disk_behind


def test_the_refusal_does_not_wait_for_a_pause_to_end(rig):
    rig.replica.step(ApplyReport(2, 1, 0, boot=1, sequence=1, disk_behind=True))
    note(rig, True)
    assert rig.machine.state.settings.disks_full


def test_entries_that_a_new_leader_has_replaced_do_not_count_as_unapplied():
    def entry(term: int, index: int, size: int) -> Entry:
        batch = encode_batch(1, 1, index, [[b"SET", b"key", bytes(size)]])
        return encode_entry(term, index, 1000, EntryKind.COMMANDS, batch)

    rig = Rig(2, (1, 2, 3))
    rig.append(*(entry(1, index, 1) for index in range(1, 100)))
    for index in range(1, 10):
        rig.append(entry(2, index, 10_000), commit=index)
    rig.tick()
    assert rig.machine.applied_index == 9
    assert rig.replica.unapplied_bytes == 0
