"""The table of results in docs/outages.md."""

from __future__ import annotations

import re

from outages.cells import Cell

TABLE = re.compile(r"^\| program \|.*\n(?:\|.*\n)+", re.MULTILINE)
Table = dict[str, dict[str, str]]
"""The text for each row's title and each column's title."""
BETWEEN_TITLES = "<br>"
"""Separates the programs that share a line of the page."""


def summary(cells: list[Cell]) -> str:
    """Return what one program saw in one kind of outage: for each length, unless they are all alike."""
    lengths = dict.fromkeys(cell.length for cell in cells)
    seen = [_seen([cell for cell in cells if cell.length == length]) for length in lengths]
    text = seen[0] if len(set(seen)) == 1 else " / ".join(seen)
    limits = sorted({limit.name for cell in cells for limit in cell.limits})
    return f"{text} ({', '.join(limits)})" if limits else text


def _seen(cells: list[Cell]) -> str:
    if faults := sorted({finding.fault for cell in cells for finding in cell.findings}):
        return f"**{', '.join(faults)}**"
    calls = [call for cell in cells for call in (*cell.history.within, *cell.history.after)]
    is_connected = all(len(cell.history.heard) <= 1 for cell in cells)
    return "pause" if is_connected and all(call.returned for call in calls) else "error"


def render(table: Table) -> str:
    columns = list(dict.fromkeys(column for row in table.values() for column in row))
    lines = [["program", *columns], ["---"] * (1 + len(columns))]
    lines += [[title, *(row.get(column, "") for column in columns)] for title, row in table.items()]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def read(page: str) -> Table:
    lines = TABLE.search(page)[0].splitlines()
    header, _, *rows = ([text.strip() for text in line.split("|")[1:-1]] for line in lines)
    return {
        title: dict(zip(header[1:], texts, strict=True))
        for titles, *texts in rows
        for title in titles.split(BETWEEN_TITLES)
    }


def grouped(table: Table) -> Table:
    """Return a table with one row for each distinct result, titled with all programs that have it."""
    titles: dict[frozenset[tuple[str, str]], list[str]] = {}
    for title, row in table.items():
        titles.setdefault(frozenset(row.items()), []).append(title)
    return {BETWEEN_TITLES.join(alike): table[alike[0]] for alike in titles.values()}


def update(page: str, results: Table) -> str:
    """Return the page with new results. Columns that were not run keep theirs."""
    old = read(page)
    table = render(grouped({title: old.get(title, {}) | row for title, row in results.items()}))
    return TABLE.sub(lambda _: table, page)
