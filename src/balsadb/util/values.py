"""Sizes and booleans, as the settings of servers and clients spell them."""

from __future__ import annotations

import re

from balsadb.errors import UsageError


def read_size(value: object, what: str) -> int:
    """Return the bytes of a size. `64MiB`, Redis' `64mb` and systemd's `64M` are equal. Raises UsageError."""
    found = re.fullmatch(r"([0-9]{1,15})\s*(?:b?|([kmg])(?:i?b)?)", str(value).strip().lower())
    if found is None:
        raise UsageError(f"{what}: {value!r} is not a size; write 64MiB, 1GiB or a number of bytes")
    return int(found[1]) << {None: 0, "k": 10, "m": 20, "g": 30}[found[2]]


def read_flag(value: object, what: str) -> bool:
    """Return a setting that is on or off, and may be text. Raises UsageError."""
    text = str(value).strip().lower()
    if text not in ("true", "yes", "on", "1", "false", "no", "off", "0", "none"):
        raise UsageError(f"{what}: {value!r} is neither true nor false")
    return text in ("true", "yes", "on", "1")
