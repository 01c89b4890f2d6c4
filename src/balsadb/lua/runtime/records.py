"""The stored form of a function library.

This module is not compiled by mypyc, because decoding these classes needs their field annotations.
"""

from __future__ import annotations

from typing import NamedTuple


class Described(NamedTuple):
    """A function's metadata, as FUNCTION LIST reports it."""

    name: bytes
    description: bytes | None = None
    flags: tuple[bytes, ...] = ()


class Kept(NamedTuple):
    """A library as it is stored. Its source is compiled again when one of its functions is called."""

    name: bytes
    source: bytes
    functions: tuple[Described, ...]
