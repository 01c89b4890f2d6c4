"""The drive loop and the checkpoint writer: sync, then send, then reply (rules W4, C1, R5)."""

from mutants.catalogue.mutant import BULK, mutant

BEHIND = {"small_caches": True, "nodes": 3, "crashes": 60.0, "coups": 60.0}
"""Followers that need entries which were evicted from the cache."""
CHECKPOINTS = {"small_checkpoints": True, "nodes": 3, "crashes": 60.0}

DRIVING = (
    mutant(
        "a finished write causes no turn",
        "B5",
        10,
        ("server.runtime.log_io:LogIO._written", "self._wake()", "pass"),
    ),
    mutant(
        "a request behind an answered one is not pending work",
        "B5",
        40,
        ("replica.pipeline:Pipeline._pending", "work |= _BACKLOGS", "pass"),
    ),
    mutant(
        "only one read of the log is made in a turn",
        "B2",
        100,
        (
            "server.runtime.driver:Driver._start_background_work",
            "for fetch in effects.fetches:",
            "for fetch in effects.fetches[:1]:",
        ),
        focus=BEHIND,
    ),
    mutant(
        "cold keys are never prefetched",
        "R5",
        40,
        ("server.runtime.driver:Driver._turn", "self.state.prefetch(prefetch)", "pass"),
        focus=CHECKPOINTS,
    ),
    mutant(
        "the result of a prefetch is dropped",
        "R5",
        100,
        (
            "server.runtime.state_io:StateIO.prefetch",
            "future.add_done_callback(partial(self._prefetched, prefetch))",
            "pass",
        ),
        focus=CHECKPOINTS,
        first=35,
    ),
    mutant(
        "the first write of a new file goes to the old one",
        "W3",
        40,
        ("storage.wal.log:Wal.execute", "self._file.close()", "pass"),
        ("storage.wal.log:Wal.execute", "self._file = new.file", "pass"),
    ),
    mutant(
        "a write counts before it is on disk",
        "W4",
        40,
        (
            "server.runtime.log_io:LogIO.write",
            "self.disk.submit(write)",
            "self.disk.submit(write); self._replica.persisted(write.number); self._wake()",
        ),
    ),
    mutant(
        "a finished write is not reported",
        "W4",
        40,
        ("server.runtime.log_io:LogIO._written", "self._replica.persisted(write.number)", "pass"),
    ),
    mutant(
        "a node sends to only one peer per turn",
        "B1",
        40,
        (
            "server.runtime.driver:Driver._send",
            "for target, batch in by_target.items():",
            "for target, batch in [*by_target.items()][:1]:",
        ),
        focus={"nodes": 5},
    ),
    mutant(
        "only the first replies of a turn are sent",
        "S4",
        40,
        (
            "server.runtime.driver:_deliver",
            "clients.finished(effects.finished)",
            "clients.finished(effects.finished[:1])",
        ),
    ),
    mutant(
        "of several checkpoints only the newest is written",
        "C1",
        100,
        (
            "server.runtime.driver:Driver._start_background_work",
            "self._checkpoints.add(effects.checkpoints)",
            "self._checkpoints.add(effects.checkpoints[-1:])",
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "the driver ignores configuration changes",
        "W5",
        100,
        ("server.runtime.driver:Driver._start_background_work", "self.on_configuration()", "pass"),
        focus={"changes": 120.0},
    ),
    mutant(
        "a follower's need for a snapshot is ignored",
        "C4",
        100,
        ("server.runtime.driver:Driver._start_background_work", "self.on_snapshot(follower, least)", "pass"),
        focus=CHECKPOINTS,
    ),
    mutant(
        "the log is compacted before its checkpoint is on disk",
        "C1",
        100,
        (
            "server.runtime.checkpoints:CheckpointWriter._step_checkpoint",
            "self._work(self._write, partial(self._written, checkpoint))",
            "write = self._write; self._written(checkpoint, 0); self._work(write, lambda _: None)",
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "the newest checkpoint is written first",
        "C1",
        100,
        (
            "server.runtime.checkpoints:CheckpointWriter.add",
            "self._queue += checkpoints",
            "self._queue.extendleft(checkpoints)",
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "a checkpoint is written before it is fully built",
        "C1",
        40,
        (
            "server.runtime.checkpoints:CheckpointWriter._step_checkpoint",
            "elif next(self._slices, checkpoint) is checkpoint:",
            "elif next(self._slices, checkpoint) or True:",
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "a failed checkpoint counts as written",
        "C1, W4",
        100,
        (
            "server.runtime.checkpoints:CheckpointWriter._worked",
            "result = future.result()",
            "result = 0 if future.exception() else future.result()",
        ),
        focus={"small_checkpoints": True, "nodes": 3, "failing_disk": 0.01},
    ),
    mutant(
        "blind writes make the key count wrong",
        "C1",
        100,
        (
            "server.runtime.checkpoints:CheckpointWriter._counted",
            "keys, deadlines)",
            "keys, [0] * len(keys))",
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "WATCH misses an expiry when more is due than an entry removes",
        "S6, S7",
        100,
        (
            "kv.state.keyspace:Keyspace.version",
            "exists = self.header(key) is not None",
            "exists = self.records.get(self.name(key)) is not None",
        ),
        focus=BULK,
    ),
    mutant(
        "a FLUSHALL in a transaction does not reach the disk",
        "C1, S5",
        40,
        ("kv.store.checkpoint:Checkpoint.build", "batch.clear()", "pass"),
        focus=BULK,
    ),
)
