"""States on their way to followers: what is sent, what goes on, what counts (rules C4, C5)."""

from mutants.catalogue.mutant import mutant, scripted

SENDER = "server.peers.snapshots:SnapshotSender"
RECEIVER = "server.peers.snapshots:SnapshotReceiver"

LATE = {"small_checkpoints": True, "nodes": 3, "partitions": 60.0, "crashes": 30.0}
"""Followers that come back too late for the log."""
BROKEN = LATE | {"resets": 120.0, "power_losses": 30.0}
"""Transfers that seldom get through at once."""
SCENARIOS = "sim/test_transfer_scenarios.py"

TRANSFER = (
    mutant(
        "an installed state is acknowledged before it is durable",
        "C4, C5",
        20,
        (
            f"{RECEIVER}.finish",
            "self._incoming, self._installing = None, True",
            "self._incoming, self._installing = None, True; owner._answer(Installed(incoming.offer.index))",
        ),
        focus=LATE,
    ),
    scripted(
        "the replica is not told that a state could not be sent",
        "C5",
        f"{SCENARIOS}::test_a_follower_that_was_away_for_longer_than_is_tried_is_sent_the_state_when_it_is_back",
        (
            f"{SENDER}._send",
            "self._driver.replica.snapshot_ended(follower, index)",
            "index and self._driver.replica.snapshot_ended(follower, index)",
        ),
    ),
    mutant(
        "an old copy is sent behind which the log is gone",
        "C5",
        60,
        (f"{SENDER}._current_copy", "not is_ours or copy.offer.index <", "not is_ours or 0 >"),
        focus=LATE,
    ),
    mutant(
        "a copy is removed while a follower is being sent it",
        "C5",
        100,
        (f"{SENDER}._let_go", "copy not in (self._copy, *self._copies.values())", "copy is not self._copy"),
        first=102,
    ),
    mutant(
        "a received state counts without being checked",
        "C4",
        100,
        (f"{RECEIVER}.finish", "await asyncio.to_thread(incoming.verify)", "pass"),
        focus=BROKEN,
    ),
    mutant(
        "checkpoints go to the state that was replaced",
        "C1, C4",
        60,
        (
            f"{RECEIVER}._install",
            "old, self._checkpoints.store = self._checkpoints.store, store",
            "old = self._checkpoints.store",
        ),
        focus=LATE,
    ),
    mutant(
        "an older state is installed over a newer one",
        "C4, scenario 61",
        100,
        (f"{RECEIVER}.begin", "if self._has(offer):", "if False:"),
        ("raft.core:Core.wants", "index > self.log.applied_index", "True"),
        ("replica.executor:Executor.begin_install", "self._machine.store.checkpoints", "False"),
        focus=LATE,
    ),
    scripted(
        "a transfer goes on at the wrong place",
        "C4",
        f"{SCENARIOS}::test_a_transfer_goes_on_in_the_middle_of_a_file",
        (f"{SENDER}._stream", "offset = place.offset", "offset = 0"),
    ),
    scripted(
        "the log behind a copy goes while it is sent",
        "C5",
        f"{SCENARIOS}::test_a_follower_needs_one_state_though_much_is_written_while_it_is_sent",
        (f"{SENDER}._current_copy", "replica.sending(follower, index, 0)", "pass"),
        (
            f"{SENDER}._current_copy",
            "replica.sending(follower, copy.offer.index, copy.offer.length)",
            "pass",
        ),
    ),
    scripted(
        "of two answers that come at once the second is forgotten",
        "C5",
        "server/peers/test_snapshots.py::test_two_answers_that_come_at_once_are_both_taken",
        (
            "server.peers.snapshots:Line.receive",
            "return self._frames.popleft()",
            "first = self._frames.popleft(); self._frames.clear(); return first",
        ),
    ),
)
