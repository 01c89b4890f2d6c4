"""Keys that are not in memory are read before what needs them runs; nothing overtakes it (rules R5, P6)."""

from __future__ import annotations

from collections import Counter
from unittest.mock import Mock

import pytest

from balsadb.kv.apply import active_expiry, cold_keys, machine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.state.steps import EXPIRY_WORK
from balsadb.kv.store import expiry_index
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.protocol.limits import Limits
from balsadb.raft.entry import encode_entry
from balsadb.raft.types import EntryKind
from balsadb.replica.applying import prefetch
from balsadb.replica.requests.deadlines import STALL_MS_MAX
from balsadb.replica.requests.refusals import UNKNOWN
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import WALL_MS, Rig, write_of
from replica.sizes_rig import SizesRig


def read_of(*keys: str, order: ConnectionOrder | None = None) -> Request:
    commands = [[b"GET", key.encode()] for key in keys]
    return Request(order or ConnectionOrder(), RequestKind.READ, commands, [], len(keys), 1)


@pytest.fixture
def rig():
    """A lone leader that has a, b and c on disk, and nothing in memory."""
    made = Rig(1, (1,))
    made.machine.store.cache.bytes_max = 0
    made.lead()
    made.submit("a", "b", "c")
    made.replica.take_snapshot()
    made.turn()
    made.write()
    while made.machine.store.cache.trim():
        pass
    made.finished.clear()
    made.prompt_reads = False
    return made


def answer(rig: Rig) -> list[bytes]:
    """Read what is wanted and go on; returns which keys that was."""
    keys = rig.read()
    rig.turn()
    return keys


