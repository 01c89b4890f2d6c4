"""The phases of a replica's state machine."""

from __future__ import annotations

from itertools import product
from types import SimpleNamespace

import pytest

from balsadb.errors import InvariantError
from balsadb.kv.apply.machine import StateMachine
from balsadb.replica.applying.phase import MachineStatus, Phase


def status_in(phase: Phase, replaying: bool = False, diverged: int = 0) -> MachineStatus:
    status = MachineStatus(StateMachine([1]), SimpleNamespace(replaying=replaying, diverged=diverged), 0)
    if phase is not Phase.IDLE:
        status.enter(phase)
    return status


@pytest.mark.parametrize("phase", [Phase.SUSPENDED, Phase.BROKEN, Phase.INSTALLING])
def test_no_snapshot_or_suspension_begins_while_the_state_is_occupied(phase):
    for following in Phase.INSTALLING, Phase.SUSPENDED:
        with pytest.raises(InvariantError, match=f"is {phase.value} can't become {following.value}"):
            status_in(phase).enter(following)


def test_clients_read_only_a_whole_and_current_state():
    usable = [one for one in product(Phase, (False, True), (0, 7)) if status_in(*one).is_usable]
    assert usable == [(Phase.IDLE, False, 0), (Phase.INSTALLING, False, 0)]
