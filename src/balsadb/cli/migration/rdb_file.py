"""Files of Redis (`dump.rdb`): what keys they hold, and how to write one.

A value stands in a file as in the answer to DUMP, but for what is around it, so it need not be understood to
be copied. Where it ends follows from its type.
"""

from __future__ import annotations

import mmap
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Final, cast

from balsadb.cli.migration.target import Stored
from balsadb.errors import DataError, UsageError
from balsadb.kv.rdb.checksum import checksum
from balsadb.kv.rdb.payload import VERSION_MAX, seal, write_length, write_string
from balsadb.kv.rdb.reader import BadPayloadError, Reader

MAGIC: Final = b"REDIS"
VERSION: Final = 10
"""That of Redis 7.0, unless a value needs a later one."""
_INTEGERS: Final = (1, 2, 4)
_COMPRESSED: Final = 3
_END, _DATABASE, _SECONDS, _MILLISECONDS, _SIZES, _FACT = 0xFF, 0xFE, 0xFD, 0xFC, 0xFB, 0xFA
_FREQUENCY, _IDLE, _FUNCTION, _SLOT = 0xF9, 0xF8, 0xF5, 0xF4
_FOOTER_BYTES: Final = 10
_HEADER_BYTES: Final = len(MAGIC) + 4
_FIRST_WITH_CHECKSUM: Final = 5
_SUMMED_BYTES: Final = 256 * 1024
"""Bytes of a file that go into its checksum at a time."""


class _File(Reader):
    """Finds out where things end."""

    def __init__(self, data: mmap.mmap) -> None:
        super().__init__(cast(bytes, data))  # it has what is used here of bytes

    @property
    def at(self) -> int:
        """How far it has got."""
        return self._at

    def skip(self, size: int) -> None:
        """Pass bytes by."""
        self._at += size
        if self._at > len(self._data):
            raise BadPayloadError("it ends too early")

    def skip_string(self) -> None:
        """Pass a string by."""
        code, length = self._length()
        if code == _COMPRESSED:
            length = self.length()
            self.length()
        elif code >= 0:
            length = _INTEGERS[code]
        self.skip(length)

    def skip_parts(self, form: str) -> None:
        """Pass by what a form says: (s)tring, (l)ength, (d)ouble, (o)ld double; * repeats what follows."""
        before, star, repeated = form.partition("*")
        for part in before:
            _PARTS[part](self)
        for _ in range(self.length() if star else 0):
            for part in repeated:
                _PARTS[part](self)

    def skip_old_double(self) -> None:
        """Pass a number in digits by."""
        size = self.take(1)[0]
        self.skip(0 if size >= 253 else size)

    def skip_stream(self, version: int) -> None:
        """Pass a stream by."""
        self.skip_parts("*ss")
        self.skip_parts("lll" if version == 1 else "llllllll")
        for _ in range(self.length()):
            self.skip_parts("sll" if version == 1 else "slll")
            for _ in range(self.length()):
                self.skip(16 + 8)
                self.length()
            for _ in range(self.length()):
                self.skip_string()
                self.skip(8 if version < 3 else 16)
                self.skip(16 * self.length())


_PARTS: Final[dict[str, Callable[[_File], object]]] = {
    "s": _File.skip_string,
    "l": _File.length,
    "d": lambda file: file.skip(8),
    "o": _File.skip_old_double,
}
_FORMS: Final = {
    **dict.fromkeys((0, 10, 11, 12, 13, 16, 17, 20), "s"),
    **dict.fromkeys((1, 2, 14), "*s"),
    3: "*so",
    4: "*ss",
    5: "*sd",
    18: "*ls",
    24: "d*lss",
    25: "ds",
}
"""Where a value ends, by its type."""
_STREAMS: Final = {15: 1, 19: 2, 21: 3}


