"""Annotations for mypyc, which have no effect in uncompiled code.

This module itself is never compiled: see `hatch_build.py`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mypy_extensions import mypyc_attr as mypyc_attr
else:

    def mypyc_attr[Kind](**_: object) -> Callable[[Kind], Kind]:
        """A no-op replacement for mypyc's decorator, so that `mypy_extensions` is not needed at runtime."""
        return lambda kind: kind
