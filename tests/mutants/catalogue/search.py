"""Search indexes (rules X1 to X3, and R8)."""

from mutants.catalogue.mutant import SEARCHES, fuzzed, mutant, scripted

_TESTS = "kv/search/test_indexes.py::"

SEARCH_BUGS = (
    mutant(
        "a phrase is found in a text that was replaced",
        "X3",
        30,
        ("kv.search.queries.evaluation.postings:Window.positions", " & live[slots]", ""),
        focus=SEARCHES,
    ),
    fuzzed(
        "scores leave out the words of unconverted documents",
        "X2",
        60,
        (
            "kv.search.queries.evaluation.selection:Selection._gather_statistics",
            "rows(self._unconverted)",
            "rows(NO_NUMBERS)",
        ),
        target="searches",
    ),
    fuzzed(
        "a search misses the merged postings of a half-merged segment",
        "X1",
        60,
        (
            "kv.search.indexes.segments.reader:Segments.postings",
            "run(0), ranges",
            "run(0), [] if segment.runs else ranges",
        ),
        target="searches",
    ),
    fuzzed(
        "a compaction removes a word that another segment has",
        "X1",
        60,
        ("kv.search.indexes.segments.vocabulary:Vocabulary.remove", "value - 1", "max(0, value - 2)"),
        target="searches",
    ),
    fuzzed(
        "a read view uses the cached tail of a later state",
        "X3",
        60,
        (
            "kv.search.queries.evaluation.segment_cache:SegmentCache.tail",
            "known.sealed != segment.sealed or known.slots > segment.slots",
            "known.sealed < segment.sealed",
        ),
        target="searches",
    ),
    scripted(
        "an expired key stays in its index",
        "X1",
        _TESTS + "test_an_index_follows_every_kind_of_change",
        (
            "kv.apply.expiring_keys:ExpiringKeys.advance",
            "step.work += update_indexes(self._space)",
            "self._space.databases.take_stale()",
        ),
    ),
    scripted(
        "a search leaves out the keys that are not indexed yet",
        "X2",
        _TESTS + "test_a_search_is_whole_while_existing_keys_are_indexed",
        (
            "kv.search.queries.visibility:Visibility.unindexed_rows",
            "if index.unindexed is None else",
            "if True else",
        ),
    ),
    scripted(
        "a search finds the deleted vectors of a block in memory",
        "X3",
        "kv/search/test_vectors.py::test_the_nearest_are_exact_while_vectors_change",
        ("kv.search.queries.vectors.layout:Layout.__init__", "block.among(bitmaps[block.number])", "True"),
    ),
    scripted(
        "a connection's later reads overtake one that waits for a computation",
        "R8",
        "replica/test_computations.py::test_others_are_served_during_a_computation_and_the_read_sees_one_state",
        ("replica.reads.parked_read:ParkedRead.__init__", "request.order.parked = []", "pass"),
    ),
)
