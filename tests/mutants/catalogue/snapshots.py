"""The state on disk: checkpoints, compaction, and states that come from another node (rules C1-C5, P4, R5,
W5)."""

from mutants.catalogue.mutant import mutant, scripted

CHECKPOINTS = {"small_checkpoints": True, "nodes": 3, "crashes": 60.0}
"""Many checkpoints, and processes that begin with them."""
ALL_DOWN = {"small_checkpoints": True, "all_down": 30.0, "nodes": 3}
"""No node is left that remembers more than what is on disk."""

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
        ("kv.store.checkpoint:Checkpoint.build", "batch.remove(key)", "pass"),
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
        "a checkpoint is made before the own disk has its entries",
        "C3",
        100,
        ("replica.checkpoints:Checkpoints.freeze", "or machine.applied_index > node.durable_index", ""),
        focus={"small_checkpoints": True, "power_losses": 60.0, "slow_sync": 0.1},
        first=13,
    ),
    mutant(
        "the log goes when a checkpoint is made and not when it is written",
        "C1",
        60,
        (
            "replica.checkpoints:Checkpoints.freeze",
            "return machine.freeze()",
            "checkpoint = machine.freeze(); node.compact(checkpoint.index); return checkpoint",
        ),
        focus=ALL_DOWN,
    ),
    mutant(
        "the log goes further than the state on disk",
        "C1, scenario 58",
        60,
        (
            "replica.checkpoints:Checkpoints.written",
            "min([checkpoint.index, tail_first - 1, *kept])",
            "min(self._node.applied_index, self._node.durable_index)",
        ),
        focus=ALL_DOWN,
    ),
    scripted(
        "the oldest file of the log is removed last",
        "W2",
        "storage/wal/test_compaction.py::test_files_go_oldest_first_each_durably",
        (
            "storage.wal.log:Wal.collect",
            "remove_gently(self._files, self._obsolete[0])",
            "remove_gently(self._files, self._obsolete[-1])",
        ),
        ("storage.wal.log:Wal.collect", "self._obsolete.pop(0)", "self._obsolete.pop()"),
    ),
    scripted(
        "the configuration inside a state is forgotten when the log is kept",
        "C2",
        "raft/test_snapshots.py"
        "::test_a_node_that_had_lost_its_state_acts_by_the_configuration_inside_the_one_it_gets",
        ("raft.core:Core.restore", "self.configurations.rebase(index, configuration)", "pass"),
    ),
    scripted(
        "a log that does not lead to an installed state is kept",
        "C4",
        "raft/test_snapshots.py",
        ("raft.core:Core.restore", "if log.term_at(index) == term:", "if index <= log.last_index:"),
    ),
    scripted(
        "the log behind a state that is being sent goes",
        "C5",
        "replica/test_snapshots.py::test_what_a_follower_is_being_sent_keeps_the_log_behind_it",
        ("replica.checkpoints:Checkpoints.written", "tail_first - 1, *kept", "tail_first - 1"),
    ),
    scripted(
        "the log behind a state that is being sent stays for ever",
        "C5",
        "replica/test_snapshots.py::test_a_follower_that_takes_the_state_too_slowly_does_not_keep_the_log_for_ever",
        (
            "replica.checkpoints:Checkpoints.written",
            "if self._logged_bytes - logged <= max(bound, size)",
            "if True",
        ),
    ),
    scripted(
        "payloads whose replies an install has skipped are forgotten",
        "P4",
        "replica/test_snapshots.py",
        ("replica.executor:Executor.install", "self._requests.refuse(request, UNKNOWN)", "pass"),
    ),
    scripted(
        "payloads that ran unseen are told as not applied",
        "P4",
        "replica/test_snapshots.py",
        (
            "replica.executor:Executor.install",
            "self._requests.refuse(request, UNKNOWN)",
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
            "replica.replica:Replica.turn",
            "not (executor.handed or executor.installing or node.stateless)",
            "not (executor.handed or executor.installing)",
        ),
        focus={"small_checkpoints": True, "nodes": 3, "state_losses": 60.0, "crashes": 60.0},
    ),
    scripted(
        "a record that was read before it was forgotten is believed",
        "R5",
        "kv/store/test_cached_store.py",
        ("kv.store.cached_store:CachedStore.prefetched", "evictions != cache.evictions", "False"),
    ),
    scripted(
        "a record that was read ahead is believed whose key left memory for those before it",
        "R5",
        "kv/store/test_cached_store.py",
        (
            "kv.store.cached_store:CachedStore.prefetched",
            "for key, record in missing:",
            "for key, record in (one for one in zip(keys, records) if one[0] not in table.shard(one[0])):",
        ),
    ),
    scripted(
        "a key is taken for present that was removed while a group with its absence was being forgotten",
        "R5",
        "kv/store/test_cached_store.py",
        ("kv.store.read_cache:ReadCache._drain", "evicted_absence = True", "pass"),
    ),
    scripted(
        "a checkpoint that is being written changes with its keys",
        "C1",
        "kv/store/test_cached_store.py",
        ("kv.store.cached_store:CachedStore.write", "former.epoch == buffer.epoch", "former is not _MISSING"),
    ),
    scripted(
        "a key that was removed is still known to be on disk",
        "C2",
        "kv/store/test_cached_store.py",
        ("kv.store.existence_filter:ExistenceFilter.discard", "place >= 0", "False"),
    ),
    scripted(
        "keys are known to be on disk that were cleared away",
        "C2",
        "kv/store/test_cached_store.py",
        (
            "kv.store.existence_filter:ExistenceFilter.clear",
            "self._table =",
            "self._table = getattr(self, '_table', None) or",
        ),
    ),
    scripted(
        "a read does not wait for the reads before it",
        "R5, P6",
        "replica/test_prefetch.py",
        ("replica.executor:Executor.answer_reads", "request = due.popleft()", "request = due.pop()"),
    ),
    scripted(
        "an entry does not wait for its keys",
        "R5",
        "replica/test_prefetch.py",
        ("replica.prefetch:Prefetcher.serve_entries", "return self._read(keys)", "return True"),
    ),
    scripted(
        "an installed state is acknowledged before the log begins behind it",
        "C4",
        "raft/test_snapshots.py::"
        "test_an_installed_state_is_acknowledged_once_the_log_begins_behind_it_and_its_entries_only_from_disk",
        ("raft.core:Core.may_acknowledge", "and not disk.restarting", ""),
    ),
)
