"""Commands that raise, and replicas that diverge (rules S9, S10)."""

from mutants.catalogue.mutant import mutant, scripted

RAISING = {"nodes": 3, "raises": 0.1, "crashes": 60.0, "partitions": 20.0, "bulk": False}

VERDICTS = (
    mutant(
        "a majority skips what another node may have applied",
        "S9",
        30,
        ("replica.recovery.appliers:revise", "elif failed > floor and not admitted:", "elif failed:"),
        focus=RAISING,
    ),
    scripted(
        "a process that has exited is assumed to have applied nothing",
        "S9",
        "sim/test_verdicts.py::test_what_was_acknowledged_before_a_restart_is_not_skipped_when_its_replay_raises",
        ("replica.recovery.appliers:revise", "floor = index", "pass"),
    ),
    mutant(
        "a command that raised is not rolled back",
        "S9",
        30,
        (
            "kv.apply.stored:_RecordCount.load",
            "space.store.restore(source.base, source.metadata.keys)",
            "pass",
        ),
        focus=RAISING,
    ),
    scripted(
        "a node replaces its state without an agreeing majority",
        "S10",
        "sim/test_verdicts.py::test_without_an_agreeing_majority_nothing_is_replaced",
        (
            "replica.recovery.checksums:Checksums.outvoted_by",
            "if is_quorum_of(halves, agreeing):",
            "if True:",
        ),
    ),
    mutant(
        "a checkpoint forgets the checksum",
        "S10",
        30,
        ("kv.apply.stored:Safeguards.fields", '"checksum": self.checksum,', ""),
    ),
)
