"""How a command that ran once is known again."""

import sys

import pytest

from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.state.session_record import (
    ENTRIES_BYTES_MAX,
    ENTRIES_MAX,
    ENTRY_NOTES_MAX,
    HELD_REPLY_BYTES_MAX,
    CommandRecord,
    RecentRecords,
    checksum_of,
)

COMMAND = [b"SET", b"key", b"value"]
ONCE = [b"ONCE", b"id", b"1", b"1"]


def entry(*commands: list[bytes]) -> bytes:
    """Return the payload of an entry that runs each of them once."""
    return encode_batch(1, 1, 1, [[*ONCE, *command] for command in commands])


def run(newest: RecentRecords, position: int = 0) -> CommandRecord:
    """Let a command of the newest entry run."""
    return newest.note(position, None, 0)


@pytest.fixture
def newest() -> RecentRecords:
    newest = RecentRecords()
    newest.enter(entry(COMMAND, [b"SET", b"keyvalue", b""]))
    return newest


def later(newest: RecentRecords, entries: int, command: list[bytes] = COMMAND) -> None:
    """Let more entries come, each with one command."""
    for _ in range(entries):
        newest.enter(entry(command))
        run(newest)


def test_a_command_has_the_same_checksum_whether_or_not_its_entry_is_still_there(newest):
    note, other = run(newest), run(newest, 1)
    assert note.has_source
    assert note.checksum == checksum_of(COMMAND) != other.checksum
    note.release_payload()
    assert not note.has_source
    assert note.checksum == checksum_of(COMMAND)


def test_only_the_notes_of_the_newest_entries_need_them(newest):
    note = run(newest)
    later(newest, ENTRIES_MAX)
    assert note.has_source
    later(newest, 2)
    assert not note.has_source
    assert note.checksum == checksum_of(COMMAND)


def test_entries_without_such_commands_push_none_out(newest):
    note = run(newest)
    for _ in range(3 * ENTRIES_MAX):
        newest.enter(entry(COMMAND))
    assert note.has_source


def test_large_entries_go_earlier(newest):
    note = run(newest)
    later(newest, 3, [b"SET", b"key", bytes(ENTRIES_BYTES_MAX // 2)])
    assert not note.has_source


def test_one_entry_keeps_few_notes_waiting_for_their_checksum(newest):
    """All of them may get it in one go, while all clients wait."""
    notes = [run(newest) for _ in range(ENTRY_NOTES_MAX + 1)]
    assert [note.has_source for note in notes[-2:]] == [True, False]


def test_all_entries_together_keep_few_notes_waiting(newest):
    """One large entry pushes all of them out."""
    notes = []
    for _ in range(4):
        notes.append([run(newest) for _ in range(ENTRY_NOTES_MAX)])
        newest.enter(entry(COMMAND))
    assert [some[0].has_source for some in notes] == [False, False, True, True]


def test_a_large_reply_is_gone_when_its_session_has_forgotten_it(newest):
    note = newest.note(0, None, HELD_REPLY_BYTES_MAX + 1)
    assert not note.has_source
    unshared = object()  # what a local variable and an argument count depends on the version of Python
    counts = sys.getrefcount(note), sys.getrefcount(unshared)
    assert counts[0] == counts[1]


def test_a_note_that_its_session_forgot_still_serves_a_checkpoint_that_has_it(newest):
    """The checkpoint is written bit by bit, between later entries."""
    note = run(newest)
    note.wanted = False
    later(newest, ENTRIES_MAX + 2)
    assert note.checksum == checksum_of(COMMAND)
