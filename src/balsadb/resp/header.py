"""RESP header lines such as `$5`: their numbers, precomputed headers, and runs of bulk strings."""

from __future__ import annotations

import re
from typing import Final

HEADERS: Final = [b"$%d" % length for length in range(8192 + 1)]
"""The `$n` header line of each bulk string length up to 8 KiB, indexed by length. Longer strings need no
precomputed header, because copying such a string costs far more than parsing its header."""

COUNTS: Final = {b"%b%d" % (kind, count): count for kind in (b"$", b"*") for count in range(1024)}
"""The numbers of the most common header lines."""

CRLF_BYTES: Final = 2
"""Bytes of a line end."""

RUN_VALUES_MIN: Final = 6
"""Fewer values are quicker to parse one by one."""
WINDOW_BYTES: Final = 64 * 1024
"""Maximum bytes that are split into lines at once."""

_HEADER_OF: Final = dict(enumerate(HEADERS)).get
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


def take_strings(data: bytes, position: int, most: int) -> tuple[list[bytes], int]:
    """Return the whole values in the next window, up to `most`, and their end.

    Return none unless all of them are short bulk strings without CRLF.
    """
    window = data[position : position + WINDOW_BYTES]
    lines = window.split(b"\r\n", 2 * most)
    strings = lines[1:-1:2]
    stop = 2 * len(strings)
    if lines[:stop:2] != list(map(_HEADER_OF, map(len, strings))):
        return [], position
    return strings, position + len(window) - len(b"\r\n".join(lines[stop:]))
