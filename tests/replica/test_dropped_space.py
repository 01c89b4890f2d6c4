"""The space of a removed collection or database comes back although no other write follows."""

from __future__ import annotations

import pytest

from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.features import NEWEST
from replica.rig import Rig
from replica.test_following import do


@pytest.mark.parametrize(
    ("command", "checkpoints"), [("DEL large", 1), ("FLUSHALL", 1), ("FLUSHDB", 1), ("DEL small", 0)]
)
def test_many_dropped_records_lead_to_a_checkpoint_on_a_quiet_node(command: str, checkpoints: int) -> None:
    rig = Rig(1, (1,), checkpoint_keys_max=800)
    rig.lead()
    do(rig, f"{RAISE_LEVEL.decode()} {NEWEST}")
    assert do(rig, "RPUSH large" + 5_000 * " x", "RPUSH small" + 200 * " x") == [5_000, 200]
    assert rig.checkpoints == []
    do(rig, command)
    for _ in range(3):
        rig.turn()
    assert len(rig.checkpoints) == checkpoints
