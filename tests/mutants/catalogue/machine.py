"""The state machine: determinism, write budget, digest and work in steps (rules S4, S5, S8, P8, R6)."""

from mutants.catalogue.mutant import CHECKPOINTED_READS, LONG_READS, SUSPENDED_READS, mutant, scripted

MACHINE = (
    mutant(
        "a revision counts the local reads of its payload",
        "S4",
        40,
        (
            "kv.apply.execution:Execution._run",
            "space.position = start = position\n",
            "space.position, start = len(replies), position\n",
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
        ("kv.store.store_view:StoreView.__init__", "self.buffer.changes.update(layer.changes)", "pass"),
        focus=LONG_READS,
    ),
    mutant(
        "a write changes a cell that a read view shares",
        "R6",
        10,
        ("kv.store.cached_store:_preserve", "changes[key] = copy", "pass"),
        focus=SUSPENDED_READS,
        first=14,
    ),
    scripted(
        "a read view takes a newer record from the node's cache",
        "R6",
        "kv/apply/test_read_view.py::test_a_view_answers_as_the_state_did_when_it_was_opened",
        (
            "kv.store.store_view:StoreView._may_ask_node",
            "self._live.buffer.changes is self._live_changes and ",
            "",
        ),
    ),
    mutant(
        "a read view sees later checkpoints",
        "R6",
        100,
        ("kv.store.store_view:StoreView.__init__", "live.base.view()", "live.base"),
        focus=CHECKPOINTED_READS,
    ),
    scripted(
        "all long reads take memory at once",
        "R9",
        "replica/test_read_memory.py::test_only_the_oldest_read_grows_large",
        ("replica.reads.job_memory:JobMemory.allowed_later", "job.size <= most and ", ""),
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
