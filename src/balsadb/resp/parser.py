"""The server's RESP parser: turns the bytes of a client connection into argument lists.

It has three paths.

* **The split path** cuts the input at every CRLF, and takes the commands whose headers all match the lengths
  of their pieces. Only interpreted code uses it: there it is much faster than the fast path, and
  compiled it is slower.
* **The fast path** takes headers and arguments that are complete, well-formed and within the limits. It reads
  a header's digits and skips over the argument, so its time does not depend on the value's content. At
  anything else (an inline command, a partial argument, malformed input) it stops and leaves that input to the
  slow path.
* **The slow path** takes one line or argument at a time, buffers partial input, and produces all of Redis'
  protocol errors.

hiredis is not used, although it is written in C, because it is a parser for *replies*. It allocates the
declared length of an array before any element arrives, and would accept simple strings, numbers, maps and
nested arrays as arguments. The checks needed to make it strict cost more time than it saves.

The limits ensure that a client can make the server buffer at most `command_bytes_max` plus one read, and that
each byte is examined a bounded number of times, however the stream is split (bad inputs 4, 8, 15 in
docs/architecture/bad-inputs.md). A command beyond the limits is read to its end and discarded, so that its
client, which is still sending, can read the error.
"""

from __future__ import annotations

import re
from typing import Final

from balsadb.protocol.limits import VALUE_BYTES_MAX
from balsadb.resp.header import CRLF_BYTES, parse_number
from balsadb.resp.inline import split_arguments
from balsadb.util.pieces import Pieces
from balsadb.version import is_compiled

ARGUMENTS_MAX: Final = 2_097_152
"""Maximum number of arguments of one command. Redis allows 2^31."""
BULK_BYTES_MAX: Final = VALUE_BYTES_MAX
"""Maximum size of one argument."""
COMMAND_BYTES_MAX: Final = 256 * 1024 * 1024
"""Maximum total size of the arguments of one command."""
LINE_BYTES_MAX: Final = 64 * 1024
"""Maximum length of a header line or an inline command, without its line ending, as in Redis."""

TOO_MANY_ARGUMENTS: Final = b"(too many arguments)"
ARGUMENT_TOO_LONG: Final = b"(argument too long)"
COMMAND_TOO_LONG: Final = b"(command too long)"
NO_MEMORY: Final = b"(no memory)"
"""The parser returns a discarded command as a placeholder name without arguments: `TOO_MANY_ARGUMENTS`,
`ARGUMENT_TOO_LONG`, `COMMAND_TOO_LONG` or `NO_MEMORY`."""
_DISCARDED_ARGUMENTS_MAX: Final = 2**31 - 1
_DISCARDED_BULK_BYTES_MAX: Final = 512 * 1024 * 1024
"""An oversized command is discarded, and its connection stays open, only up to this argument length and
`_DISCARDED_ARGUMENTS_MAX` arguments. Anything larger is a protocol error, which closes the connection."""

_EMPTY_LINES: Final = re.compile(rb"(?:[ \t\r\n]{0,1000}\n|\*(?:0|-[1-9]\d{0,17})\r\n)+")
"""Blank lines and empty arrays, which are ignored.

They are skipped in one regex match, because one socket read may hold 250,000 of them and no per-command limit
counts them.
"""
_ARGUMENT_MEMORY_BYTES: Final = 48
_ASTERISK: Final = 0x2A
_DOLLAR: Final = 0x24
_ZERO: Final = 0x30
_NINE: Final = 0x39
_CR: Final = 0x0D
_LF: Final = 0x0A
_ATTACKS: Final = (b"post", b"host:")
"""First words of lines in an HTTP request, by which a browser's cross-protocol attack is detected (bad input
24 in docs/architecture/bad-inputs.md)."""
_SPLIT_BYTES_MAX: Final = 32 * 1024
"""Longer input is not split, since it probably has a large value."""
_COUNTS: Final = {b"*%d" % count: count for count in range(1, 256)}
_HEADERS: Final = {length: b"$%d" % length for length in range(2048)}
"""The headers that the split path knows."""
_IS_INTERPRETED: Final = not is_compiled()