def read_file(path: Path, progress: Callable[[int], None], libraries: list[bytes]) -> Iterator[Stored]:
    """Yield the keys of a file; `progress` is told how many bytes were read.

    The code of its functions is added to `libraries`.

    Raises DataError; for a file that is cut off or does not match its checksum, before the first key.
    """
    with open(path, "rb") as opened:
        if opened.read(len(MAGIC)) != MAGIC:
            raise UsageError(f"{path} is not a file of Redis: it does not begin with REDIS")
        digits = opened.read(4)
        if len(digits) < 4 or not digits.isdigit():
            raise _damaged(path, len(MAGIC), "it has no version")
        version = int(digits)
        if version > VERSION_MAX:
            raise UsageError(f"{path} was written by a later Redis than 7.4 (RDB version {version})")
        with mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as data:
            file = _File(data)
            file.skip(_HEADER_BYTES)
            try:
                if not _matches_checksum(data, len(data)):
                    _check(file, data, version)
                    file = _File(data)
                    file.skip(_HEADER_BYTES)
                yield from _read(file, data, version, progress, libraries)
            except (BadPayloadError, IndexError) as error:
                raise _damaged(path, file.at, str(error)) from error


def _damaged(path: Path, offset: int, problem: str) -> DataError:
    return DataError(str(path), offset, f"it is damaged: {problem}", "Have the Redis save again")


def _check(file: _File, data: mmap.mmap, version: int) -> None:
    """Go through a file that does not end with its checksum: it may have none, or more behind it."""
    for _ in _read(file, data, version, lambda _: None, []):
        pass
    if version >= _FIRST_WITH_CHECKSUM and file.number(8) and not _matches_checksum(data, file.at):
        raise BadPayloadError("its checksum is wrong")


def _matches_checksum(data: mmap.mmap, end: int) -> bool:
    """Tell whether the eight bytes before `end` are the checksum of all before them."""
    # Then the checksum of all, with them, is 0. That of one part goes on in the first bytes of the next.
    found = 0
    for start in range(0, end, _SUMMED_BYTES):
        part = data[start : min(end, start + _SUMMED_BYTES)].ljust(8, b"\0")
        found = checksum((int.from_bytes(part[:8], "little") ^ found).to_bytes(8, "little") + part[8:])
    return found == 0


def _read(
    file: _File, data: mmap.mmap, version: int, progress: Callable[[int], None], libraries: list[bytes]
) -> Iterator[Stored]:
    database = date_ms = 0
    while (what := file.take(1)[0]) != _END:
        if what == _DATABASE:
            database = file.length()
        elif what == _SECONDS:
            date_ms = file.number(4) * 1000
        elif what == _MILLISECONDS:
            date_ms = file.number(8)
        elif what == _FUNCTION:
            libraries.append(file.string())
        elif what in (_SIZES, _FACT, _FREQUENCY, _IDLE, _SLOT):
            file.skip_parts({_SIZES: "ll", _FACT: "ss", _IDLE: "l", _SLOT: "lll"}.get(what, ""))
            file.skip(what == _FREQUENCY)
        else:
            key, start = file.string(), file.at
            if what in _STREAMS:
                file.skip_stream(_STREAMS[what])
            elif what in _FORMS:
                file.skip_parts(_FORMS[what])
            else:
                raise BadPayloadError(f"{key!r} is of a type that only a module of Redis knows")
            yield Stored(database, key, date_ms, seal(bytes([what]) + data[start : file.at], version))
            progress(file.at)
            date_ms = 0


class Writer:
    """Writes a file."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._database = -1
        self._version = VERSION
        file.write(b"%b%04d" % (MAGIC, VERSION))

    def add_functions(self, payload: bytes) -> None:
        """Add the libraries that FUNCTION DUMP has answered."""
        self._file.write(payload[:-_FOOTER_BYTES])

    def add(self, key: Stored) -> None:
        """Add a key. Those of a database follow each other."""
        if key.database != self._database:
            self._database = key.database
            self._file.write(bytes([_DATABASE]) + write_length(key.database))
        if key.date_ms > 0:
            self._file.write(bytes([_MILLISECONDS]) + key.date_ms.to_bytes(8, "little"))
        self._version = max(self._version, int.from_bytes(key.payload[-_FOOTER_BYTES:-8], "little"))
        self._file.write(key.payload[:1] + write_string(key.key) + key.payload[1:-_FOOTER_BYTES])

    def finish(self) -> None:
        """Write the end. A checksum of 0 says that there is none."""
        self._file.write(bytes([_END]) + bytes(8))
        self._file.seek(len(MAGIC))
        self._file.write(b"%04d" % self._version)
