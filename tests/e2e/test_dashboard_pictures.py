"""Pictures of the dashboard, for people to look at after they have changed it.

    PICTURES=some/directory .venv/bin/pytest tests/e2e/test_dashboard_pictures.py

Without `PICTURES` they go to a temporary directory. No picture is compared with an earlier one: the test
only shows that each view has its content, begins at its top, and is no wider than its screen.
"""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
import redis

from e2e.browser import SOON_MS, expect, go

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

DESKTOP = {"viewport": {"width": 1280, "height": 720}}
PHONE = {"viewport": {"width": 375, "height": 667}, "is_mobile": True, "has_touch": True}
DARK = DESKTOP | {"color_scheme": "dark"}

KEYS = {
    "string": "greeting",
    "json": "config:shop",
    "binary": "avatar:1042",
    "hash": "user:1042",
    "list": "queue:mail",
    "set": "tags:article:7",
    "sorted-set": "ranking",
    "stream": "orders",
}


def fill(client: redis.Redis) -> None:
    client.set(KEYS["string"], "Hello, world. Grüße aus Zürich!", ex=3600)
    shop = {"currency": "EUR", "open": True, "limits": {"cart": 50, "coupons": 2}, "countries": ["CH", "DE"]}
    client.set(KEYS["json"], json.dumps(shop))
    client.set(KEYS["binary"], b"\x89PNG\r\n\x1a\n" + bytes(range(0, 256, 2)))
    user = {
        "name": "Ada Lovelace",
        "email": "ada@example.org",
        "last_login_address": "192.0.2.7",
        "visits": 17,
    }
    client.hset(KEYS["hash"], mapping=user)
    mails = ({"to": f"user{n}@example.org", "template": "welcome", "attempt": 1} for n in range(4))
    client.rpush(KEYS["list"], *map(json.dumps, mails))
    client.sadd(KEYS["set"], "databases", "python", "raft", b"\xff\x00")
    client.zadd(KEYS["sorted-set"], {"ada": 1815, "grace": 1906.5, "edsger": 1930, "barbara": 1939.25})
    for number, item in enumerate(("tea", "green coffee", "cocoa"), 1):
        client.xadd(KEYS["stream"], {"item": item, "amount": number, "customer": "user:1042"})


@pytest.fixture
def take(tmp_path):
    """Take a picture of a page as soon as `part` of it shows `text`."""
    directory = Path(os.environ.get("PICTURES") or tmp_path)

    def take(page, name: str, part: str, text: str) -> None:
        expect(page.locator(part)).to_contain_text(text, timeout=SOON_MS)
        page.screenshot(path=directory / f"{name}.png", full_page=True)
        assert page.evaluate("document.documentElement.scrollWidth") <= page.viewport_size["width"], name
        assert page.evaluate("scrollY") == 0, f"{name} begins under the header"

    return take


def choose(page, key: str) -> None:
    go(page, "keys")
    page.get_by_role("link", name=key).click(timeout=SOON_MS)
    expect(page.locator("#value h2")).to_have_text(key, timeout=SOON_MS)
    expect(page.locator("#value :is(textarea, tbody tr)").first).to_be_visible(timeout=SOON_MS)


def test_every_view_and_type_has_its_picture(cluster, opened, take):
    leader = cluster.nodes[cluster.wait_leader()]
    screens = {"desktop": DESKTOP, "phone": PHONE, "dark": DARK}
    pages = {screen: opened(leader, **options) for screen, options in screens.items()}
    host, port = leader.client_address.split(":")
    with redis.Redis(host, int(port)) as client:
        client.config_set("slowlog-log-slower-than", 0)  # so that there are slow commands
        fill(client)
        client.config_set("slowlog-log-slower-than", 10_000)
        for screen, page in pages.items():
            for kind, key in KEYS.items():
                if screen == "desktop" or kind in ("json", "stream"):
                    choose(page, key)
                    take(page, f"{screen}-{kind}", "#found", key)
            go(page, "keys")
            take(page, f"{screen}-keys", "#said", f"{len(KEYS)} keys")
            client.sadd("rq:queues", "rq:queue:mail")
            go(page, "queues")
            take(page, f"{screen}-queues", "#queue-list", "RQ")
            client.delete("rq:queues")
            go(page, "commands")
            page.get_by_label("Command", exact=True).fill(f"HGETALL {KEYS['hash']}")
            page.keyboard.press("Enter")
            page.keyboard.type("zra")
            take(page, f"{screen}-commands", "#offers", "ZRANGE")
            go(page, "activity")
            expect(page.locator("#slow")).to_contain_text("XADD", timeout=SOON_MS)
            page.get_by_role("button", name="Look at all keys").click()
            page.evaluate("scrollTo(0, 0)")
            take(page, f"{screen}-activity", "#big", f"{len(KEYS)} keys of database 0 looked at.")
            go(page, "cluster")
            take(page, f"{screen}-cluster", "#cluster", "Download a backup")
            go(page, "status")
            expect(page.locator("#figures")).to_contain_text("of type string3", timeout=SOON_MS)
            take(page, f"{screen}-status", "#headline", "All 3 nodes are there")

    dead = next(node for node in cluster.nodes.values() if node is not leader)
    own = opened(dead, **DESKTOP)
    expect(own.locator("#live")).to_have_text("live", timeout=SOON_MS)
    cluster.kill(dead.id)
    for screen, page in pages.items():
        take(page, f"{screen}-dead-node", "#headline", f"node {dead.id} does not answer")
    take(own, "desktop-dead-node-itself", "#live", "no answer for")
