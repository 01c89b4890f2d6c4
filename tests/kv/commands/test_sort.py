"""SORT: order, lookups, and whose rights it asks for."""

from __future__ import annotations

import pytest

from balsadb.kv.commands.table import COMMANDS
from balsadb.protocol.key_specs import key_places
from kv.apply.test_acl import Ruled


def test_texts_are_compared_up_to_a_nul_but_stored_by_all_their_bytes(fed):
    fed.do([b"RPUSH", b"l", b"b\0z", b"b\0a", b"a"])
    assert fed.read("SORT_RO l ALPHA") == [b"a", b"b\0z", b"b\0a"]
    assert fed.read("SORT_RO l ALPHA DESC") == [b"b\0z", b"b\0a", b"a"]
    assert fed.do("SORT l ALPHA STORE sorted") == 3
    assert fed.read("LRANGE sorted 0 -1") == [b"a", b"b\0a", b"b\0z"]


def test_elements_of_equal_weight_stay_as_they_are(fed):
    fed.batch("RPUSH l c a b d", "MSET w_a 1 w_b 1 w_c 1")
    assert fed.read("SORT_RO l BY w_* ALPHA") == [b"d", b"c", b"a", b"b"]
    assert fed.read("SORT_RO l BY w_* ALPHA DESC") == [b"c", b"a", b"b", b"d"]
    assert fed.read("SORT_RO l BY w_*") == [b"d", b"a", b"b", b"c"]


@pytest.mark.parametrize(("text", "fits"), [(b"", True), (b" 7", True), (b"7 ", False), (b"1e999", False)])
def test_numbers_are_read_as_c_reads_them(fed, text, fits):
    fed.do([b"RPUSH", b"l", b"1", text])
    refusal = "-ERR One or more scores can't be converted into double"
    assert (fed.read("SORT_RO l") == refusal) is not fits


def test_the_key_to_which_it_stores_is_found():
    def keys(line: str) -> list[str]:
        words = line.split()
        return [words[place] for place in key_places(COMMANDS[b"SORT"].specs, [w.encode() for w in words])]

    assert keys("SORT a STORE b") == ["a", "b"]
    assert keys("SORT a BY STORE LIMIT 0 STORE get store STORE b ALPHA store c") == ["a", "c"]
    assert keys("SORT a LIMIT 0 1 STORE") == ["a"]


def test_a_user_needs_the_right_to_every_key_for_by_and_get():
    ruled = Ruled()
    ruled.set_user("alice", "on ~l ~m +@all")
    ruled.run("RPUSH l 2 1")
    assert ruled.run("SORT l STORE m") == 2
    assert ruled.run("SORT l STORE n") == "-NOPERM No permissions to access a key"
    assert ruled.run("SORT l BY nosort") == [b"2", b"1"]
    assert ruled.run("SORT l BY w_*") == "-ERR BY option of SORT denied due to insufficient ACL permissions."
    assert ruled.run("SORT l GET #") == "-ERR GET option of SORT denied due to insufficient ACL permissions."
    ruled.set_user("alice", "%R~*")
    assert ruled.run("SORT l GET #") == [b"1", b"2"]
