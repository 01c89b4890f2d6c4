"""Recognizes and undoes the compression of a file: that of gzip or zstd, and within it Valkey's own."""

from __future__ import annotations

import gzip
import io
import zlib
from compression import zstd
from typing import IO, Final

from balsadb.errors import UsageError

type Stream = IO[bytes] | io.BufferedIOBase

ERRORS: Final = EOFError, zlib.error, gzip.BadGzipFile, zstd.ZstdError, RuntimeError
"""What reading a corrupt or truncated stream raises. The last is that of lz4."""
_GZIP: Final = b"\x1f\x8b"
_ZSTD: Final = b"\x28\xb5\x2f\xfd"
_ZSTD_SKIPPED: Final = b"\x2a\x4d\x18"
"""Bytes 1 to 3 of the magic number of a zstd skippable frame. Files written by pzstd start with one."""
_ZSTD_WINDOW: Final[dict[int, int]] = {zstd.DecompressionParameter.window_log_max: 31}
"""Allows the largest window that `zstd --long` uses."""
_VALKEY: Final = b"VCS"
_VALKEY_LZ4: Final = _VALKEY + bytes([1, 1, 0, 1])
_VALKEY_ZSTD: Final = _VALKEY + bytes([1, 2, 0, 1])
"""What Valkey 9.2 writes before the frame: a version, the codec, a reserved byte, and 1 for an RDB file.

The frame's checksum takes the place of the RDB file's own, which is 0.
"""


def decompressed(name: str, file: IO[bytes]) -> Stream:
    """Return the content of `file` from its start. Raises `ERRORS`, OSError and UsageError."""
    stream = _outer(file)
    envelope = stream.read(len(_VALKEY_LZ4))
    if envelope == _VALKEY_LZ4:
        import lz4.frame  # imported late: no other file needs it

        frame: Stream = lz4.frame.LZ4FrameFile(stream)
        return frame
    if envelope == _VALKEY_ZSTD:
        return _from_zstd(stream)
    if envelope.startswith(_VALKEY):
        raise UsageError(
            f"{name} is compressed by Valkey in a way that this BalsaDB does not know ({envelope.hex(' ')}). "
            "Have the server SAVE with `rdbcompression yes`"
        )
    stream.seek(0)
    return stream


def _outer(file: IO[bytes]) -> Stream:
    file.seek(0)
    magic = file.read(len(_ZSTD))
    file.seek(0)
    if magic.startswith(_GZIP):
        return gzip.GzipFile(fileobj=file, mode="rb")
    if magic == _ZSTD or magic[1:] == _ZSTD_SKIPPED:
        return _from_zstd(file)
    return file


def _from_zstd(stream: Stream) -> Stream:
    content: Stream = zstd.ZstdFile(stream, options=_ZSTD_WINDOW)
    return content
