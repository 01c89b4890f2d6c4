"""Settings of the whole cluster are replicated state."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata, encode_metadata
from kv.conftest import Fed

LOOP = [b"EVAL", b"for i = 1, 200000 do end return 1", b"0"]


def test_the_step_budget_is_a_setting(fed):
    assert fed.batch(LOOP, "CONFIG.SET script-max-steps 100000") == [1, "+OK"]
    assert "more than 100000 steps" in fed.do(LOOP)
    assert "more than 100000 steps" in fed.batch("EXEC 1", LOOP)[0][0]
    assert "more than 100000 steps" in fed.read([b"EVAL_RO", *LOOP[1:]])


def test_settings_are_in_checkpoints_and_digests(fed):
    fed.batch("CONFIG.SET script-max-steps 100000 notify-keyspace-events KA")
    metadata = decode_metadata(encode_metadata(fed.machine.freeze().metadata))
    restored = StateMachine([1, 2, 3], MemoryBackend(), metadata)
    assert (restored.state.settings.script_steps, restored.state.classes) == (
        100_000,
        fed.machine.state.classes,
    )
    assert restored.state.classes
    assert restored.digest() == fed.machine.digest()
    restored.state.settings.changed = ()
    assert restored.digest() != fed.machine.digest()


@pytest.mark.parametrize(
    "rest", ["hz 1", "hz", "notify-keyspace-events ?", "script-max-steps 1", "script-max-steps x"]
)
def test_a_bad_setting_changes_none(fed, rest):
    assert (
        fed.do(f"CONFIG.SET script-max-steps 100000 notify-keyspace-events KA {rest}") == "-ERR syntax error"
    )
    assert (fed.machine.state.settings.changed, fed.machine.state.classes) == ((), 0)


def test_there_are_no_settings_below_level_4():
    fed = Fed(3)
    assert fed.do("CONFIG.SET script-max-steps 100000").startswith("-ERR unknown command")
