"""What people do at the dashboard, in a real browser: log in, look at keys and change them, type commands."""

from __future__ import annotations

import json

import pytest
import redis

from balsadb.testing import LocalCluster
from e2e.browser import SOON_MS, expect, go

pytestmark = pytest.mark.extra

PASSWORD = "a password"
EVIL = "<img src=x onerror=document.title=1>"


@pytest.fixture(scope="module")
def node():
    """The only node of a cluster whose clients need a password."""
    with LocalCluster(nodes=1, password=PASSWORD) as cluster:
        cluster.wait_ready()
        yield cluster.nodes[1]


@pytest.fixture
def client(node):
    host, port = node.client_address.split(":")
    with redis.Redis(host, int(port), password=PASSWORD) as client:
        client.flushall()
        yield client


@pytest.fixture
def enter(node, opened):
    """Open a view and log in."""

    def enter(view: str, **options):
        page = opened(node, **options)
        go(page, view)
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()
        expect(page.locator("#login")).to_be_hidden(timeout=SOON_MS)
        page.on("dialog", lambda dialog: dialog.accept())
        return page

    return enter


def test_one_logs_in_and_out(node, opened, client):
    page = opened(node)
    expect(page.locator("#headline")).to_contain_text("Node 1 leads", timeout=SOON_MS)  # without a password
    go(page, "keys")
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_label("User").fill("default")
    page.get_by_role("button", name="Log in").click()
    expect(page.locator("#said")).to_have_text("No key found.", timeout=SOON_MS)
    assert "balsadb" not in page.evaluate("document.cookie")
    page.get_by_role("button", name="Log out").click()
    expect(page.locator("#login")).to_be_visible(timeout=SOON_MS)


def test_keys_are_found_and_their_values_changed(enter, client):
    client.set("user:1", json.dumps({"name": "Ada", "id": 12345678901234567890}, separators=(",", ":")))
    client.hset("hash", mapping={f"field {n}": n for n in range(250)})
    client.rpush("list", "a", "b", "c")
    client.sadd("set", "red", b"\xff\x00")
    client.zadd("ranking", {"ada": 1.5})
    client.xadd("events", {"kind": "click"})
    page = enter("keys")
    value, cells = page.locator("#value"), page.locator("#value tbody tr")
    expect(page.locator("#found tbody tr")).to_have_count(6, timeout=SOON_MS)
    page.get_by_label("Keys that begin with").fill("us")
    page.get_by_role("button", name="Find", exact=True).click()
    expect(page.locator("#found tbody tr")).to_have_count(1)

    page.get_by_role("link", name="user:1").click()
    text = page.get_by_label("Value")
    expect(value.locator("pre")).to_have_text('{\n  "name": "Ada",\n  "id": 12345678901234567890\n}')
    text.fill(text.input_value().replace("Ada", "Robert"))
    page.get_by_role("button", name="Save").click()
    expect(value).to_contain_text("43 bytes")
    assert client.get("user:1") == b'{"name":"Robert","id":12345678901234567890}'
    client.set("user:1", "[1]")
    text.fill("{}")
    page.get_by_role("button", name="Save").click()
    expect(value.get_by_role("alert")).to_contain_text("the value has changed")
    page.get_by_label("Seconds until the key expires").fill("1000")
    page.get_by_role("button", name="Expire").click()
    expect(value).to_contain_text("expires in 16 min")
    page.get_by_role("button", name="Delete").click()
    expect(value).to_contain_text("There is no such key in database 0.")
    assert not client.exists("user:1")

    go(page, "keys/0/hash")
    expect(cells).to_have_count(100)
    page.get_by_role("button", name="More").click()
    expect(cells).to_have_count(200)
    field = cells.first.locator("td").first.inner_text()
    page.get_by_role("button", name=f"Change {field}", exact=True).click()
    cells.first.get_by_label("Value").fill("other")
    page.get_by_role("button", name="Save").click()
    expect(cells.first).to_contain_text("other")
    assert client.hget("hash", field) == b"other"

    page.get_by_label("Elements that begin with").fill("field 24")
    page.get_by_role("button", name="Find in it").click()
    expect(cells).to_have_count(11)

    go(page, "keys/0/list")
    expect(cells).to_have_count(3)
    client.lpop("list")
    page.get_by_role("button", name="Remove 1").click()
    expect(value.get_by_role("alert")).to_contain_text("the value has changed")
    assert client.lrange("list", 0, -1) == [b"b", b"c"]

    go(page, "keys/0/set")
    expect(value).to_contain_text('"\\xff\\x00"')
    page.get_by_role("button", name="Remove red").click()
    expect(cells).to_have_count(1)
    assert client.smembers("set") == {b"\xff\x00"}

    go(page, "keys/0/ranking")
    expect(cells).to_contain_text(["1.5ada"])
    go(page, "keys/0/events")
    expect(cells).to_contain_text(["kind click"])


