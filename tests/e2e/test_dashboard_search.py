"""The dashboard's JSON documents and its Indexes view, in a browser."""

from __future__ import annotations

import pytest

from e2e.browser import SOON_MS, expect
from e2e.test_dashboard_commands import EVIL, client, enter, node

pytestmark = pytest.mark.extra

__all__ = ["client", "enter", "node"]


def test_indexes_are_listed_with_their_size_and_progress(enter, client):
    page = enter("indexes")
    expect(page.locator("#indexes")).to_contain_text("There is no search index", timeout=SOON_MS)
    client.execute_command("FT.CREATE", EVIL, "SCHEMA", "title", "TEXT", "n", "NUMERIC")
    client.hset("good", mapping={"n": 1, "title": "word " * 100})
    client.hset("bad", "n", "x")
    cells = page.locator("#indexes tbody td")
    expect(cells.nth(3)).to_have_text("1", timeout=SOON_MS)
    name, fields, documents, _, size, progress = cells.all_inner_texts()
    assert (EVIL in name, fields, documents, size[-3:], progress) == (
        True,
        "title TEXT, n NUMERIC",
        "1",
        "KiB",
        "complete",
    )


def test_a_document_is_shown_and_edited(enter, client):
    client.execute_command("JSON.SET", "doc", "$", '{"id":12345678901234567890}')
    page = enter("keys/0/doc")
    area = page.locator("#keys textarea")
    expect(area).to_have_value('{\n  "id": 12345678901234567890\n}', timeout=SOON_MS)
    area.fill('{"id": "Zoë"}')
    page.get_by_role("button", name="Save").click()
    expect(area).to_have_value('{\n  "id": "Zoë"\n}', timeout=SOON_MS)
    assert client.execute_command(b"JSON.GET", "doc") == '{"id":"Zoë"}'.encode()
