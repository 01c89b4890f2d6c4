"""Back-pressure and process pauses (rules B1-B3, R4)."""

from mutants.catalogue.mutant import AT_REST, mutant, scripted

PRESSURE = (
    mutant(
        "a leader accepts unlimited proposals",
        "B1",
        200,
        ("raft.replication:admit", "if outstanding and", "if False and"),
        first=22,
    ),
    mutant(
        "back-pressure ignores committed entries that are not yet on the leader's disk",
        "B1",
        400,
        ("raft.replication:maybe_commit", "min(agreed, log.durable_index, log.applied_index)", "agreed"),
        first=22,
    ),
    mutant(
        "the number of pending reads is unbounded",
        "R4",
        200,
        ("raft.reads:_queue", "if leader.reads_count >= core.options.reads_max:", "if False:"),
        first=18,
    ),
    scripted(
        "messages queue for a peer that does not read",
        "B1",
        "server/peers/test_queue.py",
        ("server.peers.connections:Peers.send", " or link.get_write_buffer_size() > OUTBOX_BYTES_MAX", ""),
    ),
    scripted(
        "a tick runs before the messages that arrived during a pause",
        "B3",
        "server/runtime/test_driver_order.py",
        (
            "server.runtime.ticker:Ticker._on_timer",
            "self._loop.call_soon(self._loop.call_soon, self._make_tick_due)",
            "self._make_tick_due()",
        ),
    ),
    scripted(
        "a read runs while an entry is suspended",
        "B4",
        "replica/test_time_slices.py",
        (
            "replica.reads.runner:ReadRunner.answer",
            "self._status.is_usable",
            "self._status.is_usable or self._status.is_busy",
        ),
    ),
    scripted(
        "a node sleeps through the timeout of a blocked command",
        "B6",
        "sim/test_rest.py::test_timeouts_and_expiry_are_punctual",
        ("replica.rest:Rest.begin", "queues.blocked.due_ms", "own_ms"),
    ),
    scripted(
        "a write is proposed at the last moment",
        "B7",
        "sim/test_overload.py::test_an_overloaded_cluster_acknowledges_what_it_applies[network-leader]",
        ("replica.writes.admission:Admission.earliest_deadline_ms", "term == self._term", "False"),
    ),
    scripted(
        "writes leave no capacity to a member that is behind",
        "B8",
        "sim/test_overload.py::test_a_follower_catches_up_from_the_log_under_overload",
        ("replica.writes.admission:Admission.holds_back", " or self.is_yielding", ""),
    ),
    mutant(
        "a leader sleeps through its heartbeat",
        "B6",
        20,
        ("raft.quiet:quiet_ticks", "state.elapsed - 1", "state.elapsed"),
        focus=AT_REST,
    ),
    mutant(
        "a node sleeps through its staleness probe",
        "B6",
        20,
        ("replica.rest:Rest.begin", "queues.reads.due_ms", "own_ms"),
        focus=AT_REST,
    ),
    mutant(
        "a rest outlasts a new entry",
        "B6",
        20,
        ("replica.rest:Rest.lasts", " and self._is_unchanged()", ""),
        focus=AT_REST | {"leases": True, "lease_switches": 60.0},
    ),
    scripted(
        "durable entries never leave the cache",
        "B2",
        "raft/test_log.py::test_the_cache_keeps_what_is_not_durable_whatever_its_size",
        ("raft.log:Log._evict", "while count < evictable and size > goal:", "while False:"),
    ),
)