class CommandParser:
    """The input side of one client connection.

    Call `feed` with the received bytes, run the commands that it returns, then check `error`. If it is set,
    reply `-ERR <error>` after those commands' replies and close. If `hostile` is set, close without a reply.
    """

    __slots__ = (
        "_arguments_left",
        "_arguments_max",
        "_argv",
        "_begun",
        "_bulk_bytes_max",
        "_command_bytes_max",
        "_discarding",
        "_discards",
        "_held",
        "_size",
        "_split_bytes_max",
        "at_boundary",
        "bulk_left",
        "error",
        "hostile",
    )

    def __init__(
        self,
        arguments_max: int = ARGUMENTS_MAX,
        bulk_bytes_max: int = BULK_BYTES_MAX,
        command_bytes_max: int = COMMAND_BYTES_MAX,
        discards: bool = False,
    ) -> None:
        """With `discards`, a command beyond the limits is skipped; otherwise it is a protocol error."""
        self._discards = discards
        self._discarding = False
        """True while the rest of the unfinished command is skipped."""
        self._arguments_max = arguments_max
        self._bulk_bytes_max = bulk_bytes_max
        self._command_bytes_max = command_bytes_max
        fits = arguments_max >= len(_COUNTS) and min(bulk_bytes_max, command_bytes_max) >= _SPLIT_BYTES_MAX
        self._split_bytes_max = _SPLIT_BYTES_MAX if fits and _IS_INTERPRETED else 0
        """The longest input that takes the split path, which checks no limit."""
        self.at_boundary = True
        """True between commands, when no partial input is buffered and there is no error."""
        self._argv: list[bytes] = []
        """The arguments received in full so far for the unfinished command."""
        self._arguments_left = 0
        """Arguments that the unfinished command still needs; 0 at a command boundary."""
        self.bulk_left = 0
        """Bytes still missing of the current argument, including CRLF; 0 when a line comes next."""
        self._begun: Pieces | None = None
        """The bytes received so far of the current argument, if any."""
        self._held = bytearray()
        """The bytes received so far of the current line."""
        self._size = 0
        """Total declared length of the unfinished command's arguments, including the current one."""
        self.error: bytes | None = None
        """The protocol error (the text after `-ERR `) that ended parsing; None if there is none."""
        self.hostile = False
        """True if the client speaks HTTP, in which case it gets no reply."""

    @property
    def begun(self) -> list[bytes]:
        """The complete arguments of the unfinished command. The caller must not change them."""
        return self._argv

    @property
    def buffered_bytes(self) -> int:
        """Bytes buffered for the unfinished command; 0 if and only if no command is unfinished."""
        unfinished = self._arguments_left > 0 or self.bulk_left > 0
        begun = 0 if self._begun is None else self._begun.length
        return sum(map(len, self._argv)) + begun + len(self._held) + unfinished

    @property
    def arrived_bytes(self) -> int:
        """An O(1) approximation of `buffered_bytes`."""
        if self.bulk_left:
            return max(0, self._size + CRLF_BYTES - self.bulk_left)
        return self._size + len(self._held)

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the unfinished command."""
        return self.arrived_bytes + _ARGUMENT_MEMORY_BYTES * len(self._argv)

    def shed(self) -> bool:
        """Discard the unfinished command to free its memory; return False if there is none."""
        if self._discarding or not (self._arguments_left or self.bulk_left):
            return False
        self._begun = None
        self._discard(NO_MEMORY)
        return True

    def unfinished(self) -> bytes:
        """Re-encode the partial command, so that another parser can take over from this one."""
        count = len(self._argv) + self._arguments_left + (self.bulk_left > 0)
        if not count:
            return bytes(self._held)
        parts = [b"*%d\r\n" % count, *[b"$%d\r\n%b\r\n" % (len(word), word) for word in self._argv]]
        if self.bulk_left:
            begun = b"" if self._begun is None else self._begun.joined()
            if self._discarding and self.bulk_left < CRLF_BYTES:
                begun = b"\r"
            parts += [b"$%d\r\n" % (len(begun) + self.bulk_left - CRLF_BYTES), begun]
        return b"".join(parts) + self._held

    def feed(self, data: bytes) -> list[list[bytes]]:
        """Take a piece of input and return the commands that it completes, each a non-empty list of bytes."""
        commands: list[list[bytes]] = []
        end = len(data)
        position = _take_split(data, commands) if end <= self._split_bytes_max and self.at_boundary else 0
        while position < end and self.error is None:
            if self.at_boundary or not (self.bulk_left or self._held or self._discarding):
                position = self._take_whole(data, position, commands)
            if position < end:
                position = self._take_next(data, position, commands)
        return commands

    def feed_one(self, data: bytes, position: int = 0) -> tuple[list[bytes] | None, int]:
        """Parse `data` from `position` up to the end of the first command.

        Returns that command, or None if it is incomplete, and the position to resume from. Slower than
        `feed`; use it when a command may change how the following input is treated.
        """
        commands: list[list[bytes]] = []
        while position < len(data) and self.error is None and not commands:
            position = self._take_next(data, position, commands)
        return commands[0] if commands else None, position

    # ------------------------------------------------------------------- the fast path

    def _take_whole(self, data: bytes, position: int, commands: list[list[bytes]]) -> int:
        """Parse headers and arguments while they are complete and within limits; return the end position."""
        end, argv, left, size = len(data), self._argv, self._arguments_left, self._size
        while position + 3 < end and data[position] == (_DOLLAR if left else _ASTERISK):
            at = position + 2
            number, byte = data[at - 1] - _ZERO, data[at]
            if not 0 <= number <= 9:
                break
            # Read more digits, unless the first digit is 0 or the number exceeds the bytes left in `data`.
            while _ZERO <= byte <= _NINE and 0 < number < end - at - 2:
                number, at = 10 * number + byte - _ZERO, at + 1
                byte = data[at]
            if byte != _CR or data[at + 1] != _LF:
                break
            if not left:
                if not 0 < number <= self._arguments_max:
                    break
                left, position = number, at + 2
                continue
            stop = at + 2 + number
            if stop + 2 > end or number > self._bulk_bytes_max or size + number > self._command_bytes_max:
                break
            argv.append(data[at + 2 : stop])
            left, size, position = left - 1, size + number, stop + 2
            if not left:
                commands.append(argv)
                argv, size = [], 0
        self._argv, self._arguments_left, self._size, self.at_boundary = argv, left, size, not left
        return position

    # ------------------------------------------------------------------ the slow path

    def _take_next(self, data: bytes, position: int, commands: list[list[bytes]]) -> int:
        """Parse the next line or argument, or as much of it as `data` has; return the next position."""
        if self.bulk_left:
            position = self._take_bulk(data, position)
            self._maybe_finish(commands)
        elif self._arguments_left:
            line, position = self._take_line(data, position, b"\r\n", b"too big bulk count string")
            if line is not None:
                self._begin_argument(line)
        elif not self._held and (empty := _EMPTY_LINES.match(data, position)) is not None:
            position = empty.end()
        elif (self._held or data[position : position + 1])[0] == _ASTERISK:
            line, position = self._take_line(data, position, b"\r\n", b"too big mbulk count string")
            if line is not None:
                self._begin_command(line)
        else:
            begin = position
            line, position = self._take_line(data, begin, b"\n", b"too big inline request")
            if data.find(b"\0", begin, position) >= 0:
                # Redis never finds the end of a line that contains a NUL, and eventually fails with "too big
                # inline request". Report the same error at once (bad inputs 11, 25 in
                # docs/architecture/bad-inputs.md).
                self._fail(b"too big inline request")
            elif line is not None:
                self._inline(line, commands)
        self.at_boundary = self.error is None and not (self._arguments_left or self.bulk_left or self._held)
        return position

    def _fail(self, problem: bytes) -> None:
        self.error = b"Protocol error: " + problem
        self._argv = []
        self._begun = None
        self._held = bytearray()
        self._arguments_left = self.bulk_left = self._size = 0

    def _take_line(
        self, data: bytes, position: int, terminator: bytes, too_long: bytes
    ) -> tuple[bytes | None, int]:
        """Return the line at `position` without its terminator and where the next one begins.

        The line is None if it is incomplete or too long.
        """
        held = self._held
        bytes_max = LINE_BYTES_MAX + len(terminator)
        if not held:
            cut = data.find(terminator, position, position + bytes_max)
            if cut >= 0:
                return data[position:cut], cut + len(terminator)
        before = len(held)
        held += data[position : position + bytes_max - before]
        cut = held.find(terminator, max(0, before - 1))
        if cut >= 0:
            line = bytes(held[:cut])
            self._held = bytearray()
            return line, position + cut + len(terminator) - before
        position += len(held) - before
        if len(held) == bytes_max:
            self._fail(too_long)
        return None, position

    def _begin_command(self, line: bytes) -> None:
        count = parse_number(line[1:])
        if count is None or count > (_DISCARDED_ARGUMENTS_MAX if self._discards else self._arguments_max):
            self._fail(b"invalid multibulk length")
        elif count > 0:
            self._arguments_left = count
            if count > self._arguments_max:
                self._discard(TOO_MANY_ARGUMENTS)

    def _discard(self, name: bytes) -> None:
        self._argv, self._size, self._discarding = [name], 0, True

    def _maybe_finish(self, commands: list[list[bytes]]) -> None:
        if not self._arguments_left and not self.bulk_left:
            commands.append(self._argv)
            self._argv, self._size, self._discarding = [], 0, False

    def _begin_argument(self, line: bytes) -> None:
        if not line or line[0] != _DOLLAR:
            self._fail(b"expected '$', got '%b'" % _printable(line))
            return
        length = parse_number(line[1:])
        if length is None or not 0 <= length <= _DISCARDED_BULK_BYTES_MAX:
            self._fail(b"invalid bulk length")
            return
        if not self._discarding:
            self._size += length
            if length > self._bulk_bytes_max or self._size > self._command_bytes_max:
                if not self._discards:
                    self._fail(b"invalid bulk length")
                    return
                self._discard(ARGUMENT_TOO_LONG if length > self._bulk_bytes_max else COMMAND_TOO_LONG)
        self._arguments_left -= 1
        self.bulk_left = length + CRLF_BYTES

    def _take_bulk(self, data: bytes, position: int) -> int:
        """Consume as much of the current argument as `data` has. As in Redis, the CRLF is not checked."""
        left = self.bulk_left
        stop = position + left
        begun = self._begun
        if self._discarding:
            self.bulk_left = max(0, stop - len(data))
            return min(stop, len(data))
        if stop > len(data):
            if begun is None:
                begun = self._begun = Pieces()
            begun.add(data[position:] if position else data)
            self.bulk_left = stop - len(data)
            return len(data)
        if begun is None:
            self._argv.append(data[position : stop - CRLF_BYTES])
        else:
            if left > CRLF_BYTES:
                begun.add(data[position : stop - CRLF_BYTES])
            self._begun = None
            whole = begun.joined()
            # If the input was split between the argument's closing CR and LF, drop the buffered CR.
            self._argv.append(whole[:-1] if left < CRLF_BYTES else whole)
        self.bulk_left = 0
        return stop

    def _inline(self, line: bytes, commands: list[list[bytes]]) -> None:
        argv = split_arguments(line)  # a CR before the LF counts as whitespace
        if argv is None:
            self._fail(b"unbalanced quotes in request")
        elif argv and argv[0].lower() in _ATTACKS:
            self._fail(b"this is not HTTP")
            self.hostile = True
        elif argv:
            commands.append(argv)


def _take_split(data: bytes, commands: list[list[bytes]]) -> int:
    """Parse whole commands with short arguments that contain no CRLF; return the position after them."""
    pieces, at = data.split(b"\r\n"), 0
    last = len(pieces) - 1
    while at < last and (count := _COUNTS.get(pieces[at])):
        stop = at + 1 + 2 * count
        if stop > last:
            break
        argv = pieces[at + 2 : stop : 2]
        header = at + 1
        for argument in argv:
            if pieces[header] != _HEADERS.get(len(argument)):
                break
            header += 2
        if header != stop:
            break
        commands.append(argv)
        at = stop
    return len(data) - len(pieces[at]) if at == last else sum(map(len, pieces[:at])) + CRLF_BYTES * at


def _printable(line: bytes) -> bytes:
    """Return the first byte of `line` for an error message, replacing it if it is not printable.

    A line ending becomes a space, as in Redis, and any other unprintable byte a dot.
    """
    first = line[:1]
    if first in (b"", b"\r", b"\n"):
        return b" "
    return first if b" " <= first <= b"~" else b"."
