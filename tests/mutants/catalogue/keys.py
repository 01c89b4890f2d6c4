"""Keys that expire, WATCH, and removing everything (rules S5, S6, S7)."""

from mutants.catalogue.mutant import scripted

_EXPIRING = "kv/apply/test_expiring_keys.py"
_FOLLOWING = "replica/test_following.py"

KEYS = (
    scripted(
        "a read's clock decides whether a key is there",
        "S6",
        f"{_EXPIRING}::test_reads_neither_move_time_nor_remove_anything",
        (
            "kv.apply.machine:StateMachine.tell_time",
            "self._space.now_ms = max(clock_ms, self.log_time_ms)",
            "self._space.pass_time(max(clock_ms, self.log_time_ms), True)",
        ),
    ),
    scripted(
        "a read removes a key that is due",
        "S6",
        f"{_EXPIRING}::test_more_than_an_entry_removes_reads_as_absent_at_once_and_goes_with_the_next_ones",
        ("kv.state.keyspace:Keyspace.get", "record = None", "record = self.records.remove(key)"),
    ),
    scripted(
        "what is due and not removed yet is still there",
        "S5",
        f"{_EXPIRING}::test_more_than_an_entry_removes_reads_as_absent_at_once_and_goes_with_the_next_ones",
        ("kv.state.keyspace:Keyspace.get", "if self._overdue and", "if False and"),
    ),
    scripted(
        "a hint is believed without a look at the key",
        "C1",
        f"{_EXPIRING}::test_an_overwritten_key_does_not_go_at_its_former_deadline",
        ("kv.apply.expiring_keys:ExpiringKeys._expire_key", "if own_ms == deadline_ms or", "if True or"),
    ),
    scripted(
        "a key whose deadline was put off loses its hint",
        "S6",
        f"{_EXPIRING}::test_a_deadline_that_was_put_off_gets_its_hint_when_the_former_one_is_due",
        ("kv.apply.expiring_keys:ExpiringKeys._expire_key", "if is_later:", "if False:"),
    ),
    scripted(
        "KEEPTTL is ignored",
        "S6",
        f"{_EXPIRING}::test_what_becomes_of_a_deadline",
        ("kv.commands.set_options:parse_options", "options.keep = True", "options.keep = False"),
    ),
    scripted(
        "WATCH is ignored",
        "S7",
        "kv/apply/test_watching.py",
        ("kv.apply.execution:_run_transaction", "if any(", "if False and any("),
    ),
    scripted(
        "an EXEC leaves before the versions of its WATCH are known",
        "S7",
        "server/clients/test_connection.py::"
        "test_what_follows_a_watch_waits_for_its_versions_whether_it_comes_with_it_or_later",
        (
            "server.clients.net.connection:ClientConnection._advance",
            "if self._replies.awaited is not None:",
            "if False:",
        ),
    ),
    scripted(
        "removed keys come back from the disk",
        "S5",
        "kv/store/test_cached_store_slices.py::test_all_keys_are_removed_by_a_mark_and_those_on_disk_with_the_next_checkpoint",
        ("kv.store.checkpoint:Checkpoint.build", "if self.cleared:", "if False:"),
    ),
    scripted(
        "a scan goes on behind keys that it never returned",
        "S4",
        "kv/commands/test_scans.py::test_an_unknown_cursor_never_leaves_out_a_key",
        ("kv.state.scan_cursors:Cursors.position", '.rstrip(b"\\0")', ""),
    ),
    scripted(
        "a client that follows changes misses those of the last entry that it knows",
        "R3",
        f"{_FOLLOWING}::test_a_client_hears_of_its_keys_alone_in_the_order_of_the_log",
        (
            "kv.state.change_feed:ChangeFeed.behind",
            "bisect_right(self._indexes, index,",
            "1 + bisect_right(self._indexes, index,",
        ),
    ),
    scripted(
        "changes that are no longer kept are passed over",
        "R3",
        f"{_FOLLOWING}::test_changes_that_are_gone_are_not_passed_over_in_silence",
        (
            "kv.state.change_feed:ChangeFeed._drop",
            "self.oldest, self._changes[gone] = self._indexes[gone], []",
            "pass",
        ),
    ),
    scripted(
        "a client that follows changes is not woken",
        "R3",
        f"{_FOLLOWING}::test_waits_do_not_overlook_keys_of_another_length",
        ("replica.waiters:Waiters.following", "change.key[:length] in counts", "change.key in counts"),
    ),
)
