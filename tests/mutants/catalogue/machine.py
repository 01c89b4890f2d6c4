"""The state machine: determinism, write budget, digest and work in steps (rules S4, S5, S8, P8, R6)."""

from mutants.catalogue.mutant import LONG_READS, mutant, scripted

MACHINE = (
    mutant(
        "a revision counts the local reads of its payload",
        "S4",
        40,
        (
            "kv.apply.execution:Execution._run",
            "space.position = position\n",
            "space.position = len(replies)\n",
        ),
    ),
    scripted(
        "an entry has no write budget",
        "S5",
        "kv/apply/test_machine.py::TestBudget",
        ("kv.state.keyspace:Keyspace.write", "if spent > self.spent_max:", "if False:"),
    ),
    mutant(
        "payloads in flight run behind an entry that ended early",
        "S5",
        20,
        ("kv.apply.machine:StateMachine._run", ".last += SEQUENCE_GAP", ".last += 0"),
    ),
    mutant(
        "a checkpoint leaves out the parts",
        "P8",
        60,
        ("kv.state.parts:Parts.freeze", "return changes", "return {}"),
    ),
    mutant(
        "a long read takes the last checkpoint, however old",
        "R6",
        10,
        (
            "replica.reads.long_reads:LongReads.open_views",
            " and job.index <= self._checkpoints.durable_index",
            "",
        ),
        focus=LONG_READS,
    ),
    mutant(
        "a read view lacks the last applied entry",
        "R6",
        10,
        ("replica.reads.long_reads:LongReads.add_read", ".applied_index,", ".applied_index - 1,"),
        focus=LONG_READS,
    ),
    mutant(
        "a long read reuses the view of an earlier one",
        "R6",
        10,
        (
            "replica.reads.long_reads:LongReads.open_views",
            "job.view = self._machine.open_view(job.request is None)",
            "job.view = vars(self).pop('spare', None) or vars(self).setdefault(\n"
            "                'spare', self._machine.open_view(True)\n"
            "            )",
        ),
        focus=LONG_READS,
    ),
    mutant(
        "a read view sees later checkpoints",
        "R6",
        10,
        ("kv.apply.machine:StateMachine.open_view", "self.store.base.view()", "self.store.base"),
        focus=LONG_READS,
    ),
    scripted(
        "a digest does not cover the origins",
        "S8",
        "kv/apply/test_machine.py::TestDigest",
        (
            "kv.apply.machine:StateMachine._digest",
            "sorted((node, origin.boot, origin.last) for node, origin in self.origins.items()),",
            "",
        ),
    ),
)
