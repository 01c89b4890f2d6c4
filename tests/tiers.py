"""Parameters of which `make test` tries a few, and `make test-all` all."""

from __future__ import annotations

import pytest


def few(values, count: int = 1) -> list:
    """Return the values as parameters; all but the first `count` are marked `long`."""
    values = list(values)
    rest = [value if isinstance(value, tuple) else (value,) for value in values[count:]]
    return [*values[:count], *(pytest.param(*value, marks=pytest.mark.long) for value in rest)]
