"""Read leases (rule R7)."""

from mutants.catalogue.mutant import LEASES, mutant, scripted

ASKED = {**LEASES, "leases": False, "lease_clients": True}
"""Only some clients allow leases."""

LEASE_BUGS = (
    mutant(
        "a lease never ends",
        "R7",
        20,
        ("raft.lease:Lease.take_promise", "self._began_ms + lease_ms", "self._began_ms + 1_000_000"),
        focus=LEASES,
    ),
    mutant(
        "a node votes in spite of its promise",
        "R7",
        100,
        ("raft.election:_is_bound", "core.promise.binds(core.steady_ms)", "False"),
        focus=LEASES,
    ),
    mutant(
        "a node campaigns in spite of its promise",
        "R7",
        100,
        ("raft.election:tick", "core.promise.binds(core.steady_ms)", "False"),
        focus=LEASES,
    ),
    mutant(
        "a restart forgets a promise",
        "R7",
        200,
        ("raft.lease:Promise.__init__", "self._is_due = may_be_forgotten", "self._is_due = False"),
        focus={**LEASES, "ambushes": 300.0},
    ),
    mutant(
        "a lease outlives a leadership transfer",
        "R7",
        100,
        ("raft.handover:advance", "leader.lease.give_up()", "pass"),
        focus={**LEASES, "transfers": 300.0, "clogs": 120.0},
    ),
    mutant(
        "a leader takes a new lease after a leadership transfer",
        "R7",
        100,
        ("raft.lease:Lease.give_up", "0, True", "0, False"),
        focus={**LEASES, "transfers": 300.0, "loss": 0.2, "straggling": 0.2},
    ),
    mutant(
        "a lease is counted from the arrival of the promises",
        "R7",
        100,
        (
            "raft.replication:handle_round_ack",
            "leader.lease.take_promise(",
            "leader.lease._began_ms = core.steady_ms\n        leader.lease.take_promise(",
        ),
        focus=LEASES,
    ),
    mutant(
        "a promise leaves no margin for clock drift",
        "R7",
        200,
        ("raft.lease:Promise.make", "now_ms + self._promise_ms", "now_ms + self._promise_ms * 5 // 6"),
        focus=LEASES,
    ),
    mutant(
        "an acknowledgement without a promise gives a lease",
        "R7",
        200,
        ("raft.replication:handle_round_ack", "if message.promises:", "if True:"),
        focus={**LEASES, "lease_switches": 300.0, "ambushes": 1.0},
    ),
    mutant(
        "a follower does not keep a promise that it was asked for",
        "R7",
        50,
        (
            "raft.following:flush",
            "core.promise.make(core.steady_ms)",
            "core.promise.leases_on and core.promise.make(core.steady_ms)",
        ),
        focus=ASKED,
    ),
    mutant(
        "a lease confirms a batch in which only some reads allow it",
        "R7",
        50,
        ("replica.reads.read_index:Reads._ask", "allowing == len(requests)", "True"),
        focus=ASKED,
    ),
    mutant(
        "a lease also confirms older reads that wait for a round",
        "R7",
        50,
        (
            "replica.reads.read_index:Reads._ask",
            "len(requests) and not (asked or is_probe)",
            "len(requests) and not is_probe",
        ),
        focus=ASKED,
    ),
    mutant(
        "a quick read trusts a lease that has ended",
        "R7",
        50,
        (
            "replica.reads.quick_reads:QuickReads.answer",
            "leader.lease.is_fresh(now_ms, self._lease_ms)",
            "leader.lease.until_ms",
        ),
        focus={**ASKED, "election_ticks": 50, "partitions": 120.0, "coups": 120.0},
    ),
    scripted(
        "a lease outlives a change of the members",
        "R7",
        "raft/test_leases.py::test_rule_r7_a_change_of_the_members_ends_the_lease",
        ("raft.roles:Leader.adopt", "self.lease.until_ms = 0", "pass"),
    ),
)
