"""The client side of RESP: encodes commands and parses replies.

A faulty server must not be able to exhaust the client's memory. The lengths in a reply's headers are checked
against limits before anything is buffered, and nesting uses an explicit stack, not recursion (bad input 38 in
docs/architecture/bad-inputs.md). Anything that is not RESP raises `ProtocolError`, after which the connection
is unusable.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from balsadb.errors import ProtocolError
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply, Status
from balsadb.resp.header import (
    COUNTS,
    CRLF_BYTES,
    HEADERS,
    RUN_VALUES_MIN,
    WINDOW_BYTES,
    parse_number,
    take_strings,
)

BULK_BYTES_MAX: Final = 512 * 1024 * 1024
"""Maximum size of one string or error in a reply; well above the largest value that can be stored."""
REPLY_BYTES_MAX: Final = 4 * 1024 * 1024 * 1024
"""Maximum total size of the bulk strings in one reply."""
REPLY_VALUES_MAX: Final = 100_000_000
"""Maximum number of elements in one reply, summed over all nested aggregates."""
DEPTH_MAX: Final = 160
"""Maximum nesting depth of aggregates; above the 100 levels that a script may return."""

_ASTERISK: Final = 0x2A
_SIMPLE: Final[dict[bytes, Reply]] = {
    b"+OK": OK,
    b"$-1": None,
    b"_": None,
    b"#t": True,
    b"#f": False,
    **{b":%d" % number: number for number in range(-1, 1024)},
}
"""Common one-line replies, parsed by table lookup."""
_DOUBLE: Final = re.compile(rb"[+-]?(?:inf|nan|[0-9]{1,400}(?:\.[0-9]{0,400})?(?:[eE][+-]?[0-9]{1,4})?)")
_BIG_NUMBER: Final = re.compile(rb"[+-]?[0-9]{1,1000}")


def encode_command(argv: Sequence[bytes]) -> bytes:
    """Encode a command as an array of bulk strings."""
    return b"*%d\r\n%b" % (len(argv), b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in argv]))


class _Aggregate:
    """An array, set or map whose elements have not all been parsed yet."""

    __slots__ = ("is_map", "items", "left")

    def __init__(self, left: int, is_map: bool) -> None:
        self.left = left
        self.is_map = is_map
        self.items: list[Reply] = []

    def finished(self) -> Reply:
        if self.is_map:
            return MapReply(list(zip(self.items[::2], self.items[1::2], strict=True)))
        return self.items


class ReplyParser:
    """Parses the replies of one connection, from input that may be split anywhere.

    Error replies are `ErrorReply` values, null arrays are None, sets are lists. Push messages and attributes
    raise ProtocolError: mistaking one for a reply would match all later replies to the wrong commands.
    """

    __slots__ = ("_bulk_bytes_max", "_bulk_kind", "_bulk_left", "_bytes", "_claimed", "_held", "_stack")

    def __init__(self, bulk_bytes_max: int = BULK_BYTES_MAX) -> None:
        assert bulk_bytes_max >= len(HEADERS), "the fast way looks at no limit"
        self._bulk_bytes_max = bulk_bytes_max
        self._held = bytearray()
        """The bytes received so far of the current line or bulk string."""
        self._bulk_left = 0
        """Bytes still missing of the current bulk string, including CRLF; 0 when a line comes next."""
        self._bulk_kind = b""
        """Type byte of the current bulk string."""
        self._stack: list[_Aggregate] = []
        """Unfinished aggregates, outermost first."""
        self._claimed = 0
        """Total number of elements declared by the aggregate headers of the unfinished reply."""
        self._bytes = 0
        """Total length declared by the bulk string headers of the unfinished reply."""

    @property
    def buffered_bytes(self) -> int:
        """Approximate bytes received of the unfinished reply; 0 if and only if no reply is unfinished."""
        if self._bulk_left:
            return self._bytes + CRLF_BYTES - self._bulk_left + len(self._stack) + 1
        return self._bytes + len(self._held) + len(self._stack)

    def feed(self, data: bytes) -> list[Reply]:
        """Take a piece of input and return the replies that it completes. Raises ProtocolError."""
        replies: list[Reply] = []
        position, end = 0, len(data)
        run_from = 0  # a window that is no run of strings is split only once
        while position < end:
            stop = min(end, position + WINDOW_BYTES)
            if not (self._held or self._stack or self._bulk_left):
                position += _parse_lines(data[position:stop], replies)
            while position < end:
                if position >= run_from and self._awaits_run():
                    after = self._take_run(data, position)
                    run_from = after if after > position else position + WINDOW_BYTES
                    position = after
                    continue
                position = self._step(data, position, replies)
                if position >= stop and not (self._held or self._stack or self._bulk_left):
                    break
        return replies

    def _awaits_run(self) -> bool:
        """Tell whether the next line begins one of many more elements."""
        stack = self._stack
        return bool(stack) and stack[-1].left >= RUN_VALUES_MIN and not (self._held or self._bulk_left)

    def _take_run(self, data: bytes, position: int) -> int:
        """Consume short strings of the innermost aggregate, but not its last; return the next position."""
        innermost = self._stack[-1]
        strings, after = take_strings(data, position, innermost.left - 1)
        innermost.items.extend(strings)
        innermost.left -= len(strings)
        self._bytes += sum(map(len, strings))
        if self._bytes > REPLY_BYTES_MAX:
            raise ProtocolError("a reply is too long")
        return after

    def _step(self, data: bytes, position: int, replies: list[Reply]) -> int:
        """Consume one line or bulk string, or as much of it as `data` has; return the next position."""
        if self._bulk_left:
            return self._take_bulk(data, position, replies)
        held, limit = self._held, max(self._bulk_bytes_max, WINDOW_BYTES) + CRLF_BYTES
        begin = position - len(held)
        if held:
            held += data[position : position + limit - len(held)]
            cut = held.find(b"\r\n", max(0, position - begin - 1))
            line = bytes(held[:cut])
        else:
            cut = data.find(b"\r\n", position, position + limit)
            line = data[position:cut]
            if cut < 0:
                held += data[position : position + limit]
            else:
                cut -= position
        if cut < 0:
            if held.startswith(b"\x15\x03"):  # the start of a TLS alert record
                raise ProtocolError("the server speaks TLS, and this client does not")
            if len(held) >= limit:
                raise ProtocolError("a line of a reply is too long")
            return begin + len(held)
        held.clear()
        position = begin + cut + CRLF_BYTES
        count = COUNTS.get(line)
        if count is None:
            self._take_line(line, replies)
        elif line[0] == _ASTERISK:
            self._begin_aggregate(b"*", count, replies)
        elif data.startswith(b"\r\n", position + count) and self._bytes + count <= REPLY_BYTES_MAX:
            self._bytes += count
            self._deliver(data[position : position + count], replies)
            return position + count + CRLF_BYTES
        else:
            self._begin_bulk(b"$", count)
        return position

    def _take_bulk(self, data: bytes, position: int, replies: list[Reply]) -> int:
        stop = position + self._bulk_left
        if stop > len(data):
            self._held += data[position:]
            self._bulk_left = stop - len(data)
            return len(data)
        if self._held:
            self._held += data[position:stop]
            text = bytes(self._held)
            self._held = bytearray()
        else:
            text = data[position:stop]
        self._bulk_left = 0
        if not text.endswith(b"\r\n"):
            raise ProtocolError("a string of a reply is longer than its header says")
        kind = self._bulk_kind
        if kind == b"!":
            self._deliver(ErrorReply(text[:-CRLF_BYTES]), replies)
        else:
            # A verbatim string begins with three characters for its format and a colon.
            self._deliver(text[4:-CRLF_BYTES] if kind == b"=" else text[:-CRLF_BYTES], replies)
        return stop

    def _take_line(self, line: bytes, replies: list[Reply]) -> None:
        if line in _SIMPLE:
            self._deliver(_SIMPLE[line], replies)
            return
        kind, text = line[:1], line[1:]
        if kind == b"+":
            self._deliver(Status(text), replies)
        elif kind == b"-":
            self._deliver(ErrorReply(text), replies)
        elif kind in (b"$", b"=", b"!"):
            self._begin_bulk(kind, _whole(line, text))
        elif kind in (b"*", b"~", b"%"):
            self._begin_aggregate(kind, _whole(line, text), replies)
        elif kind == b":":
            self._deliver(_whole(line, text), replies)
        elif kind == b"," and _DOUBLE.fullmatch(text):
            self._deliver(float(text), replies)
        elif kind == b"(" and _BIG_NUMBER.fullmatch(text):
            self._deliver(int(text), replies)
        else:
            raise ProtocolError(f"a reply begins with {line[:32]!r}")

    def _begin_bulk(self, kind: bytes, length: int) -> None:
        self._bytes += length
        if not 0 <= length <= self._bulk_bytes_max or self._bytes > REPLY_BYTES_MAX:
            raise ProtocolError(f"a reply claims a string of {length} bytes")
        if kind == b"=" and length < 4:
            raise ProtocolError("a reply has a verbatim string without a format")
        self._bulk_kind = kind
        self._bulk_left = length + CRLF_BYTES

    def _begin_aggregate(self, kind: bytes, count: int, replies: list[Reply]) -> None:
        if count == -1 and kind == b"*":
            self._deliver(None, replies)
            return
        is_map = kind == b"%"
        values = 2 * count if is_map else count
        self._claimed += values
        if values < 0 or self._claimed > REPLY_VALUES_MAX or len(self._stack) == DEPTH_MAX:
            raise ProtocolError(f"a reply claims {count} elements at depth {len(self._stack)}")
        aggregate = _Aggregate(values, is_map)
        if values:
            self._stack.append(aggregate)
        else:
            self._deliver(aggregate.finished(), replies)

    def _deliver(self, value: Reply, replies: list[Reply]) -> None:
        """Add a parsed value to the innermost open aggregate, or to `replies` if it completes a reply."""
        stack = self._stack
        while stack:
            innermost = stack[-1]
            innermost.items.append(value)
            innermost.left -= 1
            if innermost.left:
                return
            value = stack.pop().finished()
        replies.append(value)
        self._claimed = self._bytes = 0


def _whole(line: bytes, text: bytes) -> int:
    number = parse_number(text)
    if number is None:
        raise ProtocolError(f"a reply has a bad number: {line[:32]!r}")
    return number


def _parse_lines(window: bytes, replies: list[Reply]) -> int:
    """Fast path: parse simple replies from the start of `window`, and return the bytes consumed.

    The window is split at every CRLF. A `$n` line followed by a line of exactly n bytes is a bulk string.
    """
    lines = window.split(b"\r\n")
    last = len(lines) - 1
    at = 0
    try:
        while at < last:
            line = lines[at]
            if line in _SIMPLE:
                replies.append(_SIMPLE[line])
                at += 1
            elif at + 2 <= last and HEADERS[len(lines[at + 1])] == line:
                replies.append(lines[at + 1])
                at += 2
            else:
                break
    except IndexError:
        # `HEADERS` has no precomputed header for a bulk string this long, so leave it to `_step`.
        pass
    return sum(map(len, lines[:at])) + CRLF_BYTES * at
