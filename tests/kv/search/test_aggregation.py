"""FT.AGGREGATE and its cursors."""

import datetime
import hashlib
import shlex

import pytest

from balsadb.kv.search.replies.aggregation import values
from balsadb.kv.search.replies.aggregation.functions import FUNCTIONS


@pytest.fixture
def sales(fed):
    fed.batch(
        "FT.CREATE i SCHEMA who TAG n NUMERIC note TEXT",
        "HSET a who ada n 10 note red,green extra x",
        "HSET b who bob n 2.50 note green",
        "HSET c who ada n 40",
        "HSET d n 7",
    )
    return fed


def aggregate(fed, text):
    reply = fed.read([b"FT.AGGREGATE", b"i", *[word.encode() for word in shlex.split(text)]])
    return reply if isinstance(reply, str) else [[shown(value) for value in row[1::2]] for row in reply[1:]]


def shown(value):
    return list(map(shown, value)) if isinstance(value, list) else value and value.decode()


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("@n<8 LOAD 4 @__key n AS m", [["b", "2.50"], ["d", "7"]]),
        ("red LOAD *", [["x", "10", "red,green", "ada"]]),
        ("* SORTBY 4 @who DESC @n ASC", [["bob", "2.50"], ["ada", "10"], ["ada", "40"], ["7"]]),
        ("* SORTBY 2 @n DESC MAX 3 LIMIT 1 9", [["10"], ["7"]]),
        (
            "* FILTER '@n > $least && exists(@who)' PARAMS 2 least 5 SORTBY 1 @n",
            [["10", "ada"], ["40", "ada"]],
        ),
        (
            "* GROUPBY 1 @who REDUCE COUNT 0 AS c REDUCE AVG 1 @n",
            [["ada", "2", "25"], ["bob", "1", "2.5"], [None, "1", "7"]],
        ),
        (
            "* GROUPBY 0 REDUCE SUM 1 n REDUCE MIN 1 n REDUCE MAX 1 n REDUCE QUANTILE 2 n 0.5",
            [["59.5", "2.50", "40", "7"]],
        ),
        ("* GROUPBY 0 REDUCE TOLIST 1 who REDUCE COUNT_DISTINCT 1 who", [[["ada", "bob"], "2"]]),
        (
            "* GROUPBY 0 REDUCE FIRST_VALUE 4 who BY n ASC REDUCE RANDOM_SAMPLE 2 who 9",
            [["bob", ["ada", "bob", "ada"]]],
        ),
        ("@who:{ada} GROUPBY 0 REDUCE STDDEV 1 n", [["21.2132034356"]]),
        ("green APPLY split(@note) AS word GROUPBY 1 @word REDUCE COUNT 0", [["red", "1"], ["green", "2"]]),
        ("green ADDSCORES SCORER DISMAX LOAD 1 __key", [["1", "a"], ["1", "b"]]),
    ],
)
def test_the_steps_run_in_their_order(sales, text, rows):
    assert aggregate(sales, text) == rows


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("1 + 2 * 3 ^ 2 - -4 / 8", "19.5"),
        ("2 ^ 3 ^ 2 + 10 - 3 - 2", "517"),
        ("1 < 2 && 'a' >= 'b' || !0", "1"),
        ("@n % 4 + 1 / 0", "nan"),
        ("@who + 1", None),
        ("@who == NULL", "1"),
        ("format('%s: %s%%', upper('ä'), floor(@n / 2))", "Ä: 3%"),
        ("substr('abcdef', -4, 2)", "cd"),
        ("geodistance('13.4,52.5', 13.4, 53.5)", "111226.3"),
        ("+".join(["1"] * 5_000), "5000"),
    ],
    ids=lambda one: str(one)[:20],
)
def test_an_expression_has_its_value(sales, expression, value):
    assert aggregate(sales, f'@n==7 APPLY "{expression}" AS x')[0][-1] == value


