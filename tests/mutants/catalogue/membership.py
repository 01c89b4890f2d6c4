"""Membership changes (Raft thesis, 4.1-4.3; rule M2)."""

from mutants.catalogue.mutant import CHANGES, mutant, scripted

SCRIPTS = "raft/test_scripts.py::test_a_scenario_goes_as_it_is_written"

MEMBERSHIP = (
    mutant(
        "only the leader that began a membership change completes it",
        "M2",
        100,
        (
            "raft.membership:tick",
            "if configuration.outgoing:",
            "if configuration.outgoing and core.configurations.index < leader.first_index:\n        return\n"
            "    if configuration.outgoing:",
        ),
        focus=CHANGES,
    ),
    mutant(
        "a joint configuration counts for commits only once it is committed",
        "M2",
        20,
        (
            "raft.replication:maybe_commit",
            "core.halves,",
            "core.halves[-1:] if core.configurations.index > log.commit_index else core.halves,",
        ),
        focus=CHANGES,
    ),
    mutant(
        "a joint configuration commits with a majority of the new voters",
        "M2",
        20,
        ("raft.replication:maybe_commit", "agreed_number(core.halves,", "agreed_number(core.halves[:1],"),
        focus=CHANGES,
    ),
    scripted(
        "a change may leave fewer live voters than a quorum",
        "scenario 65",
        f"{SCRIPTS}[change_is_refused_when_it_would_lose_the_quorum]",
        ("raft.membership:lacking", "if len(voters) - len(silent) >= quorum:", "if True:"),
    ),
    scripted(
        "a learner votes before it has caught up",
        "thesis 4.2.1",
        "raft/test_membership.py::test_a_learner_that_can_not_keep_up_is_not_promoted",
        ("raft.membership:tick", "if all(ready):", "if True:"),
    ),
    scripted(
        "a departing leader hands over to another departing node",
        "thesis 4.2.2",
        "raft/test_membership.py::test_a_leader_that_leaves_hands_over_to_a_node_that_stays",
        ("raft.handover:_best", "if peer.id in core.configuration.voters and", "if peer.votes and"),
    ),
    scripted(
        "writes wait for a standby",
        "M7",
        "replica/test_standby.py::test_no_write_waits_for_a_standby_that_is_behind",
        (
            "replica.recovery.reports:Reports._counts",
            " and node not in self._node.core.configuration.standbys",
            "",
        ),
    ),
    mutant(
        "a standby takes a heartbeat for proof that it has all writes",
        "M7",
        20,
        ("replica.cluster.standby:StandbyLag.tick", "node.time_ms - stale_ms", "node.time_ms"),
        focus={"standbys": True, "clock_drift": 0.0},
    ),
)
