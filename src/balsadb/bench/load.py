"""The I/O-free part of `balsadb bench`: generates commands, schedules them, and counts the replies.

This code is hot, and the benchmark often shares its CPU cores with the servers. So commands are assembled
from pre-encoded parts, and replies are counted, not parsed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import cycle
from random import Random

from balsadb.bench.histogram import Histogram
from balsadb.errors import ProtocolError
from balsadb.resp.decode import encode_command

OPERATIONS = {
    "set": ("set",),
    "get": ("get",),
    "append": ("append",),
    "incr": ("incr",),
    "mixed": ("set", "get"),
}
"""Maps each value of `--operation` to its commands, which are chosen at random with equal probability."""

LINE_BYTES_MAX = 64 * 1024
"""Maximum length of a reply's first line; far above what a BalsaDB server sends."""
ERROR_WORDS_MAX = 20
"""Maximum number of distinct error codes that are counted; further ones are lumped together."""

_STEMS = {"set": b"value:", "get": b"value:", "append": b"append:", "incr": b"count:"}
_VALUES_MAX = 64
"""Number of distinct values, used round-robin. They are random, so that compression can't help."""
_VALUES_BYTES_MAX = 16 * 1024 * 1024
"""Limit on the total size of the distinct values; if they are large, fewer are generated (at least one)."""
_DELETE_KEYS = 100
"""Number of keys per DEL command when the benchmark removes its keys."""
_DOLLAR, _MINUS = b"$-"
_ONE_LINE = frozenset(b"+-:_")


