"""Checkpoints, log compaction and snapshot installation (rules C1-C5, P4, R5, W5)."""

from mutants.catalogue.mutant import fuzzed, mutant, scripted

CHECKPOINTS = {"small_checkpoints": True, "nodes": 3, "crashes": 60.0}
"""Frequent checkpoints, and restarts from them."""
ALL_DOWN = {"small_checkpoints": True, "all_down": 30.0, "nodes": 3}
"""All nodes crash at once, so only what is on disk survives."""

SNAPSHOTS = (
    mutant(
        "the applied index on disk is ahead of the data",
        "C1, scenario 57",
        60,
        (
            "kv.store.checkpoint:Checkpoint.build",
            "encode_metadata(self.metadata)",
            'encode_metadata(__import__("msgspec").structs.replace(self.metadata, index=self.index + 1))',
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "the applied index on disk is behind the data",
        "C1, scenario 57",
        60,
        (
            "kv.store.checkpoint:Checkpoint.build",
            "encode_metadata(self.metadata)",
            'encode_metadata(__import__("msgspec").structs.replace('
            "self.metadata, index=max(0, self.index - 1)))",
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "removed keys stay on disk",
        "C1",
        60,
        ("kv.store.checkpoint:Checkpoint._build_records", "batch.remove(key)", "pass"),
        focus=CHECKPOINTS,
    ),
    mutant(
        "the origins are left out of the state",
        "C1, P2",
        60,
        (
            "kv.apply.machine:StateMachine._metadata",
            "tuple(sorted((node, row.boot, row.last) for node, row in self.origins.items()))",
            "()",
        ),
        focus=CHECKPOINTS,
    ),
    mutant(
        "log time is left out of the state",
        "C2, S6",
        60,
        ("kv.apply.machine:StateMachine._metadata", "log_time_ms=self.log_time_ms", "log_time_ms=0"),
        focus=CHECKPOINTS,
    ),
    mutant(
        "a checkpoint includes entries that are not synced locally",
        "C3",
        100,
        (
            "replica.applying.checkpoints:Checkpoints.freeze",
            "or machine.applied_index > node.durable_index",
            "",
        ),
        focus={"small_checkpoints": True, "power_losses": 60.0, "slow_sync": 0.1},
        first=13,
    ),
    mutant(
        "the log is compacted when a checkpoint is frozen, before it is written",
        "C1",
        60,
        (
            "replica.applying.checkpoints:Checkpoints.freeze",
            "return machine.freeze()",
            "checkpoint = machine.freeze(); node.compact(checkpoint.index); return checkpoint",
        ),
        focus=ALL_DOWN,
    ),
    mutant(
        "the log is compacted beyond the state on disk",
        "C1, scenario 58",
        60,
        (
            "replica.applying.checkpoints:Checkpoints.written",
            "min([checkpoint.index, tail_first - 1, *kept])",
            "min(self._node.applied_index, self._node.durable_index)",
        ),
        focus=ALL_DOWN,
    ),
    scripted(
        "a snapshot's configuration is ignored when the log is kept",
        "C2",
        "raft/test_snapshots.py"
        "::test_a_node_that_had_lost_its_state_acts_by_the_configuration_inside_the_one_it_gets",
        ("raft.core:Core.restore", "self.configurations.rebase(index, configuration)", "pass"),
    ),
    scripted(
        "a log that conflicts with an installed snapshot is kept",
        "C4",
        "raft/test_snapshots.py",
        ("raft.core:Core.restore", "if log.term_at(index) == term:", "if index <= log.last_index:"),
    ),
    scripted(
        "the log after a snapshot is compacted during its transfer",
        "C5",
        "replica/test_snapshots.py::test_what_a_follower_is_being_sent_keeps_the_log_behind_it",
        ("replica.applying.checkpoints:Checkpoints.written", "tail_first - 1, *kept", "tail_first - 1"),
    ),
    scripted(
        "payloads that a snapshot includes are reported as not applied",
        "P4",
        "replica/test_snapshots.py",
        (
            "replica.applying.responder:Responder.installed",
            "self._requests.refuse(request, UNKNOWN)",
            "from balsadb.replica.requests.refusals import NOT_APPLIED; "
            "self._requests.refuse(request, NOT_APPLIED)",
        ),
    ),
    mutant(
        "a node without a state campaigns",
        "W5",
        100,
        ("raft.core:Core.may_campaign", "busy = self.installing or self.stateless", "busy = self.installing"),
        focus={"small_checkpoints": True, "nodes": 3, "state_losses": 60.0, "crashes": 60.0},
        first=12,
    ),
    mutant(
        "a node without a state applies what it has of the log",
        "W5",
        100,
        (
            "replica.pipeline:Pipeline._takes_committed",
            " or core.stateless",
            "",
        ),
        focus={"small_checkpoints": True, "nodes": 3, "state_losses": 60.0, "crashes": 60.0},
    ),
    scripted(
        "a stale prefetched record replaces an evicted newer one",
        "R5",
        "kv/store/test_cached_store.py",
        ("kv.store.cached_store:CachedStore.prefetched", "evictions != cache.evictions", "False"),
    ),
    scripted(
        "reads of cold keys are answered out of order",
        "P6",
        "replica/test_prefetch.py",
        ("replica.reads.runner:ReadRunner._answer_due", "request = due.popleft()", "request = due.pop()"),
    ),
    fuzzed(
        "a large value outlives its key",
        "C1",
        20,
        ("kv.store.cached_store:CachedStore.remove", "self.buffer.large.replaced.add(key)", "pass"),
    ),
    fuzzed(
        "the large values of a flushed database stay on disk",
        "C1",
        40,
        ("kv.store.checkpoint:Checkpoint.build", "separates and not is_of_pages(names)", "False"),
    ),
    fuzzed(
        "a large value comes back from the disk with its old expiry time",
        "S4",
        40,
        ("kv.store.read_cache:ReadCache.add", "record = with_value(stub.stored(), record[VALUE])", "pass"),
    ),
)
