"""An index follows its keys, and a search is whole (rules X1, X2). The fuzzer compares many more."""

import dataclasses
import zlib

import pytest

from balsadb.kv.apply.eviction import EVICT
from balsadb.kv.protocol.batch_types import Caller
from balsadb.kv.search.indexes.text import lower_case
from balsadb.protocol.limits import CURRENT

SCHEMA = "SCHEMA tags TAG INDEXMISSING INDEXEMPTY price NUMERIC place GEO"


@pytest.fixture
def shop(fed):
    fed.batch(
        f"FT.CREATE shop PREFIX 1 item: {SCHEMA}",
        "HSET item:a tags Red,old-new price 10 place 13.40,52.52",
        "HSET item:b tags red,ÄRA price 2.5 place 2.35,48.85",
        "HSET item:c price -1",
        "HSET item:bad price dear",
        "HSET other tags red",
    )
    return fed


def find(fed, query, options="", index="shop"):
    reply = fed.read([b"FT.SEARCH", index.encode(), query.encode(), b"NOCONTENT", *options.encode().split()])
    return (
        reply if isinstance(reply, str) else "".join(key.decode().removeprefix("item:") for key in reply[1:])
    )


@pytest.mark.parametrize(
    ("query", "options", "found"),
    [
        ("*", "", "abc"),
        ("*", "LIMIT 1 1", "b"),
        ("*", "SORTBY price", "cba"),
        ("*", "SORTBY tags DESC", "bac"),
        ("@tags:{RED}", "", "ab"),
        ("@tags:{ära}", "", "b"),
        (r"@tags:{ old\-new | red }", "", "ab"),
        ('@tags:{"old-new"} AND @price==10', "", "a"),
        ("@tags:{ol*} | @tags:{*ra}", "", "ab"),
        ("@tags:{$tag} @price:[-$least (10]", "PARAMS 4 tag red least 3", "b"),
        ("@tags:{$tag}", "PARAMS 2 tag red|x", ""),
        ("-@tags:{red}", "", "c"),
        ("ismissing(@tags)", "", "c"),
        ("@price!=2.5 ~@tags:{x}", "", "ac"),
        ("@price<0 | @tags:{red} @price>5", "", "ac"),
        ("@place:[13 52 100 km]", "", "a"),
        ("*", "GEOFILTER place 13 52 1000 mi FILTER price (2.5 inf", "a"),
        ("*", "INKEYS 2 item:c other", "c"),
    ],
)
def test_a_query_finds_its_documents(shop, query, options, found):
    assert find(shop, query, options) == found


@pytest.mark.parametrize(
    ("query", "options", "words"),
    [
        ("@tags:hello", "", "not of the type TEXT"),
        ("@tags:{w'a*'}", "", "wildcard patterns"),
        ("*=>[KNN 1 @price $v]", "", "not of the type VECTOR"),
        ("@none:{a}", "", "Unknown field 'none'"),
        ("@price:{a}", "", "not of the type TAG"),
        ("@tags:{$none}", "", "No such parameter"),
        ("ismissing(@price)", "", "INDEXMISSING"),
        ("(" * 129 + "*" + ")" * 129, "", "128 levels"),
        ("(@tags:{x} | * " * 99 + "*" + ")=>{$weight: 2}" * 99, "SLOP 1", "128 levels"),
        ("*", "HIGHLIGHT", "'HIGHLIGHT' is unknown or not supported"),
        ("*", "DIALECT 3", "DIALECT 1 and 2"),
    ],
    ids=lambda one: one[:20],
)
def test_what_is_refused_is_named(shop, query, options, words):
    assert words in find(shop, query, options)


def test_a_noindex_field_sorts_and_matches_nothing(fed):
    fed.batch("FT.CREATE shop SCHEMA n NUMERIC NOINDEX t TEXT NOINDEX", "HSET a n 2 t x", "HSET b n 1")
    assert (find(fed, "@n>0 | @t:x | x"), find(fed, "*", "SORTBY n")) == ("", "ba")


def test_results_have_the_fields_that_were_asked_for(fed):
    document = '{"id":"x","on":true,"n":[2,1],"no":null}'
    fed.batch("FT.CREATE j ON JSON SCHEMA $.on AS on TAG $.n AS n NUMERIC", f"JSON.SET k $ {document}")
    assert fed.read("FT.SEARCH j @on:{true}") == [1, b"k", [b"$", document.encode()]]
    returned = fed.read("FT.SEARCH j @n:[1] SORTBY $.n RETURN 7 $.id AS id on n n $.no")
    assert returned == [1, b"k", [b"id", b"x", b"on", b"1", b"n", b"[2,1]"]]


