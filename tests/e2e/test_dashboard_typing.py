"""A line of the dashboard's Commands view runs as in redis-cli, in the database that the page names."""

from __future__ import annotations

import random
import subprocess

import pytest

from e2e.browser import expect, go
from e2e.dashboard_kit import answer_to, ask, enter, holding, node, port_of, visit
from e2e.migration.contents import contents
from installed import require
from real_redis import real_redis
from tiers import few

pytestmark = pytest.mark.extra

__all__ = ["ask", "node", "visit"]

AWKWARD = "àÅ你好😀\u00a0\u0085\u2003\u2028\u3000\ufeff\u202e\u0301*[\\"
"""Characters with the bytes A0 or 85, spaces of Unicode, and some that are hard to show."""
PLANES = (0xA0, 0x800), (0x800, 0xD800), (0x10000, 0x110000)


def random_word(rng: random.Random) -> str:
    def some(*more: str) -> str:
        choices = [*AWKWARD, *more, "a", *(chr(rng.randrange(*plane)) for plane in PLANES * 3)]
        return "".join(rng.choices(choices, k=rng.randint(1, 5)))

    double = '"' + some(" ", "'", r"\"", r"\n", r"\xa0", r"\x00", r"\xZ") + 'z"'
    return rng.choice([some(), some(), some(), double, some() + double, "'" + some(" ", '"') + "z'"])


def random_lines(rng: random.Random, count: int) -> list[str]:
    lines = ["SET k voilà", "RPUSH l 你好", "SET end space\u3000"]
    while len(lines) < count:
        batch = []
        for _ in range(rng.randint(1, 5)):
            a, b, c = (random_word(rng) for _ in range(3))
            writes = [f"SET {a} {b}", f" rpush l {a}  {b} ", f"HSET h {a}\t{b}", f"SADD {a} {b} {c}"]
            others = [f"SELECT {rng.randrange(16)}"] * 4 + ["SELECT 16", "NONSENSE", "GET", f'SET {a} "{b}']
            batch.append(rng.choice(writes * 4 + others))
        end = rng.choice(["EXEC", "EXEC", "EXEC", "DISCARD", None, None])
        lines += batch if end is None else ["MULTI", *batch, end]
    return lines


@pytest.mark.parametrize("seed", few(range(8)))
def test_random_lines_store_what_redis_cli_stores(visit, node, tmp_path, seed):
    lines = random_lines(random.Random(seed), 90)
    with real_redis(tmp_path) as port:
        typed = "".join(line + "\n" for line in lines).encode()
        command = [require("redis-cli"), "-p", str(port)]
        subprocess.run(command, input=typed, capture_output=True, check=True, timeout=120)
        expected = contents(port)
    assert len({database for database, _ in expected}) > 2
    page = visit("commands")
    expect(page.locator("#line")).to_be_focused()
    for line in lines:
        page.keyboard.insert_text(line)
        page.keyboard.press("Enter")
    expect(page.locator("#answers pre")).to_have_count(len(lines))
    assert contents(port_of(node)) == expected


def test_several_pasted_lines_are_refused_instead_of_joined(visit, ask):
    def paste(text):
        page.evaluate("text => navigator.clipboard.writeText(text)", text)
        page.keyboard.press("ControlOrMeta+V")

    ask("MSET", "one", 1, "two", 2)
    page = visit("commands")
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    line = page.locator("#line")
    expect(line).to_be_focused()
    paste("DEL one\r\nGET two")
    expect(line).to_have_js_property("validationMessage", "This field takes one line. Nothing was inserted.")
    expect(line).to_have_value("")
    paste("DEL one\n")
    page.keyboard.press("Enter")
    expect(page.locator("#answers pre")).to_have_text(["(integer) 1"])
    assert ask("MGET", "one", "two") == [None, b"2"]


def test_lines_that_are_typed_ahead_wait_for_their_database(visit, ask):
    page = visit("commands")
    with holding(page, "line"):
        enter(page, "SELECT 5")
        enter(page, "SET k v")
    expect(page.locator("#answers .typed")).to_have_text(
        ["database 0 \u203a SELECT 5", "database 5 \u203a SET k v"]
    )
    assert (ask("GET", "k"), ask("GET", "k", database=5)) == (None, b"v")


def test_commands_and_keys_each_stay_in_the_database_that_they_name(visit, ask):
    ask("SET", "of-0", "x")
    page = visit("keys")
    prompt, listed = page.locator("#prompt"), page.locator("#found a")
    expect(listed).to_have_text(["of-0"])
    go(page, "commands")
    for line in "SELECT 8", "MULTI", "SET where here":
        answer_to(page, line)
    expect(prompt).to_have_text("database 8, in MULTI \u203a")
    go(page, "keys")
    expect(page.locator("#database")).to_have_value("0")
    listed.click()
    expect(page.locator("#value")).to_contain_text("Database 0, string")
    page.locator("#database").select_option("2")
    expect(page.locator("#said")).to_have_text("No key found.")
    go(page, "commands/4")
    expect(answer_to(page, "EXEC")).to_have_text("1) OK")
    assert ask("GET", "where", database=8) == b"here"
    for line in "MULTI", "SELECT 3", "SET m 1", "EXEC":
        answer_to(page, line)
    expect(answer_to(page, "GET m")).to_have_text('"1"')
    expect(prompt).to_have_text("database 3 \u203a")


def test_errors_inside_multi_show_at_once(visit, ask):
    page = visit("commands")
    for line, said in (
        ("MULTI", "OK"),
        ("SET k v", "QUEUED"),
        ("MULTI", "can not be nested"),
        ("NONSENSE", "unknown command"),
        ("GET", "wrong number of arguments"),
        ("EXEC", "EXECABORT"),
    ):
        expect(answer_to(page, line)).to_contain_text(said)
    assert ask("EXISTS", "k") == 0


def test_a_reply_that_is_too_long_shows_its_beginning_and_that_the_command_ran(visit, ask):
    ask("RPUSH", "big", *(f"job {number} ".ljust(10**6, "x") for number in range(12)))
    answer = answer_to(visit("commands"), "LPOP big 12")
    expect(answer).to_contain_text('1) "job 0 xxx')
    expect(answer).to_contain_text("The command has run.")
    assert ask("EXISTS", "big") == 0


def test_a_completed_key_is_quoted_so_that_it_is_that_key(visit, ask):
    ask("SET", "dir\\new file", "found")
    page = visit("commands")
    page.locator("#line").fill("GET dir")
    page.locator("#offers button").click()
    page.keyboard.press("Enter")
    expect(page.locator("#answers pre")).to_have_text('"found"')
