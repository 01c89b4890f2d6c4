"""An edit at the dashboard changes only what the user changed, and only if it is still as shown."""

from __future__ import annotations

import pytest

from e2e.browser import expect, go
from e2e.dashboard_kit import ask, node, port_of, press, visit
from e2e.migration.contents import contents

pytestmark = pytest.mark.extra

__all__ = ["ask", "node", "visit"]

LATER_MS = 4_200_000_000_000
SPACED = '{"name": "Ann", "roles": ["a", "b"], "n": 1.0}'
DOCUMENT = '{"name":"Ann","id":12345678901234567890,"n":1.0,"del":"a\x7fb"}'
DATA = (
    ("SET", "string", SPACED),
    ("SET", "bytes", b"\xff\r\n"),
    ("JSON.SET", "document", "$", DOCUMENT),
    ("HSET", "hash", "a", "1", "b", "2", "c", "3", "raw", b"\xff"),
    ("HPEXPIREAT", "hash", LATER_MS - 1, "FIELDS", 2, "a", "b"),
    ("RPUSH", "list", "x", "y", "x", "z"),
    ("SADD", "set", "a", "b"),
    ("ZADD", "zset", "0.1", "a", "inf", "b", "3", "c"),
    ("XADD", "stream", "1-1", "f", "v"),
    ("XADD", "stream", f"{LATER_MS}-1", "f", "w"),
)


def fill(ask, database: int) -> None:
    for command in DATA:
        ask(*command, database=database)
        ask("PEXPIREAT", command[1], LATER_MS, database=database)


def open_key(page, key: str, database: int = 0):
    go(page, f"keys/{database}/{key}")
    value = page.locator("#value")
    expect(value.locator("h2")).to_have_text(key)
    expect(value.locator(".whole, table").or_(value.get_by_text("Make it a"))).to_be_visible()
    return value


def replace(old: str, new: str):
    def edit(value) -> None:
        area = value.locator("textarea")
        area.fill(area.input_value().replace(old, new))
        press(value, "Save")

    return edit


def change(name: str, text: str):
    def edit(value) -> None:
        press(value, f"Change {name}")
        value.locator("table textarea").fill(text)
        press(value, "Save")

    return edit


def fill_in(value, texts) -> None:
    for place, text in enumerate(texts):
        value.locator("textarea").nth(place).fill(text)


def add(*texts: str):
    def edit(value) -> None:
        fill_in(value, texts)
        value.get_by_role("button", name="Add").dblclick(delay=50)

    return edit


def remove(name: str):
    return lambda value: press(value, f"Remove {name}")


def make(kind: str, *texts: str):
    def edit(value) -> None:
        press(value, kind)
        fill_in(value, texts)
        press(value, "Add")

    return edit


def test_every_type_is_edited_and_nothing_else_changes(visit, ask, node):
    """The page edits database 1, and plain commands database 2. Both stay equal, and database 0 as it was."""

    def data_of(database: int) -> dict:
        return {key: value for (number, key), value in everything.items() if number == database}

    for database in range(3):
        fill(ask, database)
    everything = contents(port_of(node))
    untouched, page = data_of(0), visit("keys")
    for edit, command, shown in (
        (replace("Ann", "Bob"), ("SET", "string", SPACED.replace("Ann", "Bob"), "KEEPTTL"), '"name": "Bob"'),
        (replace("ff", "ca fe"), ("SET", "bytes", b"\xca\xfe\r\n", "KEEPTTL"), "4 bytes"),
        (replace("Ann", "Zoë"), ("JSON.SET", "document", "$.name", '"Zoë"'), "61 bytes"),
        (change("a", "1\n2"), ("HSETEX", "hash", "KEEPTTL", "FIELDS", 1, "a", "1\n2"), '"1\\n2"'),
        (change("raw", "cafe"), ("HSET", "hash", "raw", b"\xca\xfe"), '"\\xca\\xfe"'),
        (remove("c"), ("HDEL", "hash", "c"), "3 in all."),
        (add("d", "voilà"), ("HSET", "hash", "d", "voilà"), "4 in all."),
        (change("1", "middle"), ("LSET", "list", 1, "middle"), "1middle"),
        (remove("2"), ("LREM", "list", -1, "x"), "3 in all."),
        (add("last"), ("RPUSH", "list", "last"), "4 in all."),
        (add("two\nlines"), ("SADD", "set", "two\nlines"), "3 in all."),
        (remove("a"), ("SREM", "set", "a"), "2 in all."),
        (change("a", "1e3"), ("ZADD", "zset", 1000, "a"), "1000a"),
        (remove("b"), ("ZREM", "zset", "b"), "2 in all."),
        (add("-2.5", "d"), ("ZADD", "zset", -2.5, "d"), "3 in all."),
        (add("g", "new"), ("XADD", "stream", "*", "g", "new"), "3 in all."),
        (remove("1-1"), ("XDEL", "stream", "1-1"), "2 in all."),
        (make("string", "two\nlines"), ("SET", "new-string", "two\nlines"), "9 bytes"),
        (make("JSON document", "[1,\n2]"), ("JSON.SET", "new-document", "$", "[1,2]"), "5 bytes"),
        (make("hash", "f", "v"), ("HSET", "new-hash", "f", "v"), "1 in all."),
        (make("list", "v"), ("RPUSH", "new-list", "v"), "1 in all."),
        (make("set", "v"), ("SADD", "new-set", "v"), "1 in all."),
        (make("sorted set", "1", "v"), ("ZADD", "new-zset", 1, "v"), "1 in all."),
        (remove("v"), ("ZREM", "new-zset", "v"), "There is no such key in database 1."),
    ):
        value = open_key(page, command[1], 1)
        edit(value)
        expect(value).to_contain_text(shown)
        expect(value.locator(".problem")).to_be_empty()
        ask(*command, database=2)
        everything = contents(port_of(node))
        assert data_of(1) == data_of(2), command
    assert data_of(0) == untouched
    assert ask("HPEXPIRETIME", "hash", "FIELDS", 2, "a", "d", database=1) == [LATER_MS - 1, -1]


