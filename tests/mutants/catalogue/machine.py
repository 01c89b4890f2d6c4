"""The state machine: determinism, write budget and digest (rules S4, S5, S8)."""

from mutants.catalogue.mutant import mutant, scripted

MACHINE = (
    mutant(
        "a revision counts the local reads of its payload",
        "S4",
        40,
        ("kv.apply.execution:_run", "commands[position], position\n", "commands[position], len(replies)\n"),
    ),
    scripted(
        "an entry has no write budget",
        "S5",
        "kv/apply/test_machine.py::TestBudget",
        ("kv.state.keyspace:Keyspace.write", "if spent > self.spent_max:", "if False:"),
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
