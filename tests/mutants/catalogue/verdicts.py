"""Bugs in how nodes deal with commands that raise and states that differ."""

from mutants.catalogue.mutant import mutant, scripted

RAISING = {"nodes": 3, "raises": 0.1, "crashes": 60.0, "partitions": 20.0, "bulk": False}

VERDICTS = (
    mutant(
        "a majority skips what another node may have applied",
        "S9",
        30,
        ("replica.appliers:revise", "elif failed > floor and not admitted:", "elif failed:"),
        focus=RAISING,
    ),
    scripted(
        "a process that is gone is taken to have applied nothing",
        "S9",
        "sim/test_verdicts.py::test_what_was_acknowledged_before_a_restart_is_not_skipped_when_its_replay_raises",
        ("replica.appliers:revise", "            floor = index\n", "            pass\n"),
    ),
    scripted(
        "a process applies entries before it is admitted",
        "S9",
        "sim/test_verdicts.py::test_a_node_that_was_away_before_holds_up_no_verdict_and_goes_by_it",
        ("replica.gate:ApplyGate._find_limit", "self._admission <= self.returned", "False"),
    ),
    mutant(
        "what has raised is not rolled back",
        "S9",
        30,
        ("kv.apply.machine:StateMachine._load", "self.store.restore(base, metadata.keys)", "pass"),
        focus=RAISING,
    ),
    scripted(
        "a node takes the state of any node that differs",
        "S10",
        "sim/test_verdicts.py::test_without_an_agreeing_majority_nothing_is_replaced",
        ("replica.checksums:Checksums.outvoted_by", "if is_quorum_of(halves, agreeing):", "if True:"),
    ),
    mutant(
        "a checkpoint forgets the checksum",
        "S10",
        30,
        ("kv.apply.machine:StateMachine._metadata", "checksum=self.checksum,", ""),
    ),
)
