"""`balsadb shell` without servers: what a prompt offers and prints."""

from __future__ import annotations

import pytest

from balsadb.cli.shell.answers import plain, quoted, shown
from balsadb.cli.shell.guidance import candidates, describe, overview
from balsadb.protocol.reply import ErrorReply, NullArray, Status
from balsadb.resp.inline import split_arguments


@pytest.mark.parametrize(
    "value",
    [b"", b"plain", b'a "quote" \\', "größe 値".encode(), b"\x1b[31mred\x07", b"\xff\x00\r\n\t", b"<script>"],
)
def test_a_quoted_value_can_be_typed_and_does_nothing_to_the_terminal(value):
    assert quoted(value).isprintable()
    assert split_arguments(quoted(value).encode()) == [value]


NESTED = """\
1) (error) ERR
2) 1) (integer) 1
   2) 1) "a\""""


@pytest.mark.parametrize(
    ("command", "reply", "people", "programs"),
    [
        ("SET k v", Status(b"OK"), "OK", b"OK"),
        ("GET k", b"OK", '"OK"', b"OK"),
        ("GET k", None, "(nil)", b""),
        ("INCR n", 5, "(integer) 5", b"5"),
        ("BLPOP k 1", NullArray(), "(nil)", b""),
        ("LRANGE l 0 -1", [], "(empty)", b""),
        ("LRANGE l 0 -1", [b"a", b"b\n"], '1) "a"\n2) "b\\n"', b"a\nb\n"),
        ("EXEC", [ErrorReply(b"ERR"), [1, [b"a"]]], NESTED, b"ERR\n1\na"),
        ("INFO", b"a:1\r\nb:\x1b2", "a:1\nb:?2", b"a:1\r\nb:\x1b2"),
    ],
)  # fmt: skip
def test_answers(command, reply, people, programs):
    assert shown(command.encode().split(), reply) == people
    assert plain(reply) == programs


@pytest.mark.slow
def test_pairs_and_entries_of_streams_are_tables():
    assert shown([b"hgetall", b"h"], [b"name", b"Ada", "größe".encode(), b" 1"]).splitlines() == [
        "field  value",
        "─────  ─────",
        "name   Ada",
        'größe  " 1"',
    ]
    wide = shown([b"ZRANGE", b"z", b"0", b"-1", b"WITHSCORES"], ["値段".encode(), b"1", b"b", b"2"])
    assert wide.splitlines()[2:] == ["値段    1", "b       2"]
    same = [[b"1-0", [b"a", b"1"]], [b"2-0", [b"a", b"2"]]]
    assert shown([b"XRANGE", b"s", b"-", b"+"], same).splitlines()[0] == "id   a"
    other = [*same, [b"3-0", [b"b", b"1"]]]
    assert shown([b"XRANGE", b"s", b"-", b"+"], other).startswith('1) 1) "1-0"')


def test_a_long_value_in_a_table_is_cut_and_says_so():
    assert shown([b"HGETALL", b"h"], [b"f", b"x" * 1_000]).endswith("x… (1,000 characters)")


def offers(text, keys=()):
    def find_keys(begun):
        return [key for key in keys if key.startswith(begun)]

    return [(name, typed) for name, typed, _ in candidates(text, find_keys)]


def test_commands_subcommands_keys_and_options_are_completed():
    assert ("HGETALL", 3) in offers("hge")
    assert ("help", 2) in offers("he")
    assert offers("config g") == [("GET", 1)]
    assert offers("get us", [b"user:1", b"user 2", b"other"]) == [("user:1", 2), ('"user 2"', 2)]
    assert offers("mget a ", [b"b"]) == [("b", 0)]
    assert offers("set k v n") == [("NX", 1)]
    assert ("NX", 1) not in offers("set k v nx n")
    assert offers('get "open') == offers("nonsense x") == []


def test_a_command_is_explained_while_it_is_typed():
    assert describe("lpop my").startswith("LPOP key [count]: ")
    assert describe("client se").startswith("CLIENT ")
    assert describe("client setname x").startswith("CLIENT SETNAME: ")
    assert describe("nonsense") == describe("  ") == ""


def test_help_knows_commands_groups_and_what_is_not_there():
    assert overview("get") == describe("get")
    assert len(overview("list").splitlines()) > 10
    assert overview("gte").startswith("There is no command 'gte'.")
    assert "HGETALL" in overview("")
