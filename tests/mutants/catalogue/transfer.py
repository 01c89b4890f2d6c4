"""Snapshot transfer to followers (rules C4, C5)."""

from mutants.catalogue.mutant import mutant

SENDER = "server.peers.snapshots:SnapshotSender"
RECEIVER = "server.peers.snapshots:SnapshotReceiver"

LATE = {"small_checkpoints": True, "nodes": 3, "partitions": 60.0, "crashes": 30.0}
"""Followers that return after the log was compacted."""
BROKEN = LATE | {"resets": 120.0, "power_losses": 30.0}
"""Transfers that are often interrupted."""

TRANSFER = (
    mutant(
        "an installed snapshot is acknowledged before it is durable",
        "C4, C5",
        20,
        (
            f"{RECEIVER}.finish",
            "self._incoming, self._installing = None, True",
            "self._incoming, self._installing = None, True; owner._answer(Installed(incoming.offer.index))",
        ),
        focus=LATE,
    ),
    mutant(
        "a snapshot is sent that is older than the start of the log",
        "C5",
        60,
        (f"{SENDER}._current_copy", "not is_ours or copy.offer.index <", "not is_ours or 0 >"),
        focus=LATE,
    ),
    mutant(
        "a snapshot is deleted during its transfer",
        "C5",
        100,
        (f"{SENDER}._let_go", "copy not in (self._copy, *self._copies.values())", "copy is not self._copy"),
        first=102,
    ),
    mutant(
        "a received snapshot is not verified",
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
        "an older snapshot is installed over a newer state",
        "C4, scenario 61",
        100,
        (f"{RECEIVER}.begin", "if self._has(offer):", "if False:"),
        ("raft.core:Core.wants", "index > self.log.applied_index", "True"),
        ("replica.applying.executor:Executor.begin_install", "self._machine.store.checkpoints", "False"),
        focus=LATE,
    ),
)
