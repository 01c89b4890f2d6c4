"""The benchmark of the state machine sends its commands in the ways that it names."""

import pytest

from applying import KEYS, WAYS, Load


@pytest.mark.parametrize("way", WAYS.values(), ids=list(WAYS))
def test_all_commands_run_in_their_database_and_sessions(way):
    load = Load(way, "SET key value")
    load.run()
    assert load.machine.databases.size(way.database, len(load.machine)) == len(KEYS)
    assert bool(load.machine.state.sessions.bytes) == bool(way.sessions)
