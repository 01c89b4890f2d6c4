"""What is kept of things whose size users choose is bounded in bytes, and not by their number alone."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state import scan_cursors
from balsadb.kv.state.scan_cursors import Cursors
from balsadb.kv.store import cached_store, expiry_index, headers
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.expiry_index import ExpiryIndex, make_expiry_entry
from balsadb.kv.store.headers import Headers
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.lua.runtime import patterns
from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX, KEY_BYTES_MAX, LEGACY, Limits
from kv.conftest import Fed
from kv.old_batches import LEVELS

MIB = 1024 * 1024


def with_small_limits(level: int = NEWEST) -> Fed:
    fed = Fed(level)
    fed.machine.scale_limits(LEGACY)
    return fed


def long_key(number: int, size: int = KEY_BYTES_MAX) -> bytes:
    return (b"%06d" % number).ljust(size, b"k")


def test_cursors_of_long_keys():
    table = Cursors()
    given = [table.cursor(long_key(number)) for number in range(200)]
    known = [cursor for cursor in given if len(table.position(cursor)) == KEY_BYTES_MAX]
    assert known == given[-scan_cursors.POSITIONS_BYTES_MAX // KEY_BYTES_MAX :]


def test_headers_of_long_keys():
    kept = Headers()
    for number in range(600):
        kept.add(long_key(number), (b"v" * 300, 1, 0))
        assert sum(map(len, kept.cells)) <= headers.HEADERS_BYTES_MAX + KEY_BYTES_MAX
    assert long_key(599) in kept.cells


def test_hints_of_long_keys_leave_memory_and_are_found_when_they_are_due():
    base = MemoryBackend()
    index = ExpiryIndex(base)
    hints = [make_expiry_entry(1 + number, long_key(number, 4_096)) for number in range(4_000)]
    for hint in hints:
        index.set(hint)
    base.expiry_index.update(index.freeze())
    index.written()
    assert sum(map(len, index.known_due(10_000, len(hints)))) <= expiry_index.NEAR_BYTES_MAX
    found: list[bytes] = []
    while due := index.due(10_000, EXPIRED_PER_ENTRY_MAX):
        assert len(due) == EXPIRED_PER_ENTRY_MAX
        found += due
        for hint in due:
            index.drop(hint)
    assert found == hints


def test_repeated_clearing_of_few_large_values_has_to_wait_for_memory():
    store, value = CachedStore(MemoryBackend(), 0, 0), bytes(MIB)
    for turn in range(1, 4):
        for number in range(cached_store.CHANGES_BYTES_ABOUT // MIB * 2 // 5):
            store.put(b"%d" % number, (value, turn, number))
        store.clear()
        assert store.discarded.leaving == (turn < 3)
    while store.cache.trim():
        pass
    assert store.discarded.bytes == 0


def test_a_long_pattern_of_a_script_is_not_cached():
    fed = with_small_limits()
    patterns._read.cache_clear()
    for size, cached in ((1_000, 0), (10, 1)):
        assert fed.do([b"EVAL", b"return string.match('b', ARGV[1])", b"0", b"a." * size]) is None
        assert patterns._read.cache_info().currsize == cached


@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize(
    "command", ["EXPIRE {} 100", "HSETNX {} other v", "RENAME {0} to{0}", "COPY {0} to{0}"]
)
def test_a_long_element_counts_in_an_entry_that_changes_its_record_from_level_4_on(command, level):
    fed = with_small_limits(level)
    value = bytes(MIB)
    for number in range(70):
        fed.do([b"HSET", b"%d" % number, b"field", value])
    fed.may_end_early = True
    replies = fed.batch(*(command.format(number) for number in range(70)))
    assert len(replies) in ((63, 64) if level >= 4 else (70,))


def test_it_counts_once_in_an_entry():
    fed = with_small_limits()
    fed.do([b"HSET", b"h", b"field", bytes(MIB)])
    assert fed.batch(*["EXPIRE h 100"] * 100) == [1] * 100


def test_an_element_is_moved_as_a_whole_or_not_at_all_when_its_budget_is_too_small():
    fed = with_small_limits()
    fed.do([b"RPUSH", b"from", bytes(MIB)])
    fed.machine.scale_limits(Limits(change_bytes=3 * MIB // 2))
    assert fed.do("LMOVE from to LEFT LEFT").startswith("-ERR command would change")
    assert (fed.read("LLEN from"), fed.read("LLEN to")) == (1, 0)


@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("command", ["HEXPIRE h 1000", "HPERSIST h"])
def test_values_of_fields_count_when_their_deadlines_change_from_level_4_on(command, level):
    fed = with_small_limits(level)
    fields, value = [str(number) for number in range(70)], bytes(MIB)
    for field in fields:
        fed.batch([b"HSET", b"h", field.encode(), value], f"HEXPIRE h 500 FIELDS 1 {field}")
    assert fed.do(f"{command} FIELDS 2 0 1") == [1, 1]
    reply = fed.do(f"{command} FIELDS 68 {' '.join(fields[2:])}")
    assert reply[:9] == ("-ERR comm" if level >= 4 else [1] * 9)