def test_the_keys_are_sorted_by_name_or_size(enter, client):
    client.mset({"a": "x" * 900, "b": "x", "c": "x" * 10_000})
    page = enter("keys")
    names = page.locator("#found a")
    expect(names).to_have_text(["a", "b", "c"], timeout=SOON_MS)
    page.get_by_role("button", name="Size").click()
    expect(names).to_have_text(["c", "a", "b"])
    expect(page.locator("#found [aria-sort]")).to_have_text("Size")
    page.get_by_role("button", name="Key", exact=True).click()
    expect(names).to_have_text(["a", "b", "c"])


def test_what_users_have_written_stays_text(enter, client):
    client.set(EVIL, EVIL)
    client.hset(f"{EVIL}\n\u202e", EVIL, EVIL)
    page = enter("keys")
    expect(page.locator("#found tbody tr")).to_have_count(2, timeout=SOON_MS)
    for link in page.locator("#found a").all():
        link.click()
        expect(page.locator("#value h2")).to_contain_text(EVIL)
        expect(page.locator("#value h2")).not_to_contain_text("\u202e")
    go(page, "commands")
    page.get_by_label("Command", exact=True).fill(f'ECHO "{EVIL}"')
    page.keyboard.press("Enter")
    expect(page.locator("#answers pre")).to_have_text(f'"{EVIL}"')
    assert page.locator("img").count() == 0
    assert page.title().startswith("BalsaDB")


def test_commands_are_completed_and_run(enter, client):
    client.set("greeting", "hello")
    page = enter("commands")
    line, answers = page.get_by_label("Command", exact=True), page.locator("#answers pre")
    line.press_sequentially("getr")
    page.get_by_role("button", name="GETRANGE").click(timeout=SOON_MS)
    expect(page.locator("#syntax")).to_contain_text("GETRANGE key start end")
    line.press_sequentially("gre")
    page.get_by_role("button", name="greeting").click()
    line.press_sequentially("0 1")
    line.press("Enter")
    expect(answers).to_have_text(['"he"'])
    for typed, said in (
        ("NONSENSE", "(error) ERR unknown command"),
        ("SELECT 3", "OK"),
        ("MULTI", "OK"),
        (r'SET "a b" "\x00"', "QUEUED"),
        ("EXEC", "1) OK"),
        ("KEYS *", '1) "a b"'),
    ):
        line.fill(typed)
        line.press("Enter")
        expect(answers.last).to_contain_text(said)
    line.press("ArrowUp")
    expect(line).to_have_value("KEYS *")


@pytest.mark.long
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_the_views_are_for_all_people_and_fit_a_phone(enter, client, scheme):
    from axe_playwright_python.sync_playwright import Axe

    client.hset("hash", "field", "x" * 500)
    client.mset({"text": "word", "a:1": "", "a:2": "", "a:3": ""})
    client.sadd("rq:queues", "rq:queue:mail")
    client.rpush("rq:queue:mail", "a-job")
    page = enter("keys", color_scheme=scheme, viewport={"width": 360, "height": 740}, bypass_csp=True)
    for view, sign in (
        ("status", "#nodes .node"),
        ("keys", "#found tbody tr"),
        ("keys/0/hash", "#value tbody tr"),
        ("keys/0/text", "#value textarea"),
        ("queues//0/rq%3Aqueue%3Amail", "#jobs details"),
        ("commands", "#line"),
        ("activity", "#clients table"),
        ("cluster", "#cluster code"),
    ):
        go(page, view)
        expect(page.locator(sign).first).to_be_visible(timeout=SOON_MS)
        assert page.evaluate("document.documentElement.scrollWidth <= window.innerWidth"), view
        found = Axe().run(page).response["violations"]
        assert [(view, one["id"], one["nodes"][0]["html"]) for one in found] == []
