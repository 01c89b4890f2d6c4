"""Linearizable reads: rounds, read indexes and request ids (rules R1-R4)."""

from mutants.catalogue.mutant import LATE_REPLIES, LONG_REIGNS, mutant, scripted

READS = (
    mutant(
        "a new leader reads before its first commit",
        "R1",
        200,
        (
            "raft.reads:_fixed_index",
            "max(core.log.commit_index, leader.first_index)",
            "core.log.commit_index",
        ),
        first=21,
    ),
    mutant(
        "a leader reads without asking a quorum",
        "R2",
        150,
        ("raft.reads:_arrive", "if is_quorum_of(core.halves, (core.id, read.source)):", "if True:"),
        focus=LONG_REIGNS,
        first=414,
    ),
    scripted(
        "a read joins a round that has already begun",
        "R2",
        "raft/test_reads.py::test_rule_r2_a_round_already_under_way_does_not_confirm_a_later_read",
        ("raft.reads:begin_round", "leader.round += 1", "leader.round += not leader.reads_pending"),
    ),
    mutant(
        "a follower reads without a read index",
        "R1",
        20,
        (
            "replica.reads.read_index:Reads._ask",
            "if self._node.read_index(self._context):",
            "if self._node.leader != self._node.id:\n"
            "        self.confirmed.append((0, self._node.term, ReadIndexBatch(requests, now_ms, False)))\n"
            "    elif self._node.read_index(self._context):",
        ),
    ),
    mutant(
        "a confirmed read does not wait for its index",
        "R1",
        20,
        ("replica.reads.read_index:Reads.runnable", "confirmed[0][0] <= applied", "True"),
    ),
    mutant(
        "a read joins a read-index request that was already sent",
        "R3",
        40,
        (
            "raft.reads:read_index",
            "state.reads_unsent.append(context)",
            "(next(reversed(state.reads_sent.values()))[1] if state.reads_sent else state.reads_unsent)"
            ".append(context)",
        ),
        focus=LATE_REPLIES,
    ),
    mutant(
        "a leader that steps down answers the reads that wait",
        "R3",
        200,
        (
            "raft.transitions:_leave",
            "core.reads_dropped += waiting_contexts(core)",
            "read_state = __import__('balsadb.raft.ready').raft.ready.ReadState\n"
            "    core.reads_ready += [\n"
            "        read_state(context, core.log.commit_index, core.wall_ms, core.term)\n"
            "        for context in waiting_contexts(core)\n"
            "    ]",
        ),
        first=6,
    ),
    scripted(
        "a response to an earlier boot confirms a new read",
        "R3",
        "raft/test_scenarios.py::test_26_an_answer_to_a_former_process_confirms_nothing",
        ("raft.reads:handle_response", " or message.boot != core.boot", ""),
    ),
    scripted(
        "a round is acknowledged in a term that is not on disk",
        "R4",
        "raft/test_reads.py::test_rule_r4_no_round_is_acknowledged_in_a_term_that_is_not_on_disk",
        ("raft.core:Core.may_acknowledge", "disk.term == self.term", "True"),
    ),
)
