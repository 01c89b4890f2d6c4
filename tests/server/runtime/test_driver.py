"""The drive loop, when something in it goes wrong."""

from __future__ import annotations

import asyncio
import threading
from types import SimpleNamespace

import pytest

from balsadb.errors import InvariantError, ProtocolError, StorageError
from balsadb.kv.commands.needs import Need
from balsadb.kv.protocol.features import NEWEST
from balsadb.raft.messages import Heartbeat
from balsadb.raft.types import Configuration, Member
from balsadb.replica.applying.prefetch import Prefetch
from balsadb.replica.applying.time_slices import TimeSlices
from balsadb.replica.view import ReplicaView
from balsadb.server.peers import admission
from balsadb.server.peers.admission import Admission
from balsadb.server.runtime import failure, log_io, state_io
from balsadb.server.runtime.clock import Clock
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.record_reader import SHORT_KEYS_MAX
from balsadb.storage.directory.meta import Meta
from balsadb.wire.frame import PROTOCOL_VERSION, Hello


class Stopped(BaseException):
    """Stands for the end of the process."""


@pytest.fixture(autouse=True)
def stops(monkeypatch):
    def stop(sentence: str) -> None:
        raise Stopped(sentence)

    for module in (failure, log_io, admission):
        monkeypatch.setattr(module, "stop_process", stop)


class Failing:
    """A replica that raises whatever it is asked to do."""

    configuration = None

    def __init__(self, error: Exception) -> None:
        self._error = error
        self.slices = TimeSlices()

    def tell_time(self, now_ms: int, wall_ms: int) -> None:
        pass

    def step(self, message: object) -> None:
        raise self._error

    def turn(self, now_ms: int, wall_ms: int, disk_idle: bool) -> None:
        raise self._error

    def persisted(self, number: int) -> None:
        raise self._error


@pytest.fixture
def loop():
    loop = asyncio.new_event_loop()
    yield loop
    loop.close()


def make(loop, error):
    wal = SimpleNamespace(complete=lambda write: None, prepare_due=False, collect_due=False)
    return Driver(Failing(error), wal, Clock(), loop)


def take_turn(driver):
    driver.wake()
    driver._turn()


@pytest.mark.parametrize("error", [InvariantError("broken"), MemoryError(), KeyError("a bug")])
def test_a_turn_that_fails_stops_the_node(loop, error):
    """An entry may be half applied then, and that of no other node (rule S4)."""
    with pytest.raises(Stopped):
        take_turn(make(loop, error))
    with pytest.raises(Stopped):
        make(loop, error).log._written(SimpleNamespace(number=1))
    with pytest.raises(Stopped):
        make(loop, error).receive([Heartbeat(2, 1, 1, 0, 0)])


def test_an_unforeseen_error_says_where_it_came_from(loop):
    with pytest.raises(Stopped, match=r"(?s)in turn.*KeyError: 'a bug'"):
        take_turn(make(loop, KeyError("a bug")))


@pytest.mark.parametrize("done", ["_prepared", "_noted"])
def test_a_thread_that_fails_at_the_log_stops_the_node(loop, done):
    failed = loop.create_future()
    failed.set_exception(StorageError("no space left"))
    with pytest.raises(Stopped, match="no space left"):
        getattr(make(loop, KeyError()).log, done)(failed)


def test_a_malformed_message_costs_the_connection_and_not_the_node(loop):
    with pytest.raises(ProtocolError):
        make(loop, ProtocolError("nonsense")).receive([Heartbeat(2, 1, 1, 0, 0)])


def test_a_node_that_can_not_record_a_peer_it_met_stops():
    """An error would end the task that dials that peer, and the node would run on half connected."""

    def full(meta: Meta) -> None:
        raise StorageError("META: could not write: no space left")

    directory = SimpleNamespace(meta=Meta(1, b"1" * 16, ""), update_meta=full)
    configuration = Configuration(voters=(1, 2), members=(Member(2, "b:8001"),))
    node = SimpleNamespace(id=1, configuration=configuration, eligible=True)
    replica = SimpleNamespace(node=node, configuration=node.configuration, identities={1: (b"1" * 16, "")})
    replica.view, replica.levels = ReplicaView(node, SimpleNamespace(features=SimpleNamespace(level=0))), {}
    replica.set_eligible = lambda is_eligible: setattr(node, "eligible", is_eligible)
    hello = Hello(PROTOCOL_VERSION, b"", b"digest", 2, 1, b"2" * 16, 1, "", False, batch_format=NEWEST)
    member = Admission(replica, directory, b"digest")
    with pytest.raises(Stopped, match="no space left"):
        member.answer(hello)


@pytest.mark.parametrize("awaited", [True, False])
def test_a_read_of_cold_keys_that_fails_stops_the_node_unless_the_state_was_replaced_meanwhile(loop, awaited):
    """An install closes the old state; what is still being read from it is of no use and no damage either."""

    made = make(loop, InvariantError("never asked"))
    made.replica.awaits = lambda prefetch: awaited
    made.replica.prefetched = lambda prefetch, records: None
    done = loop.create_future()
    done.set_exception(StorageError("the state is closed"))
    prefetch = Prefetch({b"k": Need.VALUE}, None, 0)
    if awaited:
        with pytest.raises(Stopped, match="closed"):
            made.state._prefetched(prefetch, done)
    else:
        made.state._prefetched(prefetch, done)