def test_an_index_follows_every_kind_of_change(shop):
    shop.batch(
        "HINCRBY item:c price 99", "RENAME item:a item:d", "COPY other item:e", "HSET item:bad price 0"
    )
    assert find(shop, "*", "SORTBY price") == "badbdce"
    shop.batch("SET item:d text", "PEXPIRE item:e 1", "HPEXPIRE item:b 1 FIELDS 1 tags", "MOVE item:bad 1")
    shop.batch()
    assert (find(shop, "*"), find(shop, "@tags:{red}")) == ("bc", "")
    assert shop.read("FT.INFO shop")["+num_docs"] == 2
    shop.may_end_early = True
    shop.do("CONFIG.SET maxmemory 1 maxmemory-policy allkeys-lru")
    shop.do([EVICT, b"999", b"item:b"])
    assert find(shop, "*") == "c"


def test_a_transaction_searches_its_own_writes_and_an_undone_one_leaves_nothing(shop):
    search = "FT.SEARCH shop @price:[7] NOCONTENT"
    assert shop.batch("EXEC 2", "HSET item:d price 7", search) == [[1, [1, b"item:d"]]]
    shop.machine.scale_limits(dataclasses.replace(CURRENT, change_bytes=500))
    [reply] = shop.batch("EXEC 4", "DEL item:d", search, "FT.DROPINDEX shop", "SET k " + "x" * 999)
    assert reply.startswith("-EXECABORT")
    assert shop.read(search) == [1, b"item:d"]


def test_what_has_expired_is_not_found_before_it_is_removed(fed):
    fed.do(f"FT.CREATE shop {SCHEMA}")
    fed.batch(
        "HSET a tags red", "PEXPIREAT a 9999", "HSET b tags red price 1", "HPEXPIREAT b 9999 FIELDS 1 tags"
    )
    fed.batch(*[f"SET {number} x PXAT {5_000 + number}" for number in range(1_100)])
    fed.machine.apply_empty(4, 1, 10_000)
    assert fed.machine._space.has_overdue
    assert (find(fed, "@tags:{red}"), find(fed, "ismissing(@tags)"), find(fed, "*")) == ("", "b", "b")


def test_a_hash_whose_fields_have_all_expired_is_not_found_before_they_are_removed(fed):
    fed.do(f"FT.CREATE shop {SCHEMA}")
    fields = " ".join(f"f{number}" for number in range(2_000))
    for key in "ab":
        fed.batch(f"HSET {key} {fields.replace(' ', ' x ')} x", f"HPEXPIREAT {key} 9999 FIELDS 2000 {fields}")
    fed.do("HPERSIST b FIELDS 1 f0")
    fed.machine.apply_empty(fed.machine.applied_index + 1, 1, 10_000)
    assert fed.read("DBSIZE") == 2
    assert (find(fed, "*"), find(fed, "ismissing(@tags)")) == ("b", "b")
    assert fed.read("FT.SEARCH shop * LIMIT 0 0") == [1]


def test_a_search_is_whole_while_existing_keys_are_indexed(fed):
    fed.machine.scale_limits(dataclasses.replace(CURRENT, measured_keys=2))
    fed.batch(*[f"HSET item:{number} price {number}" for number in range(8)], f"FT.CREATE shop {SCHEMA}")
    fed.batch("DEL item:0 item:7", "HSET item:6 price -1")
    steps = 0
    while fed.machine.databases.has_unfinished_index:
        assert fed.read("FT.INFO shop")["+indexing"] == 1
        assert find(fed, "@price<5", "SORTBY price") == "61234"
        fed.do("RAFT.INDEX")
        steps += 1
    assert (steps, find(fed, "@price<5", "SORTBY price")) == (3, "61234")


@pytest.mark.slow
def test_the_cost_of_a_search_follows_its_most_selective_condition(fed):
    fed.may_end_early = True
    fed.do(f"FT.CREATE shop {SCHEMA}")
    for first in range(0, 2_000, 100):
        fed.batch(*[f"HSET item:{at} tags all price {at}" for at in range(first, first + 100)])
    before = fed.machine._reader.looked
    assert find(fed, "@tags:{all} @price:[7 7] -@tags:{x}") == "7"
    assert fed.machine._reader.looked - before < 30


