"""Which tests and parameters are left to CI and to `make test-all`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import pytest


def first_tier(items: Iterable[pytest.Item]) -> Iterator[pytest.Item]:
    """Yield what `make test` runs: the oracles and the unmarked tests, each only with its first `seed`."""
    first_seeds = {}
    for item in items:
        marks = {marker.name for marker in item.iter_markers()}
        if marks & {"long", "alone", "promise"} or (marks & {"slow", "extra"} and "oracle" not in marks):
            continue
        seed = item.callspec.params.get("seed") if hasattr(item, "callspec") else None
        if first_seeds.setdefault(item.nodeid.partition("[")[0], seed) == seed:
            yield item


def few(values, count: int = 1) -> list:
    """Return the values as parameters; all but the first `count` are marked `long`."""
    values = list(values)
    rest = [value if isinstance(value, tuple) else (value,) for value in values[count:]]
    return [*values[:count], *(pytest.param(*value, marks=pytest.mark.long) for value in rest)]
