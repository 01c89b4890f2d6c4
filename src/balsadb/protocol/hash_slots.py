"""Hash slots as cluster-aware clients compute them: CRC-16 of the key, or of its hash tag."""

from __future__ import annotations

from binascii import crc_hqx
from typing import Final

SLOTS: Final = 16_384
"""Number of hash slots in a Redis cluster."""

_OPEN: Final = ord("{")
_CRC: Final = crc_hqx  # a module-level alias: mypyc looks up an imported name on every use


def key_slot(key: bytes) -> int:
    """Return the hash slot of a key.

    When the key holds a non-empty part between the first `{` and the first `}` after it, only that part, the
    hash tag, is hashed.
    """
    if _OPEN in key:
        start = key.find(b"{") + 1
        end = key.find(b"}", start)
        if end > start:
            key = key[start:end]
    # binascii's CRC-CCITT with a start value of 0 is the XMODEM variant that Redis uses.
    return _CRC(key, 0) % SLOTS
