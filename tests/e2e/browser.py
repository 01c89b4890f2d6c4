"""Debian's Chromium, in which tests open the dashboard."""

from __future__ import annotations

import pytest

from installed import require, require_package

SOON_MS = 60_000
"""What must show on a page shows within this time, or the test fails."""
ALLOW_TEST_PORTS = "--explicitly-allowed-ports=10080"
"""Chromium blocks this one of the ports that a `LocalCluster` may get."""


def expect(*arguments):
    """Playwright's `expect`; tests are collected without that package, too."""
    from playwright import sync_api

    sync_api.expect.set_options(timeout=SOON_MS)
    return sync_api.expect(*arguments)


def go(page, view: str) -> None:
    """Go to a view, as a link does."""
    expect(page.locator("#views")).to_be_visible()
    page.evaluate("view => { location.hash = view; }", view)


@pytest.fixture(scope="module")
def browser():
    program = require("chromium")
    require_package("playwright")
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        # Without its sandbox, because tests may run as root, where it has none.
        # No `close`, which has no time limit. Playwright's own end kills a Chromium that hangs after 30 s.
        yield playwright.chromium.launch(
            executable_path=program, args=["--no-sandbox", "--disable-dev-shm-usage", ALLOW_TEST_PORTS]
        )


@pytest.fixture
def opened(browser):
    """Open pages; at the end, none of them may have complained about anything but a node that is away."""
    contexts, complaints = [], []

    def open_page(node, *, events: str | None = None, scheme: str = "http", status: int = 0, **options):
        """`status` is an HTTP error that the test provokes."""

        def note(message) -> None:
            if message.type == "error" and f"responded with a status of {status} " not in message.text:
                complaints.append(message.text)

        context = browser.new_context(**options)
        contexts.append(context)
        context.set_default_timeout(SOON_MS)
        page = context.new_page()
        page.on("pageerror", lambda error: complaints.append(str(error)))
        page.on("console", note)
        page.on("request", lambda request: asked.append(request.url))
        asked: list[str] = []
        page.asked = asked
        if events is not None:
            headers = {"Content-Type": "text/event-stream"}
            page.route("**/events", lambda route: route.fulfill(status=200, headers=headers, body=events))
        page.goto(f"{scheme}://{node.http_address}/")
        return page

    yield open_page
    for context in contexts:
        context.close()
    assert [text for text in complaints if "net::ERR_" not in text] == []
