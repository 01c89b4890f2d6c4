"""The write-ahead log and recovery (rules W2-W5, M4)."""

from mutants.catalogue.mutant import COUPS, FLIPS, RELAPSES, mutant, scripted

STORAGE = (
    mutant(
        "nothing is synced",
        "W3",
        40,
        ("storage.wal.log:Wal.execute", "self._file.sync()", "pass"),
    ),
    mutant(
        "a batch is recorded as durable before it is synced",
        "W5",
        100,
        (
            "storage.wal.log:Wal.note_end",
            "LogEnd(self._sequence, self._batch, lost)",
            "LogEnd(self._sequence, self._batch + (self._flying is not None), lost)",
        ),
        focus={"crashes": 60.0, "nodes": 3},
        first=22,
    ),
    mutant(
        "a failed sync is ignored",
        "W4",
        400,
        (
            "storage.wal.log:Wal.execute",
            "self._file.sync()",
            "with __import__('contextlib').suppress(StorageError):\n                self._file.sync()",
        ),
        first=36,
    ),
    mutant(
        "recovery trusts data that was never synced",
        "W4",
        300,
        ("storage.wal.log:Wal._make_certain", "file.sync()", "pass"),
        focus=RELAPSES,
        first=441,
    ),
    mutant(
        "the hard state is missing from a segment's header",
        "W2",
        40,
        ("storage.wal.log:Wal._wish", "hard_state=self._hard_state", "hard_state=HardState()"),
    ),
    mutant(
        "a segment's name is not synced",
        "W3",
        100,
        ("storage.wal.segments:SegmentMaker.make", "self._files.sync_directory(self._directory)", "pass"),
    ),
    mutant(
        "a segment gets its name before its header is durable",
        "W3",
        200,
        ("storage.wal.segments:SegmentMaker.make", "file.sync()", "pass"),
        first=14,
    ),
    mutant(
        "a segment is not filled with zeros",
        "W3",
        400,
        (
            "storage.wal.segments:SegmentMaker._fill",
            "write_zeros(file, at, min(at + FILL_BYTES, length))",
            "file.write([b'\\xff' * length], 0)",
        ),
    ),
    mutant(
        "a torn batch is treated as corruption",
        "W3",
        200,
        (
            "storage.wal.recovery:Replay._bad_batch",
            "if body[-1] != 0 and records.count_zero_sectors(body) <= batch.zero_sectors:",
            "if True:",
        ),
        first=35,
    ),
    mutant(
        "checksums of the log are not checked",
        "W3",
        400,
        (
            "storage.wal.records:Codec.sound",
            "return bool(crc32c.value(body, start) == checksum)",
            "return True",
        ),
        (
            "raft.entry:decode_entry",
            "if crc32c.value(encoded[_FRAME.size :]) != checksum:",
            "if False:",
        ),
        first=82,
    ),
    mutant(
        "an overwritten suffix reappears after a restart",
        "W2",
        200,
        ("storage.wal.recovery:Replay._take_entries", "self._drop(first)", "pass"),
        focus=COUPS,
        first=36,
    ),
    mutant(
        "the hard state is written before the entries",
        "W2",
        40,
        (
            "storage.wal.log:Wal.plan",
            "buffers.append(self._codec.hard_state(state))",
            "buffers.insert(0, self._codec.hard_state(state))",
        ),
    ),
    scripted(
        "a later term in an entry keeps the old vote",
        "W2",
        "storage/wal/test_recovery.py::test_a_later_term_in_an_entry_empties_the_vote",
        (
            "storage.wal.recovery:in_force",
            "HardState(term, NO_NODE, state.commit)",
            "HardState(term, state.vote, state.commit)",
        ),
    ),
    mutant(
        "corruption is treated as a torn batch",
        "W3",
        400,
        (
            "storage.wal.recovery:Replay._bad_batch",
            "if body[-1] != 0 and records.count_zero_sectors(body) <= batch.zero_sectors:",
            "if False:",
        ),
        # The noted end of the log is a second line of defence behind it.
        ("storage.wal.log_end:check_reached", "replay.batch < end.batch", "False"),
        focus=FLIPS,
        first=75,
    ),
    scripted(
        "a log that ends below its commit index is accepted",
        "W3",
        "storage/wal/test_recovery.py::test_a_cut_below_the_recorded_commit_is_damage",
        ("storage.wal.recovery:Replay.finish", "if state.commit > last:", "if False:"),
    ),
    scripted(
        "the log accepts writes after a failed sync",
        "W4",
        "storage/wal/test_log.py::test_after_a_failure_everything_is_refused",
        ("storage.wal.log:Wal.execute", "self._failure = str(error)", "pass"),
    ),
    scripted(
        "a recovery keeps the old cluster's id",
        "M4",
        "storage/repair/test_sole_voter.py::test_the_node_is_the_only_voter_of_a_new_cluster_and_has_every_entry_of_its_log",
        ("storage.repair.sole_voter:successor", "cluster_id=cluster_id", "cluster_id=old.cluster_id"),
    ),
)