class Commands:
    """The commands of one run of `balsadb bench`, and all the keys that they may touch.

    A key consists of `prefix`, a stem such as `value:` or `count:`, and a random number below `keys`.
    """

    def __init__(self, prefix: bytes, keys: int, value_bytes: int, random: Random) -> None:
        self.prefix = prefix
        self.keys = keys
        self._random = random
        values = max(1, min(_VALUES_MAX, _VALUES_BYTES_MAX // max(1, value_bytes)))
        self._values = [random.randbytes(value_bytes) for _ in range(values)]

    def source(self, kind: str) -> Callable[[], bytes]:
        """Return a function that produces a new encoded command of `kind`, such as `set`, on each call."""
        words = {"set": 3, "get": 2, "append": 3, "incr": 2}[kind]
        name, stem = kind.upper().encode(), self.prefix + _STEMS[kind]
        head = b"*%d\r\n$%d\r\n%b\r\n$%d\r\n%b" % (words, len(name), name, len(stem) + 10, stem)
        values = self._values if words == 3 else [None]
        ends = [b"\r\n" if value is None else b"\r\n$%d\r\n%b\r\n" % (len(value), value) for value in values]
        draw, keys, end = self._random.random, self.keys, cycle(ends)
        return lambda: b"%b%010d%b" % (head, int(draw() * keys), next(end))

    def fill(self) -> Iterator[bytes]:
        """Yield SET commands that create all the keys that the GET commands will read."""
        values = cycle(self._values)
        for number in range(self.keys):
            yield encode_command([b"SET", self._key("set", number), next(values)])

    def remove(self, kinds: set[str]) -> Iterator[bytes]:
        """Yield DEL commands for every key that the commands in `kinds`, such as `set`, may have created."""
        for kind in {_STEMS[kind]: kind for kind in sorted(kinds)}.values():
            for first in range(0, self.keys, _DELETE_KEYS):
                numbers = range(first, min(first + _DELETE_KEYS, self.keys))
                yield encode_command([b"DEL", *(self._key(kind, number) for number in numbers)])

    def _key(self, kind: str, number: int) -> bytes:
        return b"%b%b%010d" % (self.prefix, _STEMS[kind], number)


class ReplyCounter:
    """Counts the replies on one connection without parsing them. Arrays and maps are not supported."""

    __slots__ = ("_held", "_skip", "refusals")

    def __init__(self) -> None:
        self._held = b""
        """The start of an incomplete line."""
        self._skip = 0
        """Bytes still to be skipped of the current bulk string."""
        self.refusals: list[tuple[int, str]] = []
        """Position (from 0) and text of each error reply in the last piece of input."""

    def feed(self, data: bytes) -> int:
        """Return how many replies a piece of input completes. Raises ProtocolError."""
        if self.refusals:
            self.refusals = []
        replies = position = 0
        if self._skip:
            if self._skip > len(data):
                self._skip -= len(data)
                return 0
            replies, position, self._skip = 1, self._skip, 0
        elif self._held:
            data, self._held = self._held + data, b""
        elif data.count(b"+OK\r\n") * 5 == len(data):
            return len(data) // 5
        end = len(data)
        while position < end:
            cut = data.find(b"\r\n", position)
            if cut < 0:
                self._hold(data[position:])
                break
            kind = data[position]
            after = cut + 2
            if kind == _DOLLAR:
                after += _string_bytes(data[position + 1 : cut])
                if after > end:
                    self._skip = after - end
                    break
            elif kind not in _ONE_LINE:
                raise ProtocolError(f"a reply begins with {data[position : position + 32]!r}")
            elif kind == _MINUS:
                self.refusals.append((replies, data[position + 1 : cut].decode(errors="replace")))
            replies += 1
            position = after
        return replies

    def _hold(self, line: bytes) -> None:
        if len(line) > LINE_BYTES_MAX:
            raise ProtocolError("a line of a reply is too long")
        self._held = line


def _string_bytes(length: bytes) -> int:
    """Return the bytes that follow a bulk string's header, including CR LF; 0 for a null (length -1)."""
    if length == b"-1":
        return 0
    if not (length.isdigit() and len(length) <= 10):
        raise ProtocolError(f"a reply has a bad length: {length[:32]!r}")
    return int(length) + 2


class Schedule:
    """The schedule of a fixed-rate load: operation n is due n/rate seconds after the start.

    Latency is measured from that time, to avoid coordinated omission: a generator that waits for a reply
    before it times the next operation leaves out exactly the operations that a slow server delayed.
    """

    def __init__(self, rate: float, begin_ns: int) -> None:
        self._interval_ns = 1e9 / rate
        self._begin_ns = begin_ns
        self.taken = 0
        """Number of operations that `take` has returned."""

    def next_ns(self) -> int:
        """Return when the next operation is due."""
        return self._begin_ns + int(self.taken * self._interval_ns)

    def take(self) -> int:
        """Take the next operation from the schedule, and return when it was due."""
        due_ns = self.next_ns()
        self.taken += 1
        return due_ns

    def overdue(self, now_ns: int) -> int:
        """Return how many scheduled operations are due but have not been started yet."""
        if now_ns < self.next_ns():
            return 0
        return int((now_ns - self._begin_ns) / self._interval_ns) + 1 - self.taken


class Tally:
    """Latencies and errors of one kind of command."""

    def __init__(self, kind: str) -> None:
        self.kind = kind
        self.latest = Histogram()
        """Latencies of the current reporting interval, which the method `turn` ends."""
        self.total = Histogram()
        """Latencies of all finished reporting intervals."""
        self.errors: dict[str, int] = {}
        """Number of errors, by error code."""
        self.first_errors: dict[str, str] = {}
        """The first error message for each code."""

    def fail(self, text: str, times: int = 1) -> None:
        """Count `times` errors with the message `text`, under its error code."""
        word = text.split(" ", 1)[0] or "?"
        if word not in self.errors and len(self.errors) >= ERROR_WORDS_MAX:
            word = "others"
        self.errors[word] = self.errors.get(word, 0) + times
        self.first_errors.setdefault(word, text)

    def turn(self) -> Histogram:
        """Start a new reporting interval, and return the latency histogram of the previous one."""
        latest, self.latest = self.latest, Histogram()
        self.total.add(latest)
        return latest
