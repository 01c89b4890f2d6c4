"""Tables of results in Markdown, and their places in the documentation."""

from __future__ import annotations

import math
import re
import statistics
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from harness import BenchError
from report import paired_ratio

ROOT = Path(__file__).resolve().parents[1]
PAGE = ROOT / "docs/performance.md"
README = ROOT / "README.md"

Runs = dict[tuple[str, str], list[float]]
"""The results of all runs, by row and column. Results at the same position are of the same round."""
Cells = dict[tuple[str, str], str]


def _rounded(value: float, digits: int = 3) -> str:
    rounded = float(f"{value:.{digits}g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def _with_error(value: float, error: float) -> str:
    """Format a value with three significant digits and at most two decimals. The error is rounded up."""
    places = min(2, 2 - math.floor(math.log10(abs(value) or 1)))
    error = math.ceil(round(error * 10**places, 6)) / 10**places
    return " ± ".join(f"{round(one, places):,.{max(0, places)}f}" for one in (value, error))


def mean_and_error(runs: Sequence[float]) -> str:
    """Return the mean and its standard error. A single run has none."""
    if len(runs) == 1:
        return _rounded(runs[0])
    return _with_error(statistics.mean(runs), statistics.stdev(runs) / math.sqrt(len(runs)))


def roughly(runs: Sequence[float]) -> str:
    """Return the mean with two significant digits."""
    return _rounded(statistics.mean(runs), 2)


def median_and_range(runs: Sequence[float]) -> str:
    """Return the median, and half the range as a share of it, unless that rounds to zero."""
    median = statistics.median(runs)
    percent = round(50 * (max(runs) - min(runs)) / median)
    return f"{_rounded(median)} ±{percent} %" if percent else _rounded(median)


def figures(runs: Runs, show: Callable[[Sequence[float]], str] = mean_and_error) -> Cells:
    """Return a cell for each list of runs."""
    return {key: show(values) for key, values in runs.items()}


def ratios(runs: Runs, column: str, other: str) -> Cells:
    """Return the ratio of a column to another, with its standard error, in each row that has both."""
    cells = {}
    for (row, name), values in runs.items():
        if name == column and (row, other) in runs:
            pairs = list(zip(runs[row, other], values, strict=True))
            cells[row, f"{column} / {other}"] = _with_error(*paired_ratio(pairs))
    return cells


def markdown(corner: str, cells: Mapping[tuple[str, str], str]) -> str:
    """Return a table with its rows and columns in the order of their first cells."""
    rows = dict.fromkeys(row for row, _ in cells)
    columns = dict.fromkeys(column for _, column in cells)
    lines = [[corner, *columns]]
    lines += [[row, *[cells.get((row, column), "") for column in columns]] for row in rows]
    texts = [f"| {' | '.join(line)} |" for line in lines]
    return "\n".join([texts[0], "|---" * len(lines[0]) + "|", *texts[1:]])


def table(corner: str, runs: Runs, show: Callable[[Sequence[float]], str] = mean_and_error) -> str:
    """Return a table with a figure for each list of runs."""
    return markdown(corner, figures(runs, show))


def written(page: str, name: str, text: str) -> str:
    """Return the page with `text` between the two comments that have this name."""
    pattern = re.compile(rf"(<!-- {name} -->\n).*?(<!-- /{name} -->)", re.DOTALL)
    page, count = pattern.subn(lambda found: f"{found[1]}{text}\n{found[2]}", page)
    if count != 1:
        raise BenchError(f"the page has no place for {name}")
    return page
