"""A node without a password for the browser tests of one module, and what a user does at its dashboard."""

from __future__ import annotations

import contextlib

import pytest

from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.browser import expect, go
from e2e.migration.contents import raw
from kit.waiting import wait_until


def port_of(node) -> int:
    return parse_address(node.client_address)[1]


@pytest.fixture(scope="module")
def node():
    with LocalCluster(nodes=1) as cluster:
        cluster.wait_ready()
        yield cluster.nodes[1]


@pytest.fixture
def ask(node):
    """Run a command in the emptied node, and return its reply as the node has sent it."""

    def ask(*command, database: int = 0):
        with raw(port_of(node), database) as client:
            return client.execute_command(*command)

    ask("FLUSHALL")
    return ask


@pytest.fixture
def visit(node, opened, ask):
    """Open a view, as a user who confirms every question."""

    def visit(view: str, **options):
        page = opened(node, **options)
        page.on("dialog", lambda dialog: dialog.accept())
        page.evaluate("() => { performance.now = () => 0; }")  # no search runs out of time
        go(page, view)
        return page

    return visit


@contextlib.contextmanager
def holding(page, path: str):
    """Hold back the next request for a path until the block has ended."""
    held = []
    page.route(f"**/{path}", lambda route: held.append(route), times=1)
    yield
    wait_until(lambda: page.title() and held, 60, "the request")  # Playwright reports only during its calls
    held[0].continue_()


def press(within, name: str) -> None:
    within.get_by_role("button", name=name, exact=True).click()


def enter(page, line: str) -> None:
    """Enter a line in the Commands view, without waiting for its answer."""
    page.locator("#line").fill(line)
    page.locator("#line").press("Enter")


def answer_to(page, line: str):
    """Enter a line in the Commands view, and return the element of its answer."""
    answers = page.locator("#answers pre")
    before = answers.count()
    enter(page, line)
    expect(answers).to_have_count(before + 1)
    return answers.last
