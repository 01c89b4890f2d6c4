"""The lookup of terms in a group of cached segments."""

from array import array

import pytest

from balsadb.kv.search.queries.evaluation.group import Group, Member


@pytest.mark.parametrize("count", [1, 63, 64, 65, 128, 1_000])
def test_a_group_finds_each_of_its_terms_and_no_other(count):
    stored = {b"term%d" % number: number.to_bytes(4, "little") for number in range(count)}
    starts = array("I", range(0, 4 * count + 1, 4))
    group = Group(None, [Member(array("q", map(hash, stored)), starts, b"".join(stored.values()), 0)])
    assert dict(group.postings(b"term%d" % number for number in range(count + 1_000))) == stored
