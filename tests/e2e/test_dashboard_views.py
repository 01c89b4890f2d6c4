"""The dashboard's lists show what is there now, and can be used with a keyboard, on a small screen."""

from __future__ import annotations

import re

import pytest

from e2e.browser import expect, go
from e2e.dashboard_kit import ask, holding, node, press, visit
from kit.waiting import wait_until

pytestmark = pytest.mark.extra

__all__ = ["ask", "node", "visit"]


def set_keys(ask, names, database: int = 0) -> None:
    ask("MSET", *(word for name in names for word in (name, "x")), database=database)


def test_the_list_is_read_again_on_return_and_keeps_its_open_folders(visit, ask):
    set_keys(ask, ["a:1", "a:2", "a:3", "old"])
    page = visit("keys")
    press(page, "a:")
    expect(page.locator("#found a")).to_have_text(["1", "2", "3", "old"])
    go(page, "status")
    expect(page.locator("#keys")).to_be_hidden()
    ask("RENAME", "old", "new")
    ask("RENAME", "a:2", "a:4")
    go(page, "keys")
    expect(page.locator("#found a")).to_have_text(["1", "3", "4", "new"])


def test_names_that_look_like_patterns_are_found_and_long_elements_shown_whole(visit, ask):
    name, long = "t:cart[1]:items", "x" * 400 + "the end"
    ask("SADD", name, "a[1]", "a1", long, *range(100))
    ask("XADD", "t:cart1:items", "*", "field", long)
    ask("SET", "other", "x")
    page = visit("keys")
    value = page.locator("#value")
    page.locator("#pattern").fill(name)
    press(page, "Find")
    expect(page.locator("#found a")).to_have_text(["t:cart1:items", name])
    page.get_by_role("link", name=name).click()
    for typed, members in ("a[1]", ["a[1]", "a1"]), ("xx", ["Show all 407 characters"]):
        page.get_by_label("Elements that begin with").fill(typed)
        press(value, "Find in it")
        expect(value).to_contain_text(f"{len(members)} found, of 103.")
        expect(value.locator("td.value")).to_contain_text(members)
    press(value, "Show all 407 characters")
    expect(value).to_contain_text(long)
    page.get_by_role("link", name="t:cart1:items").click()
    expect(value).to_contain_text("stream")
    press(value, "Show all 407 characters")
    expect(value).to_contain_text(long)


@pytest.mark.parametrize(("width", "height"), [(1280, 800), (375, 667)])
def test_a_key_far_down_opens_in_view_and_the_list_keeps_its_place(visit, ask, width, height):
    set_keys(ask, [f"key{number:03}" for number in range(200)])
    page = visit("keys", viewport={"width": width, "height": height})
    link = page.get_by_role("link", name="key120")
    link.focus()
    expect(link).to_be_in_viewport()
    place = page.evaluate("scrollY")
    page.keyboard.press("Enter")
    expect(page.locator("#value textarea")).to_be_in_viewport()
    expect(page.locator("#value h2")).to_be_in_viewport()
    for _ in ("Reload", "seconds", "Expire", "Delete"):
        page.keyboard.press("Tab")
    expect(page.get_by_role("button", name="Delete")).to_be_focused()
    page.get_by_role("link", name="All keys").click()
    expect(link).to_be_focused()
    expect(page.locator("#said")).to_contain_text("200 keys")
    expect(link).to_be_focused()
    assert page.evaluate("scrollY") == place > 0


def test_finding_more_keeps_the_focus(visit, ask):
    set_keys(ask, [f"a:{number:03}" for number in range(500)])
    page = visit("keys")
    more = page.get_by_role("button", name="Find more here")
    more.press("Enter")
    expect(page.locator("#found a")).to_have_count(400)
    expect(more).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.get_by_role("link", name="a:400")).to_be_focused()


def test_activity_has_the_slowest_commands_and_the_keys_of_the_chosen_database(visit, ask):
    ask("CONFIG", "SET", "slowlog-log-slower-than", 0)
    ask("EVAL", "for slowest = 1, 300000 do end", 0)
    for _ in range(30):
        ask("GET", "quick")
    ask("CONFIG", "SET", "slowlog-log-slower-than", 10_000)
    set_keys(ask, ["of-0"])
    set_keys(ask, [f"of-3-{number}" for number in range(700)], database=3)
    page = visit("activity")
    expect(page.locator("#slow")).to_contain_text("for slowest")
    expect(page.locator("#clients table")).to_be_visible()
    database = page.get_by_label("Database of the biggest keys")
    database.select_option("3")
    with holding(page, "commands"):
        press(page, "Look at all keys")
        database.select_option("0")
    expect(page.locator("#big")).to_contain_text("700 keys of database 3 looked at.")
    expect(page.locator("#big a").first).to_have_attribute("href", re.compile("^#keys/3/of-3-"))


def test_the_most_used_key_is_named_exactly(visit, ask):
    def is_listed() -> bool:
        ask("GET", 'à "b"\\\n', database=2)
        if "Listening" not in (text := page.locator("#hot").inner_text()) and "Uses" not in text:
            press(page, "Listen")
        return "Uses" in text

    page = visit("activity")
    wait_until(is_listed, 60, "a used key")
    expect(page.locator("#hot a")).to_have_text(r'"à \"b\"\\\n"')