@pytest.mark.parametrize(("wait_ms", "reply"), [(10_000, 2), (STALL_MS_MAX + 3_000, UNKNOWN)])
def test_a_write_waits_for_a_slow_prefetch_beyond_its_timeout_unless_the_disk_is_stuck(rig, wait_ms, reply):
    write = Request(ConnectionOrder(), RequestKind.WRITE, [[b"APPEND", b"a", b"x"]], [], 1, 1)
    rig.replica.submit(write, rig.now_ms)
    rig.tick(wait_ms // 10)
    while rig.replica.machine.applied_index < rig.node.commit_index:
        answer(rig)
    assert write.replies == [reply]


def test_a_read_of_a_cold_key_waits_for_it(rig):
    read = read_of("a")
    rig.replica.submit(read)
    rig.turn()
    assert rig.finished == []
    assert answer(rig) == [b"a"]
    assert read.replies == [b"v"]


def test_reads_keep_their_order_however_cold_they_are(rig):
    order = ConnectionOrder()
    cold, other = read_of("a", order=order), read_of("b", order=order)
    rig.replica.submit(cold)
    rig.turn()
    rig.replica.submit(other)
    rig.turn()
    assert rig.finished == []
    answer(rig)
    while rig.prefetches:
        answer(rig)
    assert rig.finished == [cold, other]


def test_a_read_of_what_is_in_memory_does_not_overtake_a_cold_one(rig):
    rig.submit_blindly("cached")
    cold, cached = read_of("a"), read_of("cached")
    rig.finished.clear()
    for request in (cold, cached):
        rig.replica.submit(request)
    rig.turn()
    assert rig.finished == []
    answer(rig)
    assert rig.finished == [cold, cached]


def test_an_entry_waits_for_the_keys_that_it_looks_at_and_those_behind_it_wait_too(rig):
    first, second = write_of("a"), write_of("fresh")
    rig.replica.submit(first)
    rig.turn()
    rig.replica.submit(second)
    rig.turn()
    assert rig.finished == []
    while rig.prefetches:
        answer(rig)
    assert [request.replies for request in (first, second)] == [[2], [1]]


def test_what_collected_at_a_follower_leaves_in_the_turn_in_which_a_payload_on_cold_keys_has_run():
    """Nothing else may come that would wake it before the next tick."""
    rig = Rig(2, (1, 2, 3), collect_commands_min=4)
    rig.machine.store.table.complete = False
    rig.follow()
    rig.prompt_reads = False
    (first,) = rig.submit("a")
    rig.replica.submit(write_of("b"))
    (last,) = rig.submit("c")
    ((term, payload),) = rig.proposed()
    rig.append(encode_entry(term, 1, WALL_MS, EntryKind.COMMANDS, payload), commit=1)
    assert (answer(rig), first.replies) == ([b"a"], [1])
    assert (last.replies, len(rig.proposed())) == (None, 2)


@pytest.mark.parametrize(("bytes_max", "decodings"), [(1_000, 0), (0, 2)])
def test_a_follower_applies_the_batches_that_it_decoded_for_a_prefetch(monkeypatch, bytes_max, decodings):
    monkeypatch.setattr(prefetch, "DECODED_BYTES_MAX", bytes_max)
    monkeypatch.setattr(machine, "decode_batch", decode := Mock(wraps=machine.decode_batch))
    rig = Rig(2, (1, 2, 3))
    rig.machine.store.table.complete = False
    rig.follow()
    payloads = {index: encode_batch(1, 1, index, [[b"APPEND", b"a", b"%d" % index]]) for index in (1, 2)}
    rig.append(
        *[encode_entry(1, at, WALL_MS, EntryKind.COMMANDS, one) for at, one in payloads.items()], commit=2
    )
    assert rig.machine.store.value(b"a") == b"12"
    assert decode.call_count == decodings
    assert not rig.replica._prefetcher._batches


@pytest.mark.parametrize(("command", "searches"), [(b"DEL a", 1), (b"APPEND a v", 2)])
def test_an_entry_is_searched_for_uncached_pages_only_if_it_needs_values(rig, monkeypatch, command, searches):
    rig.machine.store.cache.bytes_max = 2**20
    monkeypatch.setattr(rig.machine.cold, "of_entry", search := Mock(wraps=rig.machine.cold.of_entry))
    rig.replica.submit(write := Request(ConnectionOrder(), RequestKind.WRITE, [command.split()], [], 1, 1))
    rig.turn()
    assert (answer(rig), rig.finished, search.call_count) == ([b"a"], [write], searches)
    assert rig.machine.store.base_reads == 0


def test_what_is_overwritten_without_a_look_is_not_read_first(rig):
    rig.submit_blindly("a")
    assert rig.prefetches == []
    assert len(rig.finished) == 1


def test_keys_of_another_state_are_not_taken(rig):
    """The state was replaced while they were read."""
    rig.replica.submit(read_of("a"))
    rig.turn()
    prefetch = rig.prefetches.pop()
    rig.replica._prefetcher.reset()
    rig.replica.prefetched(prefetch, [(b"of another state", 1, 0)])
    assert rig.machine.store.get(b"a")[0] == b"v"


# --------------------------------------------------------------- deadlines and scans


@pytest.fixture
def few_hints(monkeypatch):
    """So few hints in memory that most are on the disk."""
    monkeypatch.setattr(expiry_index, "NEAR_MAX", 4)
    monkeypatch.setattr(expiry_index, "REFILL_ENTRIES", 2)
    for module in (active_expiry, cold_keys):
        monkeypatch.setattr(module, "EXPIRED_PER_ENTRY_MAX", 3)


def command(*words: bytes, kind: RequestKind = RequestKind.WRITE) -> Request:
    return Request(ConnectionOrder(), kind, [list(words)], [], 1, 1)


def settle(rig: Rig) -> None:
    """Have everything read that is wanted."""
    while rig.prefetches:
        answer(rig)


def expiring(rig: Rig, count: int, ttl_ms: int = 50) -> None:
    """Let keys expire that are on disk alone, and forget when."""
    for number in range(count):
        rig.replica.submit(command(b"SET", b"k%d" % number, b"v", b"PX", b"%d" % (ttl_ms + number)))
        rig.turn()
        settle(rig)
    rig.replica.take_snapshot()
    rig.turn()
    rig.write()
    while rig.machine.store.cache.trim():
        pass
    rig.machine.store.deadlines.restore(rig.base)
    rig.finished.clear()


@pytest.mark.usefixtures("few_hints")
def test_what_is_due_is_read_from_the_disk_before_the_entry_that_removes_it_runs(rig, monkeypatch):
    """Rule R5: hints and keys both; applying itself looks at the disk for nothing."""
    rig.machine.scale_limits(Limits(step_work=3 * EXPIRY_WORK))
    expiring(rig, 9)
    rig.pass_time(1_000)
    rig.prompt_reads = False
    rig.tick(2)
    looks: list[bytes] = []
    monkeypatch.setattr(rig.base, "get_many", lambda keys: [MemoryBackend.get(rig.base, key) for key in keys])
    monkeypatch.setattr(
        rig.base, "get", lambda key, *how: looks.append(key) or MemoryBackend.get(rig.base, key, *how)
    )
    for _ in range(20):
        settle(rig)
        rig.tick()  # an entry removes three keys, and the next one follows
    assert looks == []
    assert rig.machine.next_deadline_ms is None
    assert rig.machine.read([b"DBSIZE"]) == 3


def test_the_keys_of_a_large_step_of_expiry_are_read_before_it_runs(rig):
    rig.machine.scale_limits(Limits(step_work=EXPIRY_WORK))
    expiring(rig, 9)
    rig.machine.apply_empty(rig.machine.applied_index + 1, rig.node.term, rig.machine.log_time_ms + 1_000)
    wanted = rig.machine.cold.of_reads([[b"RAFT.STEP", b"EXPIRE", b"8"]])
    assert wanted == [b"k%d" % number for number in range(1, 9)]


def test_an_idle_leader_appends_one_clock_entry_when_a_key_is_due_and_no_more(rig):
    """Rule S6."""
    rig.prompt_reads = True
    rig.replica.submit(command(b"SET", b"k", b"v", b"PX", b"250"))
    rig.turn()
    last = rig.node.last_index
    rig.tick(20)
    assert rig.node.last_index == last
    rig.pass_time(50)
    rig.tick(20)
    assert rig.node.last_index == last + 1
    assert rig.machine.read([b"EXISTS", b"k"]) == 0


def test_ttl_counts_down_while_nothing_is_written(rig):
    """Rule S6: it subtracts log time as the leader counts it, which came with the read index."""
    rig.prompt_reads = True
    rig.replica.submit(command(b"SET", b"k", b"v", b"PX", b"5000"))
    rig.turn()
    last = rig.node.last_index
    rig.pass_time(1_190)
    rig.tick()
    read = command(b"PTTL", b"k", kind=RequestKind.READ)
    rig.replica.submit(read)
    rig.turn()
    assert read.replies == [3_800]
    assert rig.node.last_index == last


def test_a_scan_has_its_keys_brought_closer_and_then_merges_what_is_newer(rig):
    rig.submit_blindly("bb")
    scan = command(b"SCAN", b"0", b"COUNT", b"100", kind=RequestKind.READ)
    rig.replica.submit(scan)
    rig.turn()
    assert scan.replies is None
    assert rig.prefetches[0].slices == ((b"", 512),)
    answer(rig)
    assert scan.replies == [[b"0", [b"a", b"b", b"bb", b"c"]]]


def test_a_checkpoint_is_made_soon_after_all_keys_were_removed(rig):
    """Until it is written nothing is forgotten from memory."""
    rig.replica.submit(command(b"FLUSHALL"))
    rig.turn()
    rig.submit_blindly("next")
    assert [checkpoint.cleared for checkpoint in rig.checkpoints] == [True]
    rig.write()
    assert list(rig.base.records) == []
    assert rig.machine.read([b"DBSIZE"]) == 1


def test_a_key_that_was_read_before_all_were_removed_does_not_come_back(rig):
    read = read_of("a")
    rig.replica.submit(read)
    rig.turn()
    rig.replica.submit(command(b"FLUSHALL"))
    rig.turn()
    settle(rig)
    late = read_of("a")
    rig.replica.submit(late)
    rig.turn()
    settle(rig)
    assert late.replies == [None]


def test_writes_do_not_prolong_the_prefetching_of_a_read_of_many_pages():
    rig, elements = SizesRig(Limits()), [b"%04d" % number * 500 for number in range(200)]
    cache = rig.machine.store.cache
    rig.do([b"RPUSH", b"list", *elements])
    rig.replica.take_snapshot()
    rig.turn()
    cache.bytes_max = 0
    rig.write()
    while cache.trim():
        pass
    rig.prompt_reads, cache.bytes_max = False, 2**30
    read, rounds = rig.look("LRANGE list 0 -1"), 0
    rig.turn()
    while read.replies is None:
        rig.submit_blindly("other")
        rounds += answer(rig) != [b"other"]
    assert read.replies == [elements]
    assert rounds == prefetch.ROUNDS_MAX


def test_no_decoded_batch_stays_behind_when_own_entries_are_applied_together(rig):
    writes = rig.submit("a", "b", "c")
    while rig.prefetches:
        answer(rig)
    assert all(write.replies for write in writes)
    assert rig.replica._prefetcher._batches == {}


@pytest.mark.parametrize(("entries", "commands"), [(1, 60), (60, 1)])
def test_the_dry_runs_before_one_prefetch_do_bounded_work(monkeypatch, entries, commands):
    """They can't be suspended."""
    rig = Rig(2, (1, 2, 3))
    rig.machine.store.table.complete = False
    rig.follow()
    elements = [b"%d" % number for number in range(3_000)]
    batches = [
        [[b"RPUSH", b"list", *elements]],
        *[[[b"SORT", b"list", b"STORE", b"to"]] * commands] * entries,
    ]
    first, *rest = (
        encode_entry(1, index, WALL_MS, EntryKind.COMMANDS, encode_batch(1, 1, index, batch))
        for index, batch in enumerate(batches, 1)
    )
    rig.append(first, commit=1)
    rig.tick(10)
    assert rig.machine.read([b"LLEN", b"list"]) == len(elements)
    dry_runs, dry_run = Counter(), cold_keys._first_missing
    monkeypatch.setattr(
        cold_keys,
        "_first_missing",
        lambda *how: dry_runs.update([rig.machine.applied_index]) or dry_run(*how),
    )
    rig.append(*rest, commit=len(batches))
    assert max(dry_runs.values()) < 30


def test_a_write_outlasts_its_timeout_in_many_short_prefetches():
    rig, elements = SizesRig(Limits()), [b"%04d" % number * 500 for number in range(200)]
    cache = rig.machine.store.cache
    rig.do([b"RPUSH", b"list", *elements])
    rig.replica.take_snapshot()
    rig.turn()
    cache.bytes_max = 0
    rig.write()
    while cache.trim():
        pass
    rig.prompt_reads, cache.bytes_max = False, 2**30
    rig.replica.submit(write := command(b"LREM", b"list", b"0", b"missing"), rig.now_ms)
    rig.turn()
    began_ms = rig.now_ms
    while rig.prefetches:
        rig.read()
        rig.pass_time(500)
        rig.tick()
    assert rig.now_ms - began_ms > rig.replica.options.request_timeout_ms
    assert write.replies == [0]
