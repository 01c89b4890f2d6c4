"""Only listed faults pass, and the manual's table shows them all the same."""

from __future__ import annotations

import pytest

from outages import table
from outages.cells import Cell
from outages.judge import Call, Fault, Finding, History

TWICE = [Finding(Fault.TWICE, "")]
LISTED = Cell("proxy-celery-threads", "restore", "long", "during", History(), TWICE)


@pytest.mark.parametrize(
    "change",
    [
        {"row": "celery"},
        {"row": "proxy-celery"},
        {"column": "failover"},
        {"findings": [Finding(Fault.LOST, "")]},
    ],
)
def test_a_limit_covers_only_its_own_cells_and_faults(change):
    assert not LISTED.failures
    assert LISTED._replace(**change).failures


def test_the_table_shows_each_length_and_a_listed_fault():
    paused = LISTED._replace(length="short", history=History(within=[Call("call", 1.0)]), findings=[])
    failed = paused._replace(length="session", history=History(within=[Call("call", 1.0, "UNKNOWN")]))
    assert table.summary([paused]) == "pause (C)"
    assert table.summary([paused, LISTED, failed]) == "pause / **ran twice** / error (C)"


def test_a_run_of_some_columns_keeps_the_others():
    page = "above\n\n" + table.render({"row": {"one": "old", "two": "kept"}}) + "\nbelow\n"
    assert table.update(page, {"row": {"one": "new"}}) == page.replace("old", "new")


def test_programs_share_a_line_only_while_their_results_are_alike():
    alike = {"one": "pause", "two": "error"}
    results = {"a": alike, "b": {"one": "error", "two": "pause"}, "c": alike}
    page = table.update(table.render(results), results)
    assert page.splitlines()[2:] == ["| a<br>c | pause | error |", "| b | error | pause |"]
    assert table.read(page) == results
    page = table.update(page, {"a": {"one": "pause"}, "b": {"one": "error"}, "c": {"one": "error"}})
    assert page.splitlines()[2:] == [
        "| a | pause | error |",
        "| b | error | pause |",
        "| c | error | error |",
    ]
