"""A refused command changes nothing, and no short command makes a node work or answer without a bound."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from functools import cache

import pytest

from balsadb.errors import CommandError
from balsadb.kv.apply.runners import run_inside
from balsadb.migration import slices
from balsadb.protocol.errors import KEY_TOO_LONG, NOT_ONCE, OVER_BUDGET, reply_too_long
from balsadb.protocol.limits import KEY_BYTES_MAX, LEGACY
from balsadb.protocol.reply import OK, ErrorReply, Reply
from kv.commands.test_against_redis import Ours, Upgraded
from kv.commands.test_types_against_redis import FIELD_EXPIRY, GRAMMAR, SINCE_8_4, WAITING, Draw

MIB = 1024 * 1024
REPLY_TOO_LONG, SHORT_REPLIES = reply_too_long(LEGACY.reply_bytes), reply_too_long(100)
LONG_KEY = b"k" * (KEY_BYTES_MAX + 1)
MOVES = """
LMOVE list key LEFT RIGHT
RPOPLPUSH list key
BLMOVE list key RIGHT LEFT 0
SMOVE set key m1
COPY list|set|ranks key [DB 1] [REPLACE]
MOVE list|set|ranks 1
RENAME list|set|ranks key
LPOP list 100
ZPOPMIN ranks 100
ZREMRANGEBYRANK ranks 0 100
LTRIM list 0 90
XREADGROUP GROUP g me STREAMS stream stream >|0 >|0
XAUTOCLAIM stream g other 0 0
XGROUP DELCONSUMER stream g me
"""


def do(ours: Upgraded, *words: str | bytes | int) -> Reply:
    argv = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return ours.ask([argv], [])[0]


@pytest.fixture(scope="module", autouse=True)
def _memory_comes_back() -> Iterator[None]:
    yield
    giants.cache_clear()
    heavy.cache_clear()


def with_pages() -> Upgraded:
    ours, members = Upgraded(), [f"m{number}" for number in range(200)]
    do(ours, "RPUSH", "list", *members)
    do(ours, "SADD", "set", *members)
    do(ours, "ZADD", "ranks", *[word for member in members for word in (1, member)])
    do(ours, "XGROUP", "CREATE", "stream", "g", 0, "MKSTREAM")
    ours.ask([[b"XADD", b"stream", b"*", b"field", b"value"]] * 100, [])
    return ours


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize("cause", [KEY_TOO_LONG, OVER_BUDGET, SHORT_REPLIES], ids=["key", "entry", "reply"])
def test_a_command_that_meets_a_limit_changes_nothing(cause: ErrorReply) -> None:
    limits = dataclasses.replace(LEGACY, reply_bytes=100) if cause is SHORT_REPLIES else LEGACY
    draw, moves, met = Draw(0, GRAMMAR + FIELD_EXPIRY + SINCE_8_4 + WAITING), Draw(0, MOVES), 0
    for _ in range(40):
        ours = with_pages()
        ours.machine.scale_limits(limits)
        for _ in range(40):
            argv = draw.random.choice([draw, moves]).command()
            if cause is KEY_TOO_LONG:
                argv = [LONG_KEY if word == b"b" else word for word in argv]
            # With more and more room in the entry, so that it ends at each step of the command.
            rooms = [*range(24), *(3**power for power in range(3, 12))] if cause is OVER_BUDGET else [MIB]
            space, before = ours.machine._space, ours.machine.digest()
            for room in rooms:
                space.spent, space.position = space.spent_max - room, space.position + 1
                reply = run_inside(space, argv, NOT_ONCE)
                if reply != cause:
                    break
                met += 1
                assert ours.machine.digest() == before, ([word[:20] for word in argv], room)
    assert met > 20


def test_a_list_of_one_element_that_is_rotated_keeps_its_deadline() -> None:
    ours = Upgraded()
    do(ours, "RPUSH", "list", "only")
    do(ours, "EXPIREAT", "list", 4_000_000_000)
    assert do(ours, "RPOPLPUSH", "list", "list") == b"only"
    assert (do(ours, "EXPIRETIME", "list"), do(ours, "LRANGE", "list", 0, -1)) == (4_000_000_000, [b"only"])


@cache
def giants() -> Upgraded:
    """Return collections with one element more than a command may look at."""
    ours, members = Upgraded(), [b"%06d" % number for number in range(LEGACY.items + 1)]
    ours.machine.scale_limits(LEGACY)
    do(ours, "RPUSH", "list", *[b"x"] * len(members))
    do(ours, "SADD", "set", *members)
    do(ours, "SADD", "some", *members[:1_000])
    do(ours, "RPUSH", "few", *range(1_000))
    do(ours, "HSET", "hash", *[word for member in members for word in (member, b"v")])
    return ours


@pytest.mark.long
@pytest.mark.parametrize(
    ("command", "instead"),
    [
        ("HGETALL hash", "HSCAN"),
        ("SMEMBERS set", "SSCAN"),
        ("LRANGE list 0 -1", "smaller ranges"),
        ("SORT list ALPHA", "smaller collections"),
        ("SUNIONSTORE to set", "SSCAN of each set"),
        ("SINTERSTORE to" + 600 * " some", "fewer keys"),
        ("SDIFFSTORE to some" + 600 * " one", "fewer keys"),
        ("ZINTERSTORE to 600" + 600 * " some", "fewer keys"),
        ("ZDIFFSTORE to 601 some" + 600 * " one", "fewer keys"),
        ("SORT few STORE to" + 600 * " GET #", "fewer keys"),
    ],
    ids=lambda words: words.split()[0],
)
def test_too_much_work_is_refused_with_what_to_use(command: str, instead: str) -> None:
    do(giants(), "SADD", "one", "other")
    reply = do(giants(), *command.split())
    assert isinstance(reply, ErrorReply)
    assert f"use {instead}" in reply.text.decode()
    assert (do(giants(), "EXISTS", "to"), do(giants(), "LLEN", "list")) == (0, LEGACY.items + 1)


@pytest.mark.slow
def test_a_field_is_drawn_from_a_giant_hash_in_which_fields_expire() -> None:
    assert do(giants(), "HEXPIRE", "hash", 1_000_000, "FIELDS", 1, "000007") == [1]
    assert isinstance(do(giants(), "HRANDFIELD", "hash"), bytes)


@cache
def heavy() -> Upgraded:
    """Return collections of few elements that are too much for one reply together."""
    ours = Upgraded()
    ours.machine.scale_limits(LEGACY)
    for number in range(LEGACY.reply_bytes // MIB + 2):
        element = b"%02d" % number + bytes(MIB)
        do(ours, "RPUSH", "list", element)
        do(ours, "SADD", "set", element)
        do(ours, "SADD", f"half{number % 2}", element)
        do(ours, "ZADD", "ranks", number, element)
        do(ours, "HSET", "hash", number, element)
        do(ours, "XADD", "stream", number + 1, "field", element)
    do(ours, "XGROUP", "CREATE", "stream", "group", 0)
    do(ours, "SET", "string", bytes(MIB))
    do(ours, "RPUSH", "names", *["ring"] * 100)
    return ours


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "LRANGE list 0 -1",
        "LPOP list 100",
        "SMEMBERS set",
        "SINTER set set",
        "SUNION half0 half1",
        "ZUNION 2 half0 half1",
        "SRANDMEMBER set -100000",
        "ZRANGE ranks 0 -1",
        "ZPOPMIN ranks 100",
        "ZRANDMEMBER ranks -100000",
        "HGETALL hash",
        "HMGET hash" + 100 * " 1",
        "HRANDFIELD hash -100000 WITHVALUES",
        "SORT names BY nosort GET st*",
        "XRANGE stream - +",
        "XCLAIM stream group me 0" + 100 * " 1-0",
        "DUMP list",
    ],
    ids=lambda words: words.split()[0],
)
def test_too_long_a_reply_is_refused(command: str) -> None:
    assert do(heavy(), *command.split()) == REPLY_TOO_LONG
    assert (do(heavy(), "LLEN", "list"), do(heavy(), "ZCARD", "ranks")) == (66, 66)


def test_a_transaction_counts_the_values_of_maps_and_sets() -> None:
    commands = [[b"EXEC", b"2"], [b"SMEMBERS", b"half0"], [b"SMEMBERS", b"half1"]]
    assert heavy().ask(commands, []) == [REPLY_TOO_LONG]


def test_scans_and_readers_of_streams_get_it_in_parts() -> None:
    ours, cursor, fields, calls = heavy(), b"0", [], 0
    while not calls or cursor != b"0":
        cursor, some = ours.machine.read([b"HSCAN", b"hash", cursor, b"COUNT", b"500"])
        fields, calls = fields + some[::2], calls + 1
    assert (sorted(map(int, fields)), calls) == (list(range(66)), 2)
    parts = [do(ours, "XREADGROUP", "GROUP", "group", "me", "STREAMS", "stream", ">") for _ in range(2)]
    assert [len(part.pairs[0][1]) for part in parts] == [63, 3]
    for words in ("XREAD",), ("XREADGROUP", "GROUP", "group", "me"):
        both = do(ours, *words, "STREAMS", "stream", "stream", 0, 0)
        assert [len(entries) for _, entries in both.pairs] == [63]
    then, claimed, _ = do(ours, "XAUTOCLAIM", "stream", "group", "other", 0, 0)
    assert (then, len(claimed)) == (b"64-0", 63)


def test_fields_are_told_however_large_their_values_are() -> None:
    assert len(do(heavy(), "HKEYS", "hash")) == len(do(heavy(), "HRANDFIELD", "hash", 100)) == 66


@pytest.mark.parametrize(("kind", "key"), [("list", b"list"), ("stream", b"stream"), ("hash", b"hash")])
def test_export_and_import_read_large_elements_in_smaller_slices(
    kind: str, key: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    def ask(*words: str | bytes | int) -> Reply:
        reply = heavy().machine.read([word if type(word) is bytes else str(word).encode() for word in words])
        if isinstance(reply, ErrorReply):
            raise CommandError(reply.text.decode())
        return reply

    monkeypatch.setattr(slices, "_FIRST_SLICE", slices.SLICE)  # as after many short elements
    assert len(list(slices._items(slices._READERS[kind], ask, key))) == 66


def test_replies_count_as_older_members_count_them_until_all_have_the_types() -> None:
    reads = [[b"EXEC", b"1"], [b"MGET", *[b"k"] * 5]]
    upgraded = Ours()
    upgraded.ask([[b"RAFT.LEVEL", b"3"]], [])
    for machine, reply in (Ours(), OK), (upgraded, OVER_BUDGET):
        machine.ask([[b"SET", b"k", bytes(7 * MIB)]], [])
        assert machine.ask([*reads, *reads, [b"SET", b"z", b"1"]], [])[-1] is reply


@pytest.mark.parametrize(
    "command", ["LINDEX list", "LRANGE list 0", "ZRANGE ranks 0", "SPOP set", "LTRIM list 0"]
)
def test_an_index_past_64_bits_is_refused(command: str) -> None:
    for number in 2**63, -(2**63) - 1:
        assert isinstance(do(with_pages(), *command.split(), number), ErrorReply)