def test_a_search_reads_uncached_rows_together_and_counts_the_same_steps(fed, monkeypatch):
    fed.may_end_early = True
    fed.do(f"FT.CREATE shop {SCHEMA}")
    for first in range(0, 600, 100):
        fed.batch(*[f"HSET item:{at} tags t{at % 50}" for at in range(first, first + 100)])

    def search():
        before = fed.machine._reader.looked
        return find(fed, "@tags:{t7}", "LIMIT 0 20"), fed.machine._reader.looked - before

    cached, base = search(), fed.machine.store.base
    fed.machine.restore(base, fed.checkpoint())
    batches, get_many = [], base.get_many
    monkeypatch.setattr(base, "get_many", lambda keys: batches.append(len(keys)) or get_many(keys))
    assert search() == cached == ("".join(map(str, range(7, 600, 50))), cached[1])
    assert search() == cached
    assert batches == [12]


def test_a_user_finds_and_deletes_no_key_that_its_acl_hides(shop):
    assert shop.machine.users.change(b"u", b"on +@search %R~item:[ab] %W~item:a".split(), b"salt", 1) is None
    commands = [b"FT.SEARCH shop * NOCONTENT".split(), b"FT.DROPINDEX shop DD".split()]
    found, dropped = shop.propose(commands, callers=[Caller(0, 2, b"u", 1)])
    assert found == [2, b"item:a", b"item:b"]
    assert dropped.startswith("-NOPERM")
    assert find(shop, "*") == "abc"


def test_a_user_indexes_only_what_it_may_read(fed):
    assert fed.machine.users.change(b"u", b"on +@search ~app:* ~s?cret:*".split(), b"salt", 1) is None
    commands = [
        b"FT.CREATE %b PREFIX 1 %b SCHEMA t TAG" % (one, one) for one in (b"app:1", b"app", b"s?cret:")
    ]
    replies = fed.propose([one.split() for one in commands], callers=[Caller(0, 3, b"u", 1)])
    assert [reply[:7] for reply in replies] == ["+OK", "-NOPERM", "-NOPERM"]


def test_the_steps_of_a_search_do_not_depend_on_what_one_node_knows_of_expiry(shop):
    reader, steps = shop.machine._reader, []
    for has_overdue in False, True:
        reader.pass_time(reader.log_time_ms, has_overdue)
        before = reader.looked
        steps.append((find(shop, "*", "LIMIT 1 1"), reader.looked - before))
    assert steps[0] == steps[1]


def test_a_key_has_a_limited_number_of_indexes(fed):
    replies = fed.batch(*[f"FT.CREATE i{at} PREFIX 1 {'a' * (at + 1)} SCHEMA t TAG" for at in range(33)])
    assert replies[:32] == ["+OK"] * 32
    assert "and a key 32" in replies[32]
    assert set(fed.batch(*[f"FT.CREATE b{at} PREFIX 1 b{at}: SCHEMA t TAG" for at in range(40)])) == {"+OK"}
    assert fed.do("FT.CREATE wide PREFIX 2 b b1 SCHEMA t TAG") == "+OK"


def test_a_document_with_many_tags_is_decoded_once(fed):
    fed.batch(f"FT.CREATE shop {SCHEMA}", "HSET a tags " + ",".join(f"t{at}" for at in range(1_000)))
    before = fed.machine._reader.looked
    assert find(fed, "@tags:{t*}") == "a"
    assert fed.machine._reader.looked - before < 2_000


def test_aliases_alter_and_drop(shop):
    shop.batch(
        "FT.CREATE all SCHEMA tags TAG", "FT.ALIASADD now shop", "FT.ALTER shop SCHEMA ADD price AS p TAG"
    )
    assert find(shop, "@p:{10}", index="now") == "a"
    assert shop.batch("FT.ALIASADD now all", "FT.CREATE now SCHEMA a TAG", "FT.ALIASUPDATE now all") == [
        "-Alias already exists",
        "-Index already exists",
        "+OK",
    ]
    assert find(shop, "@tags:{red}", index="now") == "abother"
    assert shop.batch("FT.DROPINDEX shop DD", "FT._LIST", "DBSIZE") == ["+OK", [b"all"], 1]
    assert find(shop, "*", index="now") == "other"
    shop.do("FT.DROPINDEX now")
    assert "no such index" in find(shop, "*", index="now")
    assert list(shop.data()) == [b"other"]


def test_an_index_belongs_to_the_content_of_its_database(shop):
    assert shop.batch("SWAPDB 0 1", "FT._LIST", "SWAPDB 0 1", "FT._LIST")[1::2] == [[], [b"shop"]]
    shop.do("FLUSHDB")
    assert (shop.read("FT._LIST"), shop.data()) == ([], {})


def test_lower_case_is_pinned():
    """Tags are stored in lower case, so every Python must have this table."""
    table = sorted(lower_case().items())
    assert (len(table), zlib.crc32(str([(code, ord(low)) for code, low in table]).encode())) == (
        750,
        3423442371,
    )
