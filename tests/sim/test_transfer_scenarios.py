"""States on their way between servers that fail at a bad moment (rules C4, C5)."""

from __future__ import annotations

import pytest

from balsadb.sim.env import snapshots
from sim.lab.cluster import LabCluster

CATCH_UP_MS = 12_000
"""A follower that needs a state has one within this, whatever became of the one before."""


def let_fall_behind(lab: LabCluster, node: int) -> None:
    """Keep a server away for longer than the log reaches back."""
    lab.one(len(lab.servers))
    lab.cut(node)
    for _ in range(40):
        lab.one(len(lab.servers) - 1, size=700)


def begin_to_send(lab: LabCluster, node: int) -> None:
    """Let it back in, and wait until it is being sent the state."""
    lab.connect(node)
    assert lab.wait(lambda: lab.servers[node]._received.offer is not None, 5_000)


@pytest.mark.slow
@pytest.mark.parametrize("moment_ms", [2, 10, 25])
@pytest.mark.parametrize("power_loss", [False, True])
def test_a_follower_that_ends_while_it_takes_a_state_is_sent_it_again(power_loss, moment_ms):
    with LabCluster(3, snapshots=True, seed=moment_ms) as lab:
        follower = lab.servers[3]
        let_fall_behind(lab, 3)
        begin_to_send(lab, 3)
        lab.run(moment_ms)
        follower.end(power_loss=power_loss)
        lab.run(100)
        follower.start()
        assert lab.wait(lambda: follower.state.installed > 0, CATCH_UP_MS)


def test_a_transfer_goes_on_in_the_middle_of_a_file(monkeypatch):
    monkeypatch.setattr(snapshots, "PIECES", (50,))
    with LabCluster(3, snapshots=True) as lab:
        follower = lab.servers[3]
        received = follower._received

        def is_in_a_file() -> bool:
            files = () if received.offer is None else received.offer.files
            return any(0 < len(received.files.get(file.name, b"")) < file.length for file in files)

        let_fall_behind(lab, 3)
        begin_to_send(lab, 3)
        assert lab.wait(is_in_a_file, 1_000)
        follower.end(power_loss=False)
        assert is_in_a_file()
        follower.start()
        assert lab.wait(lambda: follower.state.installed > 0, CATCH_UP_MS)


def test_a_follower_needs_one_state_though_much_is_written_while_it_is_sent():
    """Rule C5: the log behind a copy stays until the follower has it."""
    with LabCluster(3, snapshots=True) as lab:
        let_fall_behind(lab, 3)
        begin_to_send(lab, 3)
        lab.servers[3].pause()
        for _ in range(20):
            lab.one(2, size=700)
        lab.servers[3].resume()
        lab.one(3)
        assert lab.installs == 1


def test_a_follower_that_was_away_for_longer_than_is_tried_is_sent_the_state_when_it_is_back():
    with LabCluster(3, snapshots=True) as lab:
        let_fall_behind(lab, 3)
        begin_to_send(lab, 3)
        lab.servers[3].end(power_loss=False)
        lab.run(6_000)
        lab.servers[3].start()
        assert lab.wait(lambda: lab.installs > 0, CATCH_UP_MS)
