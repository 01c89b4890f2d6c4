"""CRC-32C, the checksum of files and frames, from a library that computes it in machine code.

google-crc32c is the faster one, but has no wheel for musl, as on Alpine. There it installs without an error
as pure Python, which is so slow that a large write stalls a node. fastcrc then takes its place.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable
from typing import Final

with warnings.catch_warnings():
    warnings.simplefilter("ignore", RuntimeWarning)  # about pure Python, which may not be used
    import google_crc32c

type _Data = bytes | bytearray | memoryview
type _Value = Callable[[_Data], int]
type _Extend = Callable[[int, _Data], int]


def _choose() -> tuple[_Value, _Extend, bool]:
    if google_crc32c.implementation == "c":
        return google_crc32c.value, google_crc32c.extend, False
    try:
        from fastcrc.crc32 import iscsi
    except ImportError:
        return google_crc32c.value, google_crc32c.extend, True
    return iscsi, lambda checksum, data: iscsi(data, checksum), False


_CHOSEN: Final = _choose()
value: Final = _CHOSEN[0]
"""Returns the checksum of some bytes."""
extend: Final = _CHOSEN[1]
"""Takes a checksum and the bytes that follow, and returns the checksum of all."""
IS_SLOW: Final = _CHOSEN[2]
"""True if neither library has machine code here."""
