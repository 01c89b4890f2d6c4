"""CRC-32C, the checksum of files and frames."""

from __future__ import annotations

from typing import Final

from fastcrc import crc32

value: Final = crc32.iscsi
"""Returns the checksum of some bytes. A second argument is the checksum of the bytes before them."""
