"""RESP header lines such as `$5`: parsing of their numbers, and precomputed headers for bulk strings."""

from __future__ import annotations

import re
from typing import Final

HEADERS: Final = [b"$%d" % length for length in range(8192 + 1)]
"""The `$n` header line of each bulk string length up to 8 KiB, indexed by length. Longer strings need no
precomputed header, because copying such a string costs far more than parsing its header."""

CRLF_BYTES: Final = 2
"""Bytes of a line end."""

_NUMBER: Final = re.compile(rb"0|-?[1-9][0-9]{0,18}")
"""The integer syntax that Redis accepts. `int()` would also accept `+5`, ` 5`, `05`, `-0` and `1_0`."""
_INT64_MIN: Final = -(2**63)
_INT64_MAX: Final = 2**63 - 1


def parse_number(text: bytes) -> int | None:
    """Parse a signed 64-bit decimal integer as strictly as Redis does; None if `text` is not one."""
    if _NUMBER.fullmatch(text) is None:
        return None
    value = int(text)
    return value if _INT64_MIN <= value <= _INT64_MAX else None