def test_no_edit_applies_to_what_has_changed_since_it_was_shown(visit, ask, node):
    fill(ask, 0)
    page = visit("keys")
    for edit, meanwhile in (
        (replace("Ann", "Bob"), ("APPEND", "string", " ")),
        (replace("Ann", "Bob"), ("JSON.SET", "document", "$.n", "2")),
        (change("a", "mine"), ("HSET", "hash", "a", "theirs")),
        (change("1", "mine"), ("LPOP", "list")),
        (change("a", "7"), ("ZREM", "zset", "a")),
        (remove("b"), ("HSET", "hash", "b", "theirs")),
        (remove("a"), ("SREM", "set", "a")),
        (change("c", "7"), ("ZINCRBY", "zset", 1, "c")),
        (add("new", "mine"), ("HSET", "hash", "new", "theirs")),
        (add("mine"), ("DEL", "list")),
        (add("1", "new"), ("ZADD", "zset", 2, "new")),
        (change("a", "mine"), ("PEXPIREAT", "hash", 1)),
        (add("mine"), ("DEL", "set")),
        (add("f", "mine"), ("DEL", "stream")),
        (make("hash", "f", "mine"), ("HSET", "new", "f", "theirs")),
    ):
        value = open_key(page, meanwhile[1])
        ask(*meanwhile)
        before = contents(port_of(node))
        edit(value)
        expect(value.locator(".problem")).to_contain_text("Nothing was")
        assert contents(port_of(node)) == before, meanwhile


def test_a_change_between_the_check_and_the_edit_is_noticed(visit, ask):
    def interfere(route) -> None:
        if "HSETEX" in route.request.post_data:
            ask("HSET", "hash", "a", "theirs")
        route.continue_()

    fill(ask, 0)
    page = visit("keys")
    value = open_key(page, "hash")
    page.route("**/commands", interfere)
    change("a", "mine")(value)
    expect(value.locator(".problem")).to_contain_text("the value has changed")
    assert ask("HGET", "hash", "a") == b"theirs"
    page.unroute_all(behavior="wait")


def test_an_unsaved_edit_outlasts_other_changes_and_says_when_it_is_hexadecimal(visit, ask):
    fill(ask, 0)
    page = visit("keys")
    value = open_key(page, "string")
    value.locator("textarea").fill("unsaved")
    value.get_by_label("Seconds until the key expires").fill("1000")
    press(value, "Expire")
    expect(value).to_contain_text("expires in 16 min")
    press(value, "Keep forever")
    expect(value).to_contain_text("does not expire")
    expect(value.locator("textarea")).to_have_value("unsaved")

    open_key(page, "hash")
    press(value, "Change raw")
    expect(value.get_by_text("each byte is two hexadecimal digits")).to_be_visible()
    value.locator("table textarea").fill("00")
    remove("a")(value)
    expect(value).to_contain_text("3 in all.")
    expect(value.locator("table textarea")).to_have_value("00")


def test_an_element_that_is_too_long_for_a_request_is_removed(visit, ask):
    ask("HSET", "hash", "big", bytes(400_000), "small", "x")
    value = open_key(visit("keys"), "hash")
    remove("big")(value)
    expect(value).to_contain_text("1 in all.")
    assert ask("HKEYS", "hash") == [b"small"]
