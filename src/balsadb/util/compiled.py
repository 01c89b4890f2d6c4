"""What tells the compiler more than types do; without it nothing of this has a meaning.

This module itself is never compiled: see `hatch_build.py`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from mypy_extensions import mypyc_attr as mypyc_attr
else:
    Kind = TypeVar("Kind")

    def mypyc_attr(**_: object) -> Callable[[Kind], Kind]:
        """Stand in for the compiler's decorator, which only a checkout has."""
        return lambda kind: kind
