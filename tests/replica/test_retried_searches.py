"""A client that gives up on a node's first search and retries it gets an answer in the end."""

import pytest

from balsadb.kv.search.indexes import vector_format
from balsadb.kv.search.queries.vectors import preparation
from balsadb.replica.requests.refusals import CLIENT_LEFT
from replica.sizes_rig import SizesRig


@pytest.mark.slow
@pytest.mark.parametrize("query", [b"*=>[KNN 1 @v $q]", b"haus"])
def test_retries_do_not_start_the_clusters_or_stems_again(query, monkeypatch):
    monkeypatch.setattr(preparation, "APPROXIMATE_MIN", 100)
    monkeypatch.setattr(vector_format, "_BLOCK_SLOTS_MAX", 32)
    rig = SizesRig(long_read_units=500, offloaded_units=2**30)
    rig.do("FT.CREATE i LANGUAGE german SCHEMA t TEXT v VECTOR HNSW 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2")
    rig.do(*[f"HSET {n} v {n:04}" for n in range(1_500)])
    rig.do("HSET text t haus," + ",".join(map(str, range(9_000))))
    for _ in range(30):
        search = rig.look([b"FT.SEARCH", b"i", query, b"PARAMS", b"2", b"q", b"0007"])
        for _ in range(16):
            rig.step()
        if search.replies is not None:
            break
        search.order.is_closed = True
        rig.replica.tick(rig.now_ms, rig.wall_ms)
    assert search.replies not in (None, [CLIENT_LEFT])
    assert not search.order.is_closed
    assert rig.replica.long_reads.queue.counts().abandoned > 0
