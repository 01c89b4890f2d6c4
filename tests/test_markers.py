"""A test that puts an upper bound on a duration is marked `alone`; all others must pass on a busy machine."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

TESTS = Path(__file__).parent
CLOCK = r"(monotonic|perf_counter|process_time|thread_time|\.time)\(\) - "
HANG_SECONDS = 20
"""A bound of at least this much only tells a slow call from one that hangs."""


def upper_bounds(function: ast.AST) -> Iterator[ast.Compare]:
    """Yield the asserted comparisons that fail if a duration is too long."""
    durations = [CLOCK]
    for node in ast.walk(function):
        if isinstance(node, ast.Assign) and re.search(CLOCK, ast.unparse(node.value)):
            durations += [rf"\b{target.id}\b" for target in node.targets if isinstance(target, ast.Name)]
    for test in (node.test for node in ast.walk(function) if isinstance(node, ast.Assert)):
        if isinstance(test, ast.Compare) and isinstance(test.ops[-1], ast.Lt | ast.LtE):
            *_, measured, bound = test.left, *test.comparators
            is_generous = isinstance(bound, ast.Constant) and bound.value >= HANG_SECONDS
            if re.search("|".join(durations), ast.unparse(measured)) and not is_generous:
                yield test


def unmarked(source: str) -> list[str]:
    """Return the tests of a file that bound a duration and are not marked `alone`."""
    if not re.search(CLOCK, source) or re.search(r"^pytestmark = .*mark\.alone", source, re.MULTILINE):
        return []
    return [
        node.name
        for node in ast.parse(source).body
        if isinstance(node, ast.FunctionDef)
        and node.name.startswith("test_")
        and "pytest.mark.alone" not in map(ast.unparse, node.decorator_list)
        and any(upper_bounds(node))
    ]


@pytest.mark.parametrize(
    ("marker", "body", "is_found"),
    [
        ("long", "assert 0.1 < time.monotonic() - began < 2", True),
        ("slow", "took = loop.time() - began; assert took / 10 <= LIMIT", True),
        ("alone", "assert time.monotonic() - began < 2", False),
        ("slow", "assert time.monotonic() - began < 50", False),
        ("slow", "assert 0.3 <= time.monotonic() - began", False),
    ],
)
def test_the_search_knows_an_upper_bound(marker, body, is_found):
    assert bool(unmarked(f"@pytest.mark.{marker}\ndef test_it():\n    {body}\n")) == is_found


def test_only_tests_that_run_alone_bound_a_duration():
    found = {str(path.relative_to(TESTS)): unmarked(path.read_text()) for path in TESTS.rglob("test_*.py")}
    assert {path: names for path, names in found.items() if names} == {}
