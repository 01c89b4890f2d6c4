"""What the state holds of a library. Not compiled: the decoder of the state needs the types of the fields."""

from __future__ import annotations

from typing import NamedTuple


class Described(NamedTuple):
    """What FUNCTION LIST says of a function."""

    name: bytes
    description: bytes | None = None
    flags: tuple[bytes, ...] = ()


class Kept(NamedTuple):
    """All that has to be kept of a library: it is read again when one of its functions is called."""

    name: bytes
    source: bytes
    functions: tuple[Described, ...]
