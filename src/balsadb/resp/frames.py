"""Splits a stream of replies into whole replies without decoding them, for a proxy that only passes them on.

The limits are those of `decode.py`. Anything that is not RESP raises `ProtocolError`.
"""

from __future__ import annotations

from typing import Final

from balsadb.errors import ProtocolError
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.resp.decode import (
    BULK_BYTES_MAX,
    REPLY_BYTES_MAX,
    REPLY_VALUES_MAX,
    ReplyParser,
)
from balsadb.resp.header import COUNTS, CRLF_BYTES, RUN_VALUES_MIN, WINDOW_BYTES, parse_number, take_strings

_MINUS: Final = 0x2D
_PERCENT: Final = 0x25
_LINE: Final = 1
_BULK: Final = 2
_AGGREGATE: Final = 3
_SHAPES: Final = bytes(
    [
        _LINE if kind in b"+-:_#,(" else _BULK if kind in b"$=!" else _AGGREGATE if kind in b"*~%>" else 0
        for kind in range(256)
    ]
)
"""What follows each type byte: nothing but its line, a string, or elements."""


class ReplyFramer:
    """Finds the ends of the replies of one connection, in input that may be split anywhere."""

    __slots__ = ("_bulk_left", "_line", "_pieces", "_values_left", "buffered_bytes")

    def __init__(self) -> None:
        self._pieces: list[bytes] = []
        """The parts of the unfinished reply that have been scanned."""
        self._line = bytearray()
        """An incomplete line, which is scanned again with the input that may end it."""
        self._bulk_left = 0
        """Bytes still missing of the current bulk string, including CRLF."""
        self._values_left = 1
        """Values that the unfinished reply still needs, at all depths together."""
        self.buffered_bytes = 0
        """Total size of `_pieces`."""

    def feed(self, data: bytes) -> list[Reply]:
        """Return the replies that `data` completes: an `ErrorReply` for an error, else the reply's bytes."""
        if self._line:
            self._line += data
            if b"\n" not in data and len(self._line) <= BULK_BYTES_MAX:
                return []
            data, self._line = bytes(self._line), bytearray()
        replies: list[Reply] = []
        start, end, left = 0, len(data), self._values_left
        position = self._bulk_left
        run_from = 0  # a window that is no run of strings is split only once
        while position <= end:
            if left >= RUN_VALUES_MIN and position >= run_from:
                strings, position = take_strings(data, position, left)
                left -= len(strings)
                if strings:
                    continue
                run_from = position + WINDOW_BYTES
            if not left:
                replies.append(self._finish(data[start:position]))
                start, left = position, 1
            cut = data.find(b"\r\n", position)
            if cut < 0:
                if position < end:
                    self._line, end = bytearray(data[position:]), position
                break
            kind = data[position]
            shape = _SHAPES[kind]
            left -= 1
            if shape != _LINE:
                line = data[position:cut]
                count = COUNTS.get(line) or _read_count(line, shape)
                if shape == _BULK and count >= 0:
                    cut += count + CRLF_BYTES
                elif count > 0:
                    left += 2 * count if kind == _PERCENT else count
            position = cut + CRLF_BYTES
        self._bulk_left, self._values_left = position - end, left
        if start < end:
            self._pieces.append(data[start:end])
            self.buffered_bytes += end - start
        if len(self._line) > BULK_BYTES_MAX + CRLF_BYTES or self.buffered_bytes > REPLY_BYTES_MAX:
            raise ProtocolError("a reply or one of its lines is too long")
        return replies

    @property
    def is_empty(self) -> bool:
        """Tell whether no reply is unfinished."""
        return not (self._pieces or self._line)

    @property
    def arriving_bytes(self) -> int:
        """A lower bound on the size of the unfinished reply."""
        return self.buffered_bytes + self._bulk_left

    def _finish(self, frame: bytes) -> Reply:
        if self._pieces:
            self._pieces.append(frame)
            frame, self._pieces, self.buffered_bytes = b"".join(self._pieces), [], 0
        return ErrorReply(frame[1:-CRLF_BYTES]) if frame[0] == _MINUS else frame


def _read_count(line: bytes, shape: int) -> int:
    count = parse_number(line[1:]) if shape else None
    if count is None or not -1 <= count <= (BULK_BYTES_MAX if shape == _BULK else REPLY_VALUES_MAX):
        raise ProtocolError(f"a reply begins with {line[:32]!r}")
    return count


def as_received(frame: Reply) -> bytes:
    """Return the bytes of one result of `ReplyFramer.feed`."""
    if isinstance(frame, ErrorReply):
        return b"-%b\r\n" % frame.text
    assert isinstance(frame, bytes)
    return frame


def decode_frame(frame: Reply) -> Reply:
    """Decode one result of `ReplyFramer.feed`. Raises ProtocolError."""
    return ReplyParser().feed(frame)[0] if isinstance(frame, bytes) else frame