@pytest.mark.parametrize("seconds", [0, 951_782_400, 1_709_251_199, 1_735_689_599, 4_107_542_400])
def test_times_are_those_of_the_calendar(sales, seconds):
    time = datetime.datetime.fromtimestamp(seconds, datetime.UTC)
    functions = " ".join(
        f"APPLY {name}({seconds})" for name in ("timefmt", "dayofweek", "dayofyear", "month")
    )
    first = time.replace(day=1, hour=0, minute=0, second=0)
    expected = [
        f"{time:%Y-%m-%dT%H:%M:%SZ}",
        f"{time:%w}",
        str(int(f"{time:%j}") - 1),
        str(int(first.timestamp())),
    ]
    assert aggregate(sales, f"@n==7 {functions}") == [expected]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("* SORTBY 1 @extra", "Property `extra` not loaded nor in schema"),
        ("* GROUPBY 1 @who APPLY @n AS x", "Property `n` not loaded"),
        ("* GROUPBY 0 REDUCE HLL 1 @n", "'HLL' is unknown or not supported"),
        ("* APPLY matched_terms() AS x", "'matched_terms' is unknown or not supported"),
        ("* APPLY split(\"'%s'\") AS l GROUPBY 3 @l @l @l" % ("a," * 99), "too many combinations"),
        ("* APPLY @who*2 AS x", "Could not convert"),
        ("* APPLY " + "(" * 200 + " AS x", "128 levels"),
        ("* LOAD 1 @who" + " APPLY \"format('%s%s',@who,@who)\" AS who" * 30, "a string of 16777216 bytes"),
    ],
    ids=lambda one: one[:30],
)
def test_what_is_refused_is_named(sales, text, words):
    assert words in aggregate(sales, text)


@pytest.mark.slow
def test_memory_is_bounded_and_grows_only_with_what_a_step_keeps(fed, monkeypatch):
    monkeypatch.setattr(values, "MEMORY_BYTES_MAX", 100_000)
    fed.do("FT.CREATE i SCHEMA n NUMERIC")
    for first in range(0, 1_500, 100):
        fed.batch(*[f"HSET {at} n {at}" for at in range(first, first + 100)])
    assert aggregate(fed, "* SORTBY 2 @n DESC LIMIT 0 1") == [["1499"]]
    assert aggregate(fed, "* GROUPBY 0 REDUCE MAX 1 @n") == [["1499"]]
    for text in (
        "* SORTBY 1 @n",
        "* GROUPBY 1 @n",
        "* LOAD 1 @n",
        "@n==1 LOAD 5997 " + " ".join(f"n AS a{at}" for at in range(1_999)),
    ):
        assert "may hold 100000 bytes" in aggregate(fed, text)


def test_a_cursor_reads_one_state_and_repeats_a_page_rather_than_skip_it(sales):
    first, cursor = sales.read("FT.AGGREGATE i * LOAD 1 __key WITHCURSOR COUNT 1")
    sales.do("DEL b c")
    second, following = sales.read(f"FT.CURSOR READ i {cursor}")
    assert sales.read(f"FT.CURSOR READ i {cursor}") == [second, following]
    assert (first, second) == ([4, [b"__key", b"a"]], [4, [b"__key", b"b"]])
    assert sales.read(f"FT.CURSOR READ i {following} COUNT 9") == [[4, [b"__key", b"c"], [b"__key", b"d"]], 0]
    assert sales.read(f"FT.CURSOR READ i {following} COUNT 9")[0][1:] == [[b"__key", b"c"], [b"__key", b"d"]]
    assert "Cursor not found" in sales.read(f"FT.CURSOR READ i {cursor}")


def test_a_cursor_belongs_to_its_user_and_ends_when_idle_or_deleted(sales):
    assert sales.machine.users.change(b"u", b"on +@search ~a".split(), b"salt", 1) is None
    brief, long = (sales.read(f"FT.AGGREGATE i * WITHCURSOR COUNT 1 MAXIDLE {ms}")[1] for ms in (10, 99_999))
    assert "Cursor not found" in sales.read(f"ACL.AS u 1 0 FT.CURSOR READ i {long}")
    own = sales.read("ACL.AS u 1 0 FT.AGGREGATE i * APPLY split('a,b') AS x GROUPBY 1 @x WITHCURSOR COUNT 1")[
        1
    ]
    sales.machine.users.change(b"u", [b"resetkeys"], b"salt", 2)
    assert "Cursor not found" in sales.read(f"ACL.AS u 1 0 FT.CURSOR READ i {own}")
    sales.batch()
    assert "Cursor not found" in sales.read(f"FT.CURSOR READ i {brief}")
    assert [sales.read(f"FT.CURSOR DEL i {long}")[:11] for _ in range(2)] == ["+OK", "-ERR Cursor"]


@pytest.mark.parametrize(
    ("name", "expected"), [(b"lower", "62b2b905689da2ae"), (b"upper", "8aabc5e3b8d5cd03")]
)
def test_every_python_changes_the_case_of_letters_alike(name, expected):
    letters = " ".join(map(chr, [*range(0xD800), *range(0xE000, 0x20000)])).encode()
    assert hashlib.sha256(FUNCTIONS[name][0](letters)).hexdigest()[:16] == expected
