"""Elections: votes, campaigns and eligibility (Raft paper, 5.2 and 5.4.1; rules M1, M3, W5)."""

from mutants.catalogue.mutant import COUPS, mutant, scripted

ELECTION = (
    mutant(
        "a vote is given twice in a term",
        "paper 5.2",
        40,
        ("raft.election:handle_vote_request", "or core.vote not in (NO_NODE, message.source)", "or False"),
        first=10,
    ),
    mutant(
        "a vote is given to a log that is behind",
        "paper 5.4.1",
        40,
        (
            "raft.log:Log.up_to_date",
            "return (last_term, last_index) >= (self.last_term, self.last_index)",
            "return True",
        ),
        first=6,
    ),
    mutant(
        "logs are compared by length before term",
        "paper 5.4.1",
        200,
        (
            "raft.log:Log.up_to_date",
            "return (last_term, last_index) >= (self.last_term, self.last_index)",
            "return (last_index, last_term) >= (self.last_index, self.last_term)",
        ),
        focus=COUPS | {"nodes": 3, "loss": 0.2},
        first=39,
    ),
    mutant(
        "the vote is not persisted",
        "paper figure 2",
        200,
        (
            "storage.wal.records:Codec.hard_state",
            "state.term, state.vote, state.commit",
            "state.term, 0, state.commit",
        ),
    ),
    scripted(
        "a vote is given before it is durable",
        "paper figure 2",
        "raft/test_scenarios.py::test_6_a_vote_is_on_disk_before_it_is_given_and_survives_a_restart",
        (
            "raft.election:handle_vote_request",
            "core.hold(_response(",
            "core.outbox.append(_response(",
        ),
    ),
    scripted(  # the simulator needs hundreds of seeds for it
        "a candidate asks before its own vote is durable",
        "scenario 6",
        "raft/test_scenarios.py::test_6_a_candidate_asks_for_votes_only_when_its_own_is_on_disk",
        ("raft.election:_request_votes", "core.hold(request)", "core.outbox.append(request)"),
        (
            "raft.election:_request_votes",
            "core.hold(VoteResponse(core.id, core.id, core.term, True))",
            "core.state.votes[core.id] = True\n    _count(core, core.state)",
        ),
        ("raft.transitions:become_leader", "or core.disk.term != core.term", ""),
        (
            "raft.invariants:_check_leader",
            "if core.disk.term != core.term:",
            "if False:",
        ),
    ),
    mutant(
        "an append clears the vote",
        "paper 5.2",
        20,
        ("raft.following:handle_append", "log = core.log\n", "log = core.log\n    core.vote = 0\n"),
    ),
    mutant(
        "half of an even number of voters is a majority",
        "paper 5.2",
        40,
        ("raft.quorum:is_quorum", "* 2 > len(half)", "* 2 >= len(half)"),
        ("raft.quorum:agreed_number", "(len(reached) - 1) // 2", "len(reached) // 2"),
    ),
    mutant(
        "a message of an earlier term is accepted",
        "paper 5.1",
        40,
        (
            "raft.node:Node.step",
            "if message.term == core.term or _reconcile_term(core, message):",
            "if message.term <= core.term or _reconcile_term(core, message):",
        ),
    ),
    scripted(
        "messages of a removed node are accepted",
        "M1",
        "raft/test_election.py::test_a_removed_node_is_not_heard",
        ("raft.node:Node.step", "if message.source in core.configurations.gone:", "if False:"),
    ),
    scripted(
        "a node that may have lost its data votes",
        "W5",
        "raft/test_election.py::test_a_node_with_amnesia_neither_votes_nor_campaigns_nor_acknowledges",
        ("raft.election:handle_vote_request", "or not core.may_grant()", ""),
        ("raft.election:_handle_pre_vote_request", "or not core.may_grant()", ""),
    ),
    scripted(
        "a learner campaigns",
        "M3",
        "raft/test_paper.py::test_4_2_1_a_learner_gets_the_log_and_neither_votes_nor_campaigns",
        ("raft.core:Core.may_campaign", " and self.configurations.may_vote(self.id)", ""),
    ),
    scripted(
        "a pre-vote is granted although the leader is alive",
        "thesis 9.6",
        "raft/test_election.py::test_a_pre_vote_is_refused_while_a_leader_is_heard_even_to_a_better_log",
        ("raft.election:hears_leader", "return state.leader != NO_NODE and", "return False and"),
    ),
    scripted(
        "a vote rejection carries the candidate's term",
        "scenario 15",
        "raft/test_scenarios.py::test_15_a_refusal_carries_the_voters_own_term",
        (
            "raft.election:_refuse",
            "core.term, False",
            "message.term, False",
        ),
    ),
    scripted(
        "a leader without a quorum does not step down",
        "scenario 11",
        "raft/test_scenarios.py::test_11_a_leader_in_the_minority_acknowledges_nothing_and_steps_down",
        ("raft.replication:tick", "if not is_quorum(core.halves, live):", "if False:"),
    ),
    mutant(
        "the vote is forgotten in a restart",
        "paper figure 2",
        40,
        (
            "storage.wal.recovery:Replay.finish",
            "hard_state=state,",
            "hard_state=HardState(state.term, 0, state.commit),",
        ),
    ),
)
