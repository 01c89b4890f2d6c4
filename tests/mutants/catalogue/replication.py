"""Log replication and commit (Raft paper, 5.3 and 5.4; rules W1, P7, S6, M2)."""

from mutants.catalogue.mutant import COUPS, STRAGGLING_COUPS, WRONG_CLOCKS, mutant, scripted

REPLICATION = (
    scripted(
        "entries of earlier terms are committed by counting",
        "paper 5.4.2",
        "raft/test_paper.py::test_5_4_2_figure_8_an_entry_of_a_former_term_is_not_committed_by_counting",
        ("raft.replication:maybe_commit", " or log.term_at(agreed) != core.term", ""),
    ),
    mutant(
        "a leader counts itself before its disk is done",
        "W1",
        20,
        (
            "raft.replication:durable_moved",
            "durable = core.log.durable_index",
            "durable = core.log.last_index",
        ),
    ),
    mutant(
        "a follower acknowledges before its disk is done",
        "W1",
        40,
        (
            "raft.following:_match",
            "return min(follower.verified, core.log.durable_index)",
            "return follower.verified",
        ),
    ),
    mutant(
        "a follower acknowledges what it has not verified",
        "paper 5.3",
        100,
        (
            "raft.following:_match",
            "return min(follower.verified, core.log.durable_index)",
            "return core.log.durable_index",
        ),
        first=16,
    ),
    mutant(
        "any overlap truncates the log",
        "paper 5.3",
        40,
        (
            "raft.following:_merge",
            "if here == entry.term:\n                continue",
            "if here == entry.term and entry.index <= log.commit_index:\n                continue",
        ),
    ),
    mutant(
        "an entry that conflicts stays",
        "paper 5.3",
        100,
        ("raft.following:_merge", "if here == entry.term:\n", "if True:\n"),
    ),
    mutant(
        "the log before an append is not compared",
        "paper 5.3",
        200,
        (
            "raft.following:handle_append",
            "if prev >= log.base_index and log.term_at(prev) != message.prev_term:",
            "if prev > log.last_index:",
        ),
        first=7,
    ),
    mutant(
        "a heartbeat commits entries that the follower has not verified",
        "paper 5.3",
        100,
        (
            "raft.following:_take_commit",
            "min(follower.leader_commit, follower.verified)",
            "min(follower.leader_commit, core.log.last_index)",
        ),
        first=16,
    ),
    mutant(
        "a write in flight marks entries as durable that replaced its own",
        "W1",
        200,
        (
            "raft.durability:Durability.truncated",
            "self._inflight_last = min(self._inflight_last, self._log.last_index)",
            "pass",
        ),
        focus=COUPS,
        first=24,
    ),
    mutant(
        "the end of a write makes later entries durable too",
        "W1",
        20,
        (
            "raft.durability:Durability.persisted",
            "max(log.durable_index, self._inflight_last)",
            "log.last_index",
        ),
    ),
    mutant(
        "entries that are not durable leave the cache",
        "B2",
        20,
        (
            "raft.log:Log._evict",
            "self.durable_index - self.cache_first + 1",
            "self.last_index - self.cache_first",
        ),
    ),
    mutant(
        "log time follows the leader's own clock",
        "S6",
        40,
        (
            "raft.replication:stamp_now",
            "max(core.log.last_time_ms, leader.clock.now_ms(core.steady_ms))",
            "core.wall_ms",
        ),
        first=9,
    ),
    mutant(
        "log time follows the clocks when they jump",
        "S6",
        40,
        (
            "raft.clock:LogClock.steer",
            "max(-1, min(1, true_offset - self.offset))",
            "true_offset - self.offset",
        ),
        focus=WRONG_CLOCKS,
    ),
    mutant(
        "a new leader takes log time from the wall clocks",
        "S6",
        40,
        ("raft.replication:begin_clock", "if offset is None:", "if True:"),
        focus=WRONG_CLOCKS,
    ),
    mutant(
        "a repeated append is acknowledged while the first is being written",
        "W1",
        100,
        (
            "raft.following:handle_append",
            "if end <= log.durable_index:\n",
            "if entries and entries[-1].index < log.last_index:\n"
            "        core.outbox.append(AppendResponse(core.id, message.source, core.term, end))\n"
            "    if end <= log.durable_index:\n",
        ),
    ),
    mutant(
        "a lost append is not noticed",
        "scenario 22",
        100,
        ("raft.replication:handle_round_ack", "if message.sent:", "if False:"),
        first=11,
    ),
    mutant(
        "a leader appends what was addressed to another term",
        "P1",
        100,
        (
            "raft.node:_reconcile_term",
            "core.outbox.append(ProposeRejected(core.id, message.source, core.term, False))",
            "return True",
        ),
        focus=STRAGGLING_COUPS,
        first=26,
    ),
    scripted(
        "a majority of one half of a joint configuration is enough",
        "M2",
        "raft/test_quorum.py::test_both_halves_must_agree_while_joint_and_learners_never_count",
        ("raft.quorum:is_quorum", "return all(", "return any("),
    ),
    scripted(
        "a removed node id is reused",
        "P5",
        "raft/test_configuration.py::test_steps_that_could_let_two_majorities_decide_or_revive_an_id",
        ("raft.configuration:change_fault", "if not set(old.removed) <= set(new.removed):", "if False:"),
    ),
    scripted(
        "the origin of an entry learns of its commit only by heartbeat",
        "P7",
        "raft/test_replication.py::test_rule_p7_the_origin_hears_of_the_commit_at_once_and_the_others_later",
        ("raft.replication:maybe_commit", "leader.notify.add(origins.popleft()[1])", "origins.popleft()"),
    ),
)
