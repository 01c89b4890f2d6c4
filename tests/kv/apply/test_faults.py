"""A command that raises, its rollback, and the entry without it (rule S9)."""

from __future__ import annotations

import pytest

from balsadb.errors import StorageError
from balsadb.kv.apply import runners
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands import scripting
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state.faults import ALL_COMMANDS, EXPIRY, EXPIRY_PAUSE_MS, FRAMES_MAX, EntryFailed, Fault
from balsadb.kv.store.memory_backend import MemoryBackend
from kv.conftest import plain, words, write


def broken(space, argv):
    space.write(b"half", b"done")
    raise KeyError(argv[1])


@pytest.fixture(autouse=True)
def bug(monkeypatch):
    for table in (runners.LOGGED, runners.INSIDE, runners._TRANSACTED, runners._WITH_SCANS):
        monkeypatch.setitem(table, b"GETDEL", (broken, 2, 2))
    monkeypatch.setitem(runners.READS, b"STRLEN", (lambda space, argv: {}[argv[1]], 2, 2))


class Log:
    """A machine with the entries that it has applied."""

    def __init__(self) -> None:
        self.base = MemoryBackend()
        self.machine = StateMachine([1], self.base)
        self.entries = []
        self.run(f"RAFT.LEVEL {NEWEST}")

    def run(self, *commands: str, skips=(), reads=()):
        index = len(self.entries) + 1
        entry = index, 1, 1_000 * index, encode_batch(1, 1, index, [words(one) for one in commands])
        outcome = self.machine.apply_commands(*entry, [(at, words(read)) for at, read in reads], None, skips)
        self.entries.append((*entry, (), None, skips))
        return [plain(reply) for reply in outcome.replies]

    def fail(self, *commands: str, skips=()) -> Fault:
        with pytest.raises(EntryFailed) as failure:
            self.run(*commands, skips=skips)
        self.machine.roll_back()
        for entry in self.entries[self.machine.applied_index :]:
            self.machine.apply_commands(*entry)
        return failure.value.fault

    def checkpoint(self) -> None:
        checkpoint = self.machine.freeze()
        write(self.base, checkpoint)
        self.machine.written(checkpoint)


@pytest.mark.parametrize("checkpoint", [False, True])
def test_a_rollback_and_a_replay_give_the_state_from_before_the_entry(checkpoint):
    log = Log()
    log.run("RPUSH list " + " x" * 200, "SESSION OPEN nonce 60000", "SET due 1 PX 2000")
    if checkpoint:
        log.checkpoint()
    log.run("LPOP list", "HSET hash a 1")
    before = log.machine.digest()
    log.fail(
        "LPOP list", "SESSION OPEN other 60000", "EVAL return 0", "RAFT.DIGEST", "FLUSHALL", "GETDEL key"
    )
    assert log.machine.digest() == before


def test_clients_are_let_in_by_the_same_users_during_the_replay():
    log = Log()
    log.run("ACL.SETUSER salt ada on")
    with pytest.raises(EntryFailed):
        log.run("GETDEL key")
    log.machine.roll_back()
    assert log.machine.users.get(b"ada") is not None
    for entry in log.entries:
        log.machine.apply_commands(*entry)
    log.run("ACL.DELUSER ada")
    assert log.machine.users.get(b"ada") is None


@pytest.mark.parametrize(
    ("commands", "position", "name"),
    [
        (["SET a 1", "GETDEL secret"], 1, "GETDEL"),
        (["SET a 1", "EXEC 2", "SET b 1", "GETDEL secret"], 1, "GETDEL in EXEC"),
        (["SESSION OPEN n 60000", "ONCE n-2-0 1 1 GETDEL secret"], 1, "GETDEL"),
    ],
)
def test_a_fault_names_entry_command_and_frames_but_no_value(commands, position, name):
    fault = Log().fail(*commands)
    assert (fault.index, fault.position, fault.command, fault.error) == (2, position, name, "KeyError")
    assert "in broken" in fault.traceback
    assert "secret" not in fault.traceback


def test_a_traceback_is_bounded():
    def deep(depth):
        return deep(depth - 1) if depth else 1 / 0

    with pytest.raises(ZeroDivisionError) as error:
        deep(500)
    assert len(Fault(1, 0, "X", error.value).traceback.splitlines()) == FRAMES_MAX + 3


