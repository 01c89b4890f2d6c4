"""Search indexes (rules X1 and X2)."""

from mutants.catalogue.mutant import scripted

_TESTS = "kv/search/test_indexes.py::"

SEARCH_BUGS = (
    scripted(
        "an expired key stays in its index",
        "X1",
        _TESTS + "test_an_index_follows_every_kind_of_change",
        (
            "kv.apply.expiring_keys:ExpiringKeys.expire",
            "update_indexes(self._space)",
            "self._space.databases.take_stale()",
        ),
    ),
    scripted(
        "a search leaves out the keys that are not indexed yet",
        "X2",
        _TESTS + "test_a_search_is_whole_while_existing_keys_are_indexed",
        ("kv.search.matching:Matcher._candidates", "if index.unindexed is None else", "if True else"),
    ),
)
