"""A bounded set of keys: it may forget, and is never wrong about what it knows."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.store import existence_filter
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.existence_filter import (
    BUCKET_BYTES,
    FINGERPRINT_BYTES,
    HEADER_BUCKET_BYTES,
    ExistenceFilter,
)
from balsadb.kv.store.pages import HASH, Collection, empty_leaf
from balsadb.kv.store.record_table import MISSING

HEADER_PLACES = HEADER_BUCKET_BYTES // FINGERPRINT_BYTES


def keys(count: int, start: int = 0) -> list[bytes]:
    return [b"key %d" % number for number in range(start, start + count)]


def test_what_was_added_is_there_and_nothing_else():
    presence = ExistenceFilter(1 << 20)
    for key in keys(1000):
        presence.add(key)
    assert all(key in presence for key in keys(1000))
    assert not any(key in presence for key in keys(1000, start=1000))


def test_adding_a_key_returns_whether_it_was_known():
    presence = ExistenceFilter(1 << 20)
    assert [presence.add(b"key"), presence.add(b"key"), presence.add(b"other")] == [False, True, False]


@pytest.mark.parametrize("has_siphash", [True, False])
def test_fingerprints_depend_on_the_secret_and_the_key(monkeypatch, has_siphash):
    monkeypatch.setattr(existence_filter, "_HAS_SIPHASH", has_siphash)
    found = {ExistenceFilter(0, secret)._fingerprint(key) for secret in (b"1", b"2") for key in keys(2)}
    assert [len(one) for one in found] == [FINGERPRINT_BYTES] * 4


def test_the_empty_key_is_not_taken_for_a_free_place():
    presence = ExistenceFilter(0)
    assert [presence.add(b""), presence.add(b"")] == [False, True]


def test_what_was_discarded_is_not_there():
    presence = ExistenceFilter(1 << 20)
    for key in keys(100):
        presence.add(key)
        presence.add(key)
    for key in keys(50):
        presence.discard(key)
    presence.discard(b"never added")
    assert [key in presence for key in keys(100)] == [False] * 50 + [True] * 50


def test_nothing_is_there_after_a_clear():
    presence = ExistenceFilter(1 << 20)
    for key in keys(100):
        presence.add(key)
    presence.clear()
    assert not any(key in presence for key in keys(100))


def test_a_key_is_forgotten_only_when_its_bucket_is_full():
    presence = ExistenceFilter(0)  # a single bucket
    room = BUCKET_BYTES // FINGERPRINT_BYTES
    for key in keys(room):
        presence.add(key)
    presence.discard(b"key 3")
    presence.add(b"in its place")
    assert [key in presence for key in keys(room)] == [number != 3 for number in range(room)]
    presence.add(b"one more")
    assert b"one more" in presence
    assert sum(key in presence for key in [*keys(room), b"in its place"]) == room - 1


def with_headers(bytes_max: int) -> ExistenceFilter:
    presence = ExistenceFilter(bytes_max)
    presence.clear(has_headers=True)
    return presence


def fields(cell: Cell | None) -> tuple[int, int, int, int] | None:
    return None if cell is None else (len(cell.value), cell.index, cell.position, cell.deadline_ms)


def test_a_header_has_the_largest_revision_and_expiry_time():
    presence = with_headers(1 << 20)
    presence.put(b"key", Cell(b"", 2**63 - 1, 2**30 - 1, 2**63 - 1, 1))
    assert fields(presence.header(b"key")) == (0, 2**63 - 1, 2**30 - 1, 2**63 - 1)


def test_a_key_that_has_become_a_collection_has_no_header():
    presence = with_headers(1 << 20)
    presence.put(b"key", Cell(b"string", 1, 0, 0, 1))
    presence.put(b"key", Cell(Collection(HASH, [empty_leaf()]), 2, 0, 0, 1))
    assert presence.header(b"key") is MISSING


def test_a_key_that_was_added_without_a_header_has_none():
    presence = ExistenceFilter(1 << 20)
    presence.add(b"before")
    assert presence.header(b"before") is MISSING
    presence.clear(has_headers=True)
    presence.add(b"after")
    assert presence.header(b"before") is presence.header(b"after") is MISSING


def test_a_deleted_key_is_known_not_to_exist():
    presence = with_headers(1 << 20)
    presence.put(b"key", Cell(b"string", 1, 0, 0, 1))
    presence.put(b"key", None)
    assert presence.header(b"key") is None
    assert not presence.add(b"key")


def test_deleted_keys_take_no_place_that_an_existing_key_needs():
    presence = with_headers(0)  # a single bucket
    for key in keys(HEADER_PLACES, start=1000):
        presence.put(key, None)
    for key in keys(HEADER_PLACES):
        presence.put(key, Cell(key, 1, 0, 0, 1))
    presence.put(b"deleted", None)
    assert all(key in presence for key in keys(HEADER_PLACES))
    assert presence.header(b"deleted") is MISSING


def test_a_header_is_the_last_one_of_its_key_however_often_places_are_reused():
    rng, size = random.Random(1), 3 * 4 * HEADER_BUCKET_BYTES
    presence, model = with_headers(size), {}
    known = deleted = 0
    for index in range(10_000):
        key, other = rng.choices(keys(4 * HEADER_PLACES), k=2)
        cell = Cell(bytes(rng.randrange(50)), index, rng.randrange(9), rng.randrange(3), 1)
        model[key] = cell if rng.random() < 0.7 else None
        if rng.random() < 0.9:
            presence.put(key, model[key])
        else:
            presence.discard(key)
        if (header := presence.header(other)) is not MISSING:
            known, deleted = known + 1, deleted + (header is None)
            assert fields(header) == fields(model[other])
    assert 500 < deleted < known - 500
    assert len(presence._table) == size


def test_it_holds_nearly_as_many_keys_as_it_has_room_for_at_half_load():
    presence = ExistenceFilter(FINGERPRINT_BYTES * 20_000)
    for key in keys(10_000):
        presence.add(key)
    assert sum(key in presence for key in keys(10_000)) > 9_500


def test_whatever_happens_it_knows_nothing_that_is_not_so():
    rng = random.Random(1)
    presence, model = ExistenceFilter(3 * BUCKET_BYTES), set()
    known = 0
    for _ in range(20_000):
        key = b"%d" % rng.randrange(60)
        if rng.random() < 0.6:
            presence.add(key)
            model.add(key)
            assert key in presence
        else:
            presence.discard(key)
            model.discard(key)
            assert key not in presence
        other = b"%d" % rng.randrange(60)
        if other in presence:
            known += 1
            assert other in model
    assert known > 5_000


def test_a_mark_that_two_others_happen_to_contain_is_discarded_all_the_same(monkeypatch):
    """It would be found when one of the two is gone, and say of a key that it is there."""
    monkeypatch.setattr(ExistenceFilter, "_fingerprint", lambda self, key: key)
    hidden = b"end" + b"begin"
    before, behind = b"12345" + b"end", b"begin" + b"678"
    presence = ExistenceFilter(0)
    for mark in (before, behind, hidden):
        presence.add(mark)
    assert hidden in presence
    presence.add(hidden)
    presence.discard(hidden)
    presence.discard(before)
    assert hidden not in presence
    assert behind in presence
