"""The replies and query forms that libraries rely on. At level 5 they are those of 0.5.0."""

import pytest

from balsadb.errors import CommandError
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch_types import Caller
from balsadb.kv.protocol.features import NEWEST
from kv.conftest import Fed, plain

ERRORS = {
    "FT.CREATE i SCHEMA t TAG": "Index already exists",
    "FT.ALIASADD alias i": "Alias already exists",
    "FT.ALIASDEL other": "Alias does not exist",
}


def filled(level=NEWEST):
    fed = Fed(level)
    fed.batch("FT.CREATE i STOPWORDS 1 und SCHEMA t TEXT price NUMERIC", "FT.ALIASADD alias i")
    for command in "HSET a t x,y,z price 1", "HSET b t x", "HSET c t x", "DEL c":
        fed.do(command)
    return fed


@pytest.mark.parametrize(("command", "text"), ERRORS.items())
def test_an_error_has_redis_stacks_text_and_keeps_its_old_one_in_the_clerk(command, text):
    assert filled().do(command) == f"-{text}"
    assert filled(5).do(command) == f"-ERR {text}" == f"-{CommandError(text)}"
    assert CommandError(text).code == "ERR"


def test_a_missing_index_has_both_wordings_unless_it_is_dropped(fed):
    old = "-ERR Unknown index name 'i': no such index"
    assert set(fed.batch("FT.DROPINDEX i", "FT.DROPINDEX i DD")) == {"-Unknown index name"}
    assert "no such index" in str(CommandError("Unknown index name"))
    assert Fed(5).do("FT.DROPINDEX i") == old
    assert set(fed.batch("FT.INFO i", "FT.SEARCH i *", "FT.ALIASADD a i", "FT.ALTER i SCHEMA ADD t TAG")) == {
        old
    }


def test_info_has_its_values_where_node_redis_4_reads_them():
    fed = filled()
    fed.do("HSET bad price dear")
    flat = [one for pair in fed.read("FT.INFO alias").items() for one in pair]
    places = {1: b"i", 9: 2, 11: 3, 13: 3, 15: 5, 31: 2.5, 39: 1, 41: 0, 43: 1, 49: [b"und"]}
    assert {at: flat[at] for at in places} == places
    assert (flat[44], len(flat[45]), flat[46], len(flat[47])) == ("+gc_stats", 7, "+cursor_stats", 4)
    assert list(plain(fed.machine.read([b"FT.INFO", b"i"]).resp3)) == flat[::2]


def test_info_keeps_the_fields_of_level_5():
    old = filled(5).read("FT.INFO i")
    new = filled().read("FT.INFO i")
    assert len(old) == 12
    assert {name for name in old if old[name] != new[name]} <= {"+total_index_memory_sz_mb"}


def test_info_names_the_last_failure_only_to_a_user_who_may_read_its_key():
    fed = filled()
    assert fed.machine.users.change(b"u", b"on +@search %R~own %W~secret".split(), b"salt", 1) is None

    def errors():
        [logged] = fed.propose([[b"FT.INFO", b"i"]], callers=[Caller(0, 1, b"u", 1)])
        assert fed.read("ACL.AS u 1 0 FT.INFO i") == logged
        return list(logged["+Index Errors"].values())

    assert errors() == [0, b"N/A", b"N/A"]
    fed.do("HSET own price dear")
    count, reason, key = errors()
    assert (count, key) == (1, b"own")
    assert b"price" in reason
    fed.do("HSET secret price dear")
    assert errors() == [2, b"this user may not read the key", b"N/A"]
    assert fed.read("FT.INFO i")["+Index Errors"]["+last indexing error key"] == b"secret"


def test_info_names_the_tokenizer_and_whether_an_index_waits_for_its_conversion():
    old = filled(5)
    old.do([RAISE_LEVEL, b"%d" % NEWEST])
    names = "+tokenizer", "+converting", "+percent_converted"
    assert [old.read("FT.INFO i")[name] for name in names] == [b"ascii", 1, 0]
    assert [filled().read("FT.INFO i")[name] for name in names] == [b"unicode", 0, 1]


@pytest.mark.parametrize(
    ("query", "keys"),
    [("@m.t:{x}", b"a"), ("@t:({y})", b"b"), ("@m.t:({x}|{z|w})", b"a c"), ("-@t:({x}|{y})", b"c")],
)
def test_the_filters_of_langchain_js_are_understood_from_level_6_on(query, keys):
    commands = ["FT.CREATE i SCHEMA m.t AS t TAG", "HSET a m.t x", "HSET b m.t y", "HSET c m.t z"]
    commands.append(f"FT.SEARCH i {query} NOCONTENT")
    assert Fed().batch(*commands)[-1][1:] == keys.split()
    assert Fed(5).batch(*commands)[-1].startswith("-ERR")


@pytest.mark.parametrize(
    ("level", "dialect", "query", "keys"),
    [
        (NEWEST, b"1", b"(@t:'dry river')", b"a b"),
        (NEWEST, b"1", b"@t:'the riv* *uns'", b"b"),
        (NEWEST, b"1", rb"@t:'run\, (dry) *'", b"b"),
        (NEWEST, b"1", b"@t:'the'", b""),
        (NEWEST, b"1", b"'dry river'", b"a"),
        (NEWEST, b"2", b"@t:'dry river'", b"a"),
        (5, b"1", b"@t:'dry river'", b"a"),
    ],
)
def test_the_single_quotes_of_redis_om_make_no_phrase(level, dialect, query, keys):
    fed = Fed(level)
    fed.batch(
        "FT.CREATE i SCHEMA t TEXT u TEXT",
        "HSET a t dry,river",
        "HSET b t rivers,runs,dry",
        "HSET c t dry u river",
    )
    assert (
        sorted(fed.read([b"FT.SEARCH", b"i", query, b"NOCONTENT", b"DIALECT", dialect])[1:]) == keys.split()
    )
