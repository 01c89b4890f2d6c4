"""Proposals and their replies (rules P1-P3, P6)."""

from mutants.catalogue.mutant import QUICK_RESTARTS, mutant, scripted

REPLICA = (
    mutant(
        "commands are proposed again before their old payload is dead",
        "P1",
        40,
        (
            "replica.writes.proposals:Proposals.flush",
            "if window and window[-1].term != node.term:",
            "if window and window[-1].term != node.term:\n"
            "            self.discard_dead(node.term)\n"
            "            continue\n"
            "        if False:",
        ),
    ),
    mutant(
        "payloads of the current term are treated as dead",
        "P1",
        20,
        (
            "replica.writes.proposals:Proposals.discard_dead",
            "window[0].term >= term",
            "window[0].term > term",
        ),
    ),
    mutant(
        "a duplicate payload runs again",
        "P2",
        20,
        ("kv.apply.machine:StateMachine._admit", "if not (follows or begins):", "if False:"),
    ),
    mutant(
        "payloads run with gaps before them",
        "P2",
        400,
        (
            "kv.apply.machine:StateMachine._admit",
            "batch.sequence == origin.last + 1",
            "batch.sequence > origin.last",
        ),
    ),
    mutant(
        "a payload of an older boot restarts the sequence",
        "P2",
        400,
        (
            "kv.apply.machine:StateMachine._admit",
            "begins = batch.boot > origin.boot and",
            "begins = batch.boot != origin.boot and",
        ),
        focus=QUICK_RESTARTS | {"election_ticks": 50, "partitions": 0.0},
        first=133,
    ),
    scripted(
        "a client gets the reply to a write of a cloned node",
        "P2",
        "replica/test_replica.py::test_rule_p2_no_client_is_answered_with_what_a_copy_of_the_node_wrote",
        ("replica.applying.responder:Responder.answer", "if own is None:", "if outcome.boot > self.boot:"),
    ),
    mutant(
        "the boot counter is not incremented",
        "P2",
        40,
        ("storage.directory.datadir:DataDirectory.open", "boot=meta.boot + 1", "boot=max(meta.boot, 1)"),
    ),
    mutant(
        "the incremented boot counter is not synced",
        "P2",
        400,
        (
            "storage.directory.datadir:DataDirectory.update_meta",
            "file.sync()",
            "pass",
        ),
        ("storage.directory.datadir:DataDirectory.update_meta", "files.sync_directory(self.path)", "pass"),
    ),
    mutant(
        "a client gets the reply of whichever payload runs next",
        "scenario 33",
        40,
        (
            "replica.applying.responder:Responder.answer",
            "if not outcome.ran or outcome.node != self._node or outcome.boot < self._boot:\n"
            "        return False\n    if own is None:",
            "window = self.proposals._window\n"
            "    due = sum(request.answers for request in window[0].requests) if window else 0\n"
            "    if not outcome.ran or not window or due != len(outcome.replies):\n"
            "        return False\n"
            "    outcome.sequence = window[0].batch.sequence\n"
            "    if False:",
        ),
    ),
    mutant(
        "an unknown outcome is reported as not applied",
        "P1",
        40,
        ("replica.writes.proposals:Proposals.tick", "(request, UNKNOWN)", "(request, not_proposed(True))"),
        first=8,
    ),
    mutant(
        "reads and writes of a connection overtake each other",
        "P6",
        40,
        (
            "replica.requests.intake:Intake.submit",
            "not order.backlog and (not order.in_flight or order.kind is request.kind)",
            "True",
        ),
    ),
    mutant(
        "the local reads of a payload run before its writes",
        "P6",
        20,
        (
            "replica.writes.proposals:Proposals._take",
            "(base + position - start, command) for",
            "(base, command) for",
        ),
    ),
    mutant(
        "payloads without progress are not sent again",
        "P3",
        40,
        ("replica.writes.proposals:Proposals.resend", "node.leader != node.id", "False"),
    ),
    scripted(
        "payloads are resent in reverse order",
        "P3",
        "replica/test_proposals.py::test_payloads_without_progress_are_sent_again_in_order_byte_for_byte",
        ("replica.writes.proposals:Proposals.resend", "in self._window]", "in reversed(self._window)]"),
    ),
    scripted(
        "a write in flight outlives the refusal of the write before it",
        "P9",
        "replica/test_gapless.py",
        ("replica.requests.intake:Intake.pass_on", "queues.close_gaps()", "requests.has_gaps = False"),
    ),
    mutant(
        "a connection's writes run again after one was refused",
        "P9",
        30,
        (
            "replica.requests.intake:Intake._dispatch",
            "order.refused_from and order.is_refused(request)",
            "False",
        ),
        focus={"gapless": True, "bulk": False, "raises": 0.0, "drifts": 0.0, "partitions": 60.0},
    ),
    scripted(
        "a follower that is not heard believes that it has contact",
        "M5",
        "sim/test_cut_off.py::test_only_the_node_that_is_cut_off_sends_its_clients_away[follower-mute-0]",
        ("raft.following:note_contact", " - follower.unheard)", ")"),
    ),
    mutant(
        "the requests of a dead payload are lost",
        "P3",
        40,
        (
            "replica.writes.proposals:Proposals.discard_dead",
            "self._requeue([request for payload in window for request in payload.requests])",
            "pass",
        ),
    ),
)
