"""A state machine is frozen and put together again, and nothing tells the difference (rules C1, C2)."""

from __future__ import annotations

from copy import deepcopy

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from balsadb.errors import InvariantError
from balsadb.kv.apply.machine import Origin, StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from kv.conftest import write
from kv.some_log import MEMBERS, SomeLog

LOG = SomeLog(60)


def write_all(machine: StateMachine, base: MemoryBackend) -> None:
    """Bring all frozen checkpoints to the base, in order."""
    store = machine.store
    while store.checkpoints:
        checkpoint = store.checkpoints[0]
        while store.key_count.count(checkpoint):
            pass
        write(base, checkpoint)
        store.written(checkpoint)


@pytest.mark.oracle
@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(
    st.lists(st.integers(1, 60), min_size=1, max_size=5, unique=True).map(sorted),
    st.sampled_from([0, 400, 1_000_000]),
)
def test_a_machine_that_starts_from_any_checkpoint_goes_on_as_if_it_had_never_stopped(
    checkpoints, cache_bytes
):
    base = MemoryBackend()
    machine = StateMachine(MEMBERS, base, None, cache_bytes)
    for index in checkpoints:
        LOG.apply(machine, index).freeze()
        write_all(machine, base)
        again = StateMachine((7, 8), base.copy(), decode_metadata(base.data), cache_bytes)
        assert again.digest() == machine.digest() == LOG.digest(index)
        assert len(again) == len(machine)
        assert LOG.apply(again, 60).digest() == LOG.digest(60)
    assert LOG.apply(machine, 60).digest() == LOG.digest(60)


def test_the_digest_looks_through_checkpoints_that_are_not_written():
    machine = StateMachine(MEMBERS)
    for index in (5, 11, 30):
        LOG.apply(machine, index).freeze()
    LOG.apply(machine, 41)
    assert machine.digest() == LOG.digest(41)


def test_a_checkpoint_holds_all_replicated_state_besides_the_keys_as_of_its_index():
    """Rule C2: index, term, log time, configuration, origins, digests - not those of a later entry."""
    base = MemoryBackend()
    machine = LOG.apply(StateMachine(MEMBERS, base), 35)
    checkpoint = machine.freeze()
    before = (machine.applied_term, machine.log_time_ms, machine.members, machine.configuration)
    origins, digests = deepcopy(machine.origins), dict(machine.state.digests.kept)
    LOG.apply(machine, 60)
    assert (machine.applied_term, machine.members) != (before[0], before[2])
    assert (checkpoint.metadata.index, checkpoint.metadata.version) == (35, 10)
    found = StateMachine(())
    write_all(machine, base)
    found.restore(base, decode_metadata(base.data))
    assert found.applied_index == 35
    assert (found.applied_term, found.log_time_ms, found.members, found.configuration) == before
    assert (found.origins, found.state.digests.kept) == (origins, digests)
    assert list(found.state.digests.kept) == sorted(digests)


def test_log_time_does_not_go_back_after_a_restore():
    base = MemoryBackend()
    machine = StateMachine(MEMBERS, base)
    machine.apply_empty(1, 1, 5_000)
    machine.freeze()
    write_all(machine, base)
    again = StateMachine(MEMBERS, base, decode_metadata(base.data))
    again.apply_empty(2, 1, 4_000)
    assert again.log_time_ms == 5_000


def test_a_restored_machine_skips_what_ran_before_and_runs_what_comes_next():
    """Rules P2 and C1: an entry is never applied twice, nor a payload of it under another index."""
    base = MemoryBackend()
    machine = StateMachine(MEMBERS, base)
    for index in (1, 2):
        machine.apply_commands(index, 1, 0, encode_batch(1, 4, index, [[b"APPEND", b"k", b"x"]]))
    machine.freeze()
    write_all(machine, base)
    again = StateMachine(MEMBERS, base, decode_metadata(base.data))
    assert again.origins == {1: Origin(4, 2)}
    with pytest.raises(InvariantError, match="entry 2 of term 1 was to be applied after entry 2"):
        again.apply_empty(2, 1, 0)
    assert not again.apply_commands(3, 1, 0, encode_batch(1, 4, 2, [[b"APPEND", b"k", b"x"]])).ran
    assert again.apply_commands(4, 1, 0, encode_batch(1, 4, 3, [[b"APPEND", b"k", b"y"]])).replies == [3]
    assert again.read([b"GET", b"k"]) == b"xxy"


def test_restore_replaces_everything_there_was():
    """Rule C4: what this machine had applied beyond or besides the installed state is gone."""
    base = MemoryBackend()
    other = LOG.apply(StateMachine(MEMBERS, base), 40)
    other.freeze()
    write_all(other, base)
    machine = SomeLog(20, seed=9).apply(StateMachine(MEMBERS), 15)
    machine.freeze()
    SomeLog(20, seed=9).apply(machine, 20)
    machine.restore(base, decode_metadata(base.data))
    assert machine.digest() == LOG.digest(40)
    assert not machine.store.checkpoints
    assert LOG.apply(machine, 60).digest() == LOG.digest(60)
