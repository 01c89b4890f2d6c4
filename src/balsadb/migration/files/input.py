"""Reads a file as a stream in bounded memory, decompressing it if need be."""

from __future__ import annotations

from collections.abc import Callable
from typing import IO, Final

from balsadb.errors import DataError, StorageError
from balsadb.kv.rdb.checksum import checksum
from balsadb.kv.rdb.reader import UNLIMITED, BadPayloadError, Reader
from balsadb.migration.files import decompression
from balsadb.protocol.limits import Limits

CHUNK_BYTES: Final = 256 * 1024
_STRING_BYTES_MAX: Final = 512 * 1024 * 1024
"""Redis' maximum string size. A longer length is taken as corruption instead of being read into memory."""


class TruncatedError(BadPayloadError):
    """Unexpected end of file."""


class Input(Reader):
    """A buffered reader for one file.

    Raises TruncatedError at the end of the file, DataError if decompression fails, and StorageError on
    I/O errors.
    """

    def __init__(self, name: str, file: IO[bytes], advance: Callable[[int], object] = int) -> None:
        """Read `file` from its start. `advance` is a progress callback; it gets the size of each read."""
        super().__init__(b"", Limits(change_bytes=UNLIMITED, items=UNLIMITED))
        self.name = name
        self._file = file
        self._advance = advance
        self._reported = 0
        self._discarded = 0
        """The number of bytes discarded from the buffer."""
        self._checksum = 0
        """The CRC-64 of the discarded bytes."""
        self._captured: list[bytes] | None = None
        self._captured_from = 0
        self._stream: decompression.Stream | None = None

    @property
    def offset(self) -> int:
        """How many bytes were read, counted after decompression."""
        return self._discarded + self._at

    @property
    def checksum(self) -> int:
        """The CRC-64 of all bytes before `offset`."""
        return checksum(self._data[: self._at], self._checksum)

    @property
    def at_end(self) -> bool:
        """Whether the input is exhausted."""
        return not self.peek(1)

    def peek(self, size: int) -> bytes:
        """Return up to `size` bytes without consuming them."""
        while self._at + size > len(self._data) and self._fill():
            pass
        return self._data[self._at : self._at + size]

    def take(self, size: int) -> bytes:
        """Consume and return exactly `size` bytes."""
        end = self._at + size
        if end <= len(self._data):
            found = self._data[self._at : end]
            self._at = end
            return found
        if size > _STRING_BYTES_MAX:
            raise BadPayloadError(f"a string is said to have {size:,} bytes")
        parts: list[bytes] = []
        while size > (available := len(self._data) - self._at):
            parts.append(self.take(available))
            size -= available
            self._need_more()
        return b"".join([*parts, self.take(size)])

    def skip(self, size: int) -> None:
        """Skip `size` bytes without keeping them in memory."""
        while size > (available := len(self._data) - self._at):
            size -= available
            self._at += available
            self._need_more()
        self._at += size

    def skip_to_last(self, size: int) -> None:
        """Skip all but the last `size` bytes."""
        self._at = max(self._at, len(self._data) - size)
        while self._fill():
            self._at = max(0, len(self._data) - size)

    def line(self, size_max: int) -> bytes:
        """Return the bytes before the next CR LF."""
        while (end := self._data.find(b"\r\n", self._at, self._at + size_max)) < 0:
            if len(self._data) - self._at >= size_max:
                raise BadPayloadError("a line has no end")
            self._need_more()
        found = self._data[self._at : end]
        self._at = end + 2
        return found

    def capture(self) -> None:
        """Start recording the consumed bytes, for `captured`."""
        self._captured, self._captured_from = [], self._at

    def captured(self) -> bytes:
        """Return what was read since `capture`."""
        assert self._captured is not None
        parts, self._captured = self._captured, None
        return b"".join([*parts, self._data[self._captured_from : self._at]])

    def damaged(self, problem: object, other_remedy: str = "") -> DataError:
        """Return the error for corruption at the current offset."""
        remedy = "Copy the file again, or have the server write it again"
        return DataError(self.name, self.offset, f"it is damaged: {problem}", remedy + other_remedy)

    def _need_more(self) -> None:
        if not self._fill():
            raise TruncatedError("it ends too early")

    def _fill(self) -> bool:
        """Discard the consumed bytes and read another chunk; return False at the end of the file."""
        try:
            if self._stream is None:
                self._stream = decompression.decompressed(self.name, self._file)
            more = self._stream.read(CHUNK_BYTES)
        except decompression.ERRORS as error:
            raise self.damaged(f"it can't be decompressed ({error})") from None
        except OSError as error:
            raise StorageError(f"{self.name} can't be read: {error.strerror or error}") from None
        if not more:
            return False
        self._checksum = self.checksum
        if self._captured is not None:
            self._captured.append(self._data[self._captured_from : self._at])
            self._captured_from = 0
        self._discarded += self._at
        self._data, self._at = self._data[self._at :] + more, 0
        position = self._file.tell()
        self._advance(position - self._reported)
        self._reported = position
        return True