def test_a_read_of_the_log_that_finds_nothing_is_told_too(loop):
    """The entries were let go meanwhile; what waits for them has to ask for others, or for the state."""
    made, told = make(loop, InvariantError("never asked")), []
    made.replica.fetched = lambda fetch, entries: told.append((fetch, entries))
    done = loop.create_future()
    done.set_result([])
    made.log._fetched("what was asked for", done)
    assert told == [("what was asked for", ())]


class TimedState:
    """A state whose keys take some time each, by a clock of its own; notes in which threads it was read."""

    def __init__(self) -> None:
        self.now = 100.0
        self.key_seconds = 0.0
        self.has_long_records = False
        self.threads: list[int] = []
        self.pace = None

    def get_many(self, keys):
        self.now += self.key_seconds * len(keys)
        self.threads.append(threading.get_ident())
        return [None] * len(keys)


@pytest.fixture
def reading(loop, monkeypatch):
    """A driver that has keys read, and the state that they are read from."""
    state = TimedState()
    monkeypatch.setattr(Clock, "seconds", lambda _: state.now)
    made = make(loop, InvariantError("never asked"))
    state.pace = made.state.pace
    made.replica.awaits = lambda prefetch: True
    made._turn = lambda: None
    made.state.pace.has_long_records = lambda: state.has_long_records

    def read(keys: int) -> bool:
        """Have keys read, and tell whether the loop did it all by itself."""
        taken = []
        made.replica.prefetched = lambda prefetch, records: taken.append(len(records))
        state.threads.clear()
        made.state.prefetch(Prefetch({b"%d" % key: Need.VALUE for key in range(keys)}, state, 0, 1))
        while not taken:
            loop.run_until_complete(asyncio.sleep(0.001))
        assert taken == [keys]
        return set(state.threads) == {threading.get_ident()}

    return read, state


def test_a_few_keys_are_read_by_the_loop_and_many_by_a_thread(reading):
    """To go through a thread takes longer than to read a few keys that the system has in memory."""
    read, _ = reading
    assert [read(1), read(SHORT_KEYS_MAX), read(SHORT_KEYS_MAX + 1)] == [True, True, False]


def test_a_thread_reads_every_key_if_the_state_has_long_records(reading):
    read, state = reading
    state.has_long_records = True
    assert not read(1)
    assert state.pace.is_slow()


def test_the_disk_stays_slow_while_prefetches_wait_for_it(reading):
    read, state = reading
    assert read(1)
    assert not state.pace.is_slow()
    state.key_seconds = 0.005
    for keys in [1] * 300 + [1_000]:
        read(keys)
        state.now += 0.01
        assert state.pace.is_slow()
    state.now += 1
    assert not state.pace.is_slow()


def test_a_thread_reads_the_rest_of_slow_keys_and_all_others_for_a_while(reading):
    """The loop must not wait for the disk (rule R5); now and then it has to, to learn how quick that is."""
    read, state = reading
    state.key_seconds = 0.001
    assert [read(SHORT_KEYS_MAX), read(1)] == [False, False]
    state.now += state_io.READ_BACKOFF_FACTOR * SHORT_KEYS_MAX * state.key_seconds
    state.key_seconds = 0.00001
    assert read(1)


@pytest.mark.parametrize("has_work", [True, False])
def test_a_turn_follows_a_message_or_a_write_only_when_there_is_something_to_do(loop, has_work):
    """The second follower's answer changes nothing, and a turn costs as much as a few commands."""
    made = make(loop, KeyError("never turned"))
    made.replica.has_work = has_work
    made.replica.step = made.replica.persisted = lambda what: None
    for happen in (
        lambda: made.receive([Heartbeat(2, 1, 1, 0, 0)]),
        lambda: made.log._written(SimpleNamespace(number=1)),
    ):
        made._awake = False
        happen()
        assert made._awake is has_work


def test_a_client_that_needs_nothing_of_the_replica_does_not_take_its_time(loop):
    driver = make(loop, InvariantError("was asked"))
    ends = []
    driver.clients = SimpleNamespace(flush=lambda: ends.append(1))
    driver.wake_to_end()
    driver._turn()
    assert ends


def test_the_time_in_which_others_are_waited_for_begins_when_no_turn_is_due(loop):
    driver = make(loop, InvariantError("was asked"))
    waits = []
    turns = []

    def flush():
        turns.append(1)
        if len(turns) < 2:
            driver.wake_to_end()

    driver.attach(SimpleNamespace(pause=lambda: waits.append(len(turns)), collect=None))
    driver.clients = SimpleNamespace(flush=flush)
    driver.wake_to_end()
    driver._turn()
    assert waits == []
    driver._turn()
    assert waits == [2]
