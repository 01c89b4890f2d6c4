"""The structural check finds each kind of thing that a command could leave behind."""

from __future__ import annotations

from contextlib import closing

import pytest

from balsadb.kv.store.key_encoding import page_name, patch_name
from balsadb.kv.store.large_values import encode_stub
from balsadb.kv.store.records import encode_record
from balsadb.storage.state.rocksdb import StateStore
from kv.apply.test_expiring_keys import Timed
from mutants.planting import Edit, planted

GROUP = "XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"
DOCUMENT = (
    "FT.CREATE i SCHEMA t TEXT g TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    "HSET d t word g tag v abcd",
    "DEL d",
    "RAFT.STEP COMPACT 9",
)
LEAKS = {
    "expiry times differ": (
        ("HSETEX h EX 9 FIELDS 2 a 1 b 2", "HDEL h a"),
        Edit("kv.types.hashes:Hash.pop", "type(former) is list", "False"),
    ),
    "ranks differ": (
        ("ZADD z 1 a", "ZADD z 2 a"),
        Edit("kv.types.sorted_sets:SortedSet.put", "self.ranks.pop(score_prefix(former) + member)", "pass"),
    ),
    "differ from those of its consumers": (
        (*GROUP, "XGROUP DELCONSUMER s g c"),
        Edit("kv.types.streams:Group.drop_consumer", "self.acknowledge(id)", "pass"),
    ),
    "a group's pending entries differ": (
        (*GROUP, "XACK s g 1"),
        Edit("kv.types.streams:Group.acknowledge", "self.by_consumer.pop", "len"),
    ),
    "pending entries of no group": (
        (*GROUP, "XGROUP DESTROY s g"),
        Edit("kv.types.streams:Stream.drop_group", "len(group.pending)", "0"),
    ),
    "producers' messages differ": (
        ("XADD s 1 f v", "XCFGSET s IDMP-MAXSIZE 1", "XADD s IDMP p a * f v", "XADD s IDMP p b * f v"),
        Edit("kv.types.stream_producers:_forget", "order.pop(_BY_ID + id)", "pass"),
    ),
    "has no definition": (
        (DOCUMENT[0], "FT.DROPINDEX i"),
        Edit("kv.search.indexes.index:Index.drop", "space, root = self._space, self._root", "return"),
    ),
    "a document has no key": (
        DOCUMENT,
        Edit("kv.search.indexes.index:Index.update", "self._numbers.pop", "len"),
    ),
    "rows differ": (DOCUMENT, Edit("kv.search.indexes.index:Index._replace_row", "self._rows.pop", "len")),
    "entries differ": (
        DOCUMENT,
        Edit("kv.search.indexes.index:Index._replace_row", "self._entries.pop", "len"),
    ),
    "vectors differ": (
        DOCUMENT,
        Edit("kv.search.indexes.vector_writer:VectorWriter.replace", "self._vectors.pop", "len"),
    ),
    "blocks differ": (
        DOCUMENT,
        Edit("kv.search.indexes.vector_writer:VectorWriter._flip", "if not bits:", "if False:"),
    ),
    "live texts differ": (
        DOCUMENT,
        Edit(
            "kv.search.indexes.segments.writer:SegmentWriter.remove",
            "_flipped(segment.live, slot)",
            "segment.live",
        ),
    ),
    "is not queued": (
        DOCUMENT,
        Edit("kv.search.indexes.segments.writer:SegmentWriter._store", "self._queue.add", "len"),
    ),
    "texts of no segment": (
        DOCUMENT,
        Edit("kv.search.indexes.segments.writer:SegmentWriter.advance", "self._headers.pop", "len"),
    ),
    "words of no segment": (
        DOCUMENT,
        Edit("kv.search.indexes.segments.writer:SegmentWriter.advance", "self.vocabulary.remove", "slice"),
    ),
    "no pass will prune them": (
        ("SET k v EX 9", "SET k v"),
        Edit("kv.apply.pruning:_ttls", "sum(databases.volatile)", "1"),
    ),
}


def problems_after(lines) -> str:
    timed = Timed()
    for line in lines:
        timed.do(line)
    return "; ".join(flaw.problem for flaw in timed.machine.statistics.flaws())


@pytest.mark.patches
@pytest.mark.parametrize("problem", LEAKS)
def test_a_leak_is_found(problem):
    lines, edit = LEAKS[problem]
    assert problems_after(lines) == ""
    with planted((edit,)):
        assert problem in problems_after(lines)


def test_a_patch_without_its_page_is_found():
    timed = Timed()
    timed.machine.store.base.records[patch_name(page_name(0, 17, 1))] = encode_record((b"v", 1, 0))
    [flaw] = timed.machine.statistics.flaws()
    assert flaw.problem == "1 large values or patches have no record"


def test_rocksdb_counts_the_values_and_patches_without_a_record(tmp_path):
    record, stub = encode_record((b"v", 1, 0)), encode_stub((b"v" * 5_000, 1, 0))
    with closing(StateStore(str(tmp_path))) as store:
        batch = store.batch()
        for key in (b"kept", b"deleted", b"overwritten"):
            batch.put_large(key, stub, b"v" * 5_000)
        for name in (page_name(0, 17, 1), patch_name(page_name(0, 17, 1))):
            batch.put(name, record)
        store.write(batch)
        assert store.count_orphans() == 0
        batch = store.batch()
        batch.remove(b"deleted")
        batch.put(b"overwritten", record)
        batch.remove(page_name(0, 17, 1))
        store.write(batch)
        assert store.count_orphans() == 3
