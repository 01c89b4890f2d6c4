"""A follower gathers small entries, acknowledges before it applies costly ones, and nothing waits long."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.batch import encode_batch
from balsadb.raft.entry import encode_entry
from balsadb.raft.messages import AppendResponse
from balsadb.raft.types import EntryKind
from balsadb.replica.batching.applying import COSTLY_BYTES, GATHERED_BYTES
from replica.rig import WALL_MS, Rig


def writing(size: int, waits: bool = False) -> Rig:
    """Return a follower that has applied entry 1, and has heard of the commit of 2 with entry 3."""
    rig = Rig(2, (1, 2, 3))
    rig.follow()
    rig.replica.listen(waits)
    rig.tick()
    for index in 1, 2, 3:
        rig.prompt = index < 3
        payload = encode_batch(1, 1, index, [[b"SET", b"k", bytes(size)]])
        rig.append(encode_entry(1, index, WALL_MS, EntryKind.COMMANDS, payload), commit=index - 1)
    return rig


def test_the_acknowledgement_leaves_before_a_costly_entry_is_applied():
    rig = writing(COSTLY_BYTES)
    assert rig.machine.applied_index == 1
    rig.persist()
    effects = rig.replica.turn(rig.now_ms, rig.wall_ms, True)
    assert [message.match for message in effects.messages if isinstance(message, AppendResponse)] == [3]
    assert (rig.machine.applied_index, effects.again) == (1, True)
    rig.turn()
    assert rig.machine.applied_index == 2


def test_a_disk_that_hangs_holds_entries_back_for_one_tick():
    rig = writing(COSTLY_BYTES)
    rig.tick()
    assert rig.machine.applied_index == 2


@pytest.mark.parametrize(("size", "waits"), [(2 * GATHERED_BYTES, False), (100, True), (COSTLY_BYTES, True)])
def test_entries_of_middle_size_and_those_that_clients_wait_for_are_applied_at_once(size, waits):
    assert writing(size, waits).machine.applied_index == 2


def test_small_entries_are_gathered_while_more_keep_coming():
    rig, applied = writing(100), []
    rig.prompt = True
    rig.persist()
    for index in range(4, 40):
        payload = encode_batch(1, 1, index, [[b"SET", b"k", bytes(100)]])
        rig.append(encode_entry(1, index, WALL_MS, EntryKind.COMMANDS, payload), commit=index - 1)
        applied.append(rig.machine.applied_index)
    assert sorted(set(applied)) == [1, 11, 21, 31]


@pytest.mark.parametrize(
    "event",
    [Rig.tick, lambda rig: rig.submit("k"), lambda rig: rig.follow(commit=3)],
    ids=["a tick", "a client", "the last commit"],
)
def test_gathered_entries_are_applied_at(event):
    rig = writing(100)
    assert rig.machine.applied_index == 1
    event(rig)
    assert rig.machine.applied_index >= 2