def test_a_transaction_is_skipped_as_a_whole_and_nothing_else():
    log = Log()
    first, error, last = log.run("INCR a", "EXEC 2", "INCR a", "GETDEL key", "INCR a", skips=(1,))
    assert (first, last) == (1, 2)
    assert error.startswith("-ERR internal error: the command failed and was undone (log entry 2)")


@pytest.mark.parametrize("call", [["ONCE n-2-0 1 1 INCR a"], ["ONCE.EXEC n-2-0 1 1 1", "INCR a"]])
def test_a_copy_of_a_command_that_was_undone_does_not_run(call):
    log = Log()
    log.run("SESSION OPEN n 60000")
    told = log.run(*call, skips=(0,))
    assert log.run(*call) == told
    assert log.run("GET a") == [None]


def test_a_skipped_copy_of_a_command_that_ran_gets_its_reply():
    log = Log()
    log.run("SESSION OPEN n 60000", "ONCE n-2-0 1 1 INCR a")
    copy, other = log.run("ONCE n-2-0 1 1 INCR a", "INCR a", skips=(ALL_COMMANDS,))
    assert copy == 1
    assert other.endswith("was skipped; nothing was done")


@pytest.mark.patches
def test_expiry_that_raises_can_be_skipped_and_due_keys_stay_absent(monkeypatch):
    log = Log()
    log.run("SET lock 1 PX 10")
    monkeypatch.setattr("balsadb.kv.apply.expiring_keys.ExpiringKeys._look", lambda *_: 1 / 0)
    fault = log.fail("GET lock")
    assert (fault.position, fault.command) == (EXPIRY, "expiry")
    assert log.run("GET lock", skips=(EXPIRY,)) == [None]
    for _ in range(EXPIRY_PAUSE_MS // 1_000 - 1):
        assert log.run("GET lock") == [None]
    assert log.fail("GET lock", "RAFT.STEP EXPIRE 1").position == 1  # the key is now part of a backlog


def test_a_read_that_raises_is_an_error_reply_on_its_node_alone():
    log, other = Log(), Log()
    replies = log.run("SET a 1", "INCR a", reads=[(1, "STRLEN a")])
    other.run("SET a 1", "INCR a")
    assert replies == [
        "+OK",
        "-ERR internal error: the command failed; the server's log has the traceback",
        2,
    ]
    assert plain(log.machine.read(words("ACL.AS default 0 5 STRLEN a"))) == replies[1]
    assert plain(log.machine.read_transaction([words("GET a"), words("STRLEN a")])) == replies[1]
    assert log.machine.read(words("GET a")) == b"2"
    assert [fault.command for fault in log.machine.observed.failed_reads] == ["STRLEN"] * 3
    assert log.machine.digest() == other.machine.digest()


def test_a_failing_disk_is_no_fault_of_a_command(monkeypatch):
    def failing(space, argv):
        raise StorageError("the state can't be read")

    monkeypatch.setitem(runners.LOGGED, b"GETDEL", (failing, 2, 2))
    monkeypatch.setitem(runners.READS, b"STRLEN", (failing, 2, 2))
    log = Log()
    with pytest.raises(StorageError):
        log.machine.read(words("STRLEN a"))
    with pytest.raises(StorageError):
        log.run("GETDEL a")


@pytest.mark.parametrize(
    "command", ["ONCE n-2-0 2 1 ONCE n-2-0 1 1 LINDEX list 100", "EVAL redis.call('GETDEL','list') 1 list"]
)
def test_trying_a_command_to_find_its_pages_changes_nothing_and_never_raises(command, monkeypatch):
    monkeypatch.setitem(scripting.DIRECT, b"GETDEL", None)
    log = Log()
    log.run("SESSION OPEN n 60000", "RPUSH list" + " x" * 200)
    log.checkpoint()
    machine = StateMachine([1], log.base, log.machine.freeze().metadata)
    machine.read(words("LLEN list"))
    before = machine.digest()
    machine.cold.of_entry(encode_batch(1, 1, 3, [words(command)]))
    assert machine.digest() == before
