"""A checkpoint on its way to the disk: whole, sorted, in slices, and readable later."""

from __future__ import annotations

import random

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.errors import LocalFault
from balsadb.kv.store import checkpoint as checkpoint_module
from balsadb.kv.store.checkpoint import SLICE_KEYS, Checkpoint
from balsadb.kv.store.metadata import STATE_VERSION, decode_metadata, encode_metadata
from balsadb.kv.store.records import decode_record, encode_record
from kv.delta_model import cells, metadata

NUMBERS = st.integers(0, 2**62)


class Noted:
    """A batch that notes what is done to it."""

    def __init__(self) -> None:
        self.steps: list[tuple[object, ...]] = []

    def put(self, key, record):
        self.steps.append(("put", key, decode_record(record)))

    def remove(self, key):
        self.steps.append(("remove", key))

    def metadata(self, data):
        self.steps.append(("metadata", decode_metadata(data)))


def built(checkpoint: Checkpoint) -> tuple[list[tuple[object, ...]], list[int]]:
    """Build a checkpoint; return what came into the batch, and how much of it each slice brought."""
    batch, sizes, before = Noted(), [], 0
    for _ in checkpoint.build(batch):
        sizes.append(len(batch.steps) - before)
        before = len(batch.steps)
    return batch.steps, [*sizes, len(batch.steps) - before]


POSITIONS = st.integers(0, 2**30 - 1)


@given(st.binary(), NUMBERS, POSITIONS)
def test_a_record_is_read_as_it_was_written(value, index, position):
    assert decode_record(encode_record((value, index, position))) == (value, index, position)


@given(st.binary(), NUMBERS, POSITIONS, st.integers(1, 2**63 - 1))
def test_a_record_with_a_deadline_is_read_as_it_was_written(value, index, position, deadline):
    record = (value, index, position, deadline)
    assert decode_record(encode_record(record)) == record


def test_a_record_that_lacks_its_deadline_is_refused():
    whole = encode_record((b"", 1, 2, 3))
    with pytest.raises(LocalFault, match="has no deadline"):
        decode_record(whole[:-1])


def test_a_record_with_numbers_that_no_log_comes_to_is_refused():
    """A forged file; its checksums are good."""
    for record, problem in ((b"", 2**63, 0), "entry"), ((b"", 1, 0, 2**63), "deadline"):
        with pytest.raises(LocalFault, match=f"{problem} {2**63}"):
            decode_record(encode_record(record))


@given(st.binary(max_size=11))
def test_a_record_without_room_for_a_revision_is_refused(data):
    with pytest.raises(LocalFault, match="has no revision"):
        decode_record(data)


@given(
    st.builds(
        metadata,
        NUMBERS,
        term=NUMBERS,
        log_time_ms=NUMBERS,
        members=st.lists(NUMBERS, max_size=4).map(tuple),
        configuration=st.binary(),
        origins=st.lists(st.tuples(NUMBERS, NUMBERS, NUMBERS), max_size=4).map(tuple),
        digests=st.lists(st.tuples(NUMBERS, st.binary()), max_size=4).map(tuple),
        keys=NUMBERS,
    )
)
def test_metadata_is_read_as_it_was_written(written):
    assert decode_metadata(encode_metadata(written)) == written


def test_metadata_of_another_version_names_both():
    later = msgspec.structs.replace(metadata(1), version=STATE_VERSION + 1)
    with pytest.raises(LocalFault, match=f"has version {STATE_VERSION + 1} and this BalsaDB reads"):
        decode_metadata(encode_metadata(later))


@given(st.binary(max_size=40))
def test_bytes_that_are_no_metadata_are_refused(data):
    with pytest.raises(LocalFault):
        decode_metadata(data)


def test_a_checkpoint_is_sorted_and_ends_with_its_metadata(monkeypatch):
    """Rule C1: keys in order, and the applied index in the same batch."""
    monkeypatch.setattr(checkpoint_module, "SLICE_KEYS", 4)
    keys = [b"%03d" % number for number in range(30)]
    random.Random(1).shuffle(keys)
    changes = {key: None if key.endswith(b"7") else (b"v" + key, 5, 1) for key in keys}
    steps, sizes = built(Checkpoint(metadata(9, keys=27), cells(changes), set(), 0))
    expected = [
        ("remove", key) if changes[key] is None else ("put", key, changes[key]) for key in sorted(changes)
    ]
    assert steps == [*expected, ("metadata", metadata(9, keys=27))]
    assert max(sizes) <= 5


def test_an_empty_checkpoint_still_brings_its_index():
    steps, _ = built(Checkpoint(metadata(4), {}, set(), 0))
    assert steps == [("metadata", metadata(4))]


def test_no_slice_handles_more_keys_than_its_bound():
    """A slice is too short to be noticed on the event loop."""
    count = 5 * SLICE_KEYS + 17
    changes = {b"%08d" % (number * 7919 % 100_000): (b"", 1, 0) for number in range(count)}
    steps, sizes = built(Checkpoint(metadata(1), cells(changes), set(), 0))
    assert len(steps) == len(changes) + 1
    assert len(sizes) >= 2 * 5
    assert max(sizes) <= SLICE_KEYS + 1
