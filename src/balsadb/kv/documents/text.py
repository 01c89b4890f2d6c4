"""Converts between JSON text and Python values, with the same result on every node.

msgspec does the work, but can't be suspended. So a long text is decoded and encoded in pieces (rule B4).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from itertools import accumulate, islice
from typing import Any, Final

import msgspec

from balsadb.kv.documents.joining import enclose
from balsadb.kv.documents.scratch import Scratch
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import ErrorReply

DEPTH_MAX: Final = 128
"""How deep arrays and objects may be nested."""
WINDOW_BYTES: Final = 128 * 1024
"""A longer text is decoded in pieces."""
_PIECE_BYTES: Final = 8 * 1024
"""About how much of a long text is scanned or decoded at a time."""
_SLICE_ITEMS: Final = 64
_UNIT_BYTES: Final = 256
"""Decoding or encoding this much text is a unit of work."""
_SCANNED_UNIT_BYTES: Final = 60
"""So is finding the strings and brackets in this much."""

# msgspec's own messages differ between its versions, and a session stores the reply.
INVALID: Final = ErrorReply(b"ERR invalid JSON: expected one value in UTF-8, with finite numbers")
_HAS_BOM: Final = ErrorReply(b"ERR invalid JSON: it begins with a byte order mark; send UTF-8 without one")
TOO_DEEP: Final = ErrorReply(b"ERR JSON may be nested %d levels deep" % DEPTH_MAX)
_BOMS: Final = b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"

_BRACKET: Final = re.compile(rb"[][{}]")
_OTHERS: Final = bytes(set(range(256)) - set(b"[]{}"))
_NO_ITEMS: Final = bytes(set(range(256)) - set(b"[{,:"))
"""All characters but those that an item follows."""
_MARK_BYTES: Final = {b",": 40, b":": 32, b'"': 12, b"[": 128, b"{": 192}
"""About how much memory Python takes for each of these characters."""
_UNMARKED: Final = bytes(set(range(256)) - set(b"".join(_MARK_BYTES)))
_STEPS: Final = bytes.maketrans(b"[]{}", b"\x01\xff\x01\xff")
_decode: Final = msgspec.json.Decoder().decode
_validate: Final = msgspec.json.Decoder(msgspec.Raw).decode
encode: Final = msgspec.json.Encoder().encode
"""Returns the compact text of a value that is known to be small."""


def too_long(most: int) -> ErrorReply:
    """Return the error for a document of more than `most` bytes."""
    return ErrorReply(b"ERR a JSON document may have %d bytes; nothing was done" % most)


def too_many(most: int) -> ErrorReply:
    """Return the error for a document of more than `most` values and member names."""
    return ErrorReply(b"ERR a JSON document may have %d values and member names; nothing was done" % most)


class Codec:
    """Decodes and encodes the values of one command."""

    def __init__(self, meter: WorkMeter) -> None:
        self.meter = meter
        self.large: dict[int, None] = {}
        """The `id` of each array and object that is encoded in pieces. No result depends on it."""

    def parse(self, text: bytes) -> Any:
        """Decode a client's text. Raises CommandFailed."""
        self.check_depth(text)
        try:
            if len(text) > WINDOW_BYTES:
                _validate(text)
            return self.decode(text)
        except msgspec.MsgspecError, ValueError:
            raise CommandFailed(_HAS_BOM if text.startswith(_BOMS) else INVALID) from None

    def check_depth(self, text: bytes) -> None:
        """Raise CommandFailed if a text is nested too deep. Python's own limit differs between nodes."""
        if len(text) <= WINDOW_BYTES and text.count(b"[") + text.count(b"{") <= DEPTH_MAX:
            return
        depth = 0
        for _, window in self._windows(text):
            depths = list(accumulate(memoryview(window.translate(_STEPS, _OTHERS)).cast("b"), initial=depth))
            if max(depths) > DEPTH_MAX:
                raise CommandFailed(TOO_DEEP)
            depth = depths[-1]

    def count_items(self, text: bytes) -> int:
        """Return the number of values and member names in a text. An empty array or object counts twice."""
        return 1 + sum([len(window.translate(None, _NO_ITEMS)) for _, window in self._windows(text)])

    def _windows(self, text: bytes) -> Iterator[tuple[int, bytes]]:
        """Yield the parts of a text with their offsets, and with zeros for the content of its strings."""
        at = inside = 0
        step = min(WINDOW_BYTES, _PIECE_BYTES)
        while at < len(text):
            self.meter.add(min(len(text) - at, step) // _SCANNED_UNIT_BYTES)
            window = text[at : at + step].replace(b"\\\\", b"__")
            if window.endswith(b"\\"):
                window += text[at + step : at + step + 1]
            parts = window.replace(b'\\"', b"__").split(b'"')
            parts[1 - inside :: 2] = map(bytes, map(len, parts[1 - inside :: 2]))
            inside ^= (len(parts) - 1) & 1
            yield at, b'"'.join(parts)
            at += len(window)

    def decode(self, text: bytes, scratch: Scratch | None = None) -> Any:
        """Decode a text whose structure is known to be valid. `scratch` can free it in the same pieces."""
        if len(text) <= WINDOW_BYTES:
            self.meter.add(len(text) // _UNIT_BYTES)
            return _decode(text)
        self.meter.add(len(text) // _UNIT_BYTES)  # in advance, so that a long read moves to a view at once
        self.meter.reserve(len(text))  # for its strings
        top: list[Any] = []
        opened: list[Any] = [top]
        start = 0
        for cut in self._cuts(text):
            run, mark, start = text[start:cut].strip(b" \t\r\n,"), text[cut : cut + 1], cut + 1
            self.meter.add(len(run) // _UNIT_BYTES)
            self.meter.reserve(_overhead(run))
            if scratch is not None:
                scratch.track(self.large)  # or its numbers would pin all of the allocator's arenas
                scratch.track(opened[-1])
            child: Any = [] if mark == b"[" else {} if mark == b"{" else None
            _extend(opened[-1], run, child)
            if child is not None:
                opened.append(child)
                self.large[id(child)] = None
            elif mark != b",":
                opened.pop()
        return top[0] if top else _decode(text)

    def _cuts(self, text: bytes) -> Iterator[int]:
        """Yield the offsets of each window's first comma, and of the brackets around those commas."""
        opened: list[int] = []
        cut = 0  # how many of `opened` were yielded
        for at, window in self._windows(text):
            comma = window.find(b",")
            places = [found.start() for found in _BRACKET.finditer(window)]
            for place in places if comma < 0 else sorted([*places, comma]):
                if place == comma:
                    yield from (*opened[cut:], at + place)
                    cut = len(opened)
                elif window[place] in b"[{":
                    opened.append(at + place)
                else:
                    opened.pop()
                    if cut > len(opened):
                        cut -= 1
                        yield at + place

    def encode(self, value: Any, check: Callable[[int], None] = lambda size: None) -> bytes:
        """Return the compact text of a value. `check` gets a growing lower bound of its size meanwhile."""
        size = 0

        def encode_small(small: Any) -> bytes:
            nonlocal size
            text = encode(small)
            size += max(0, len(text) - 2)
            self.meter.add(len(text) // _UNIT_BYTES)
            self.meter.reserve(len(text))
            check(size)
            return text

        return self._encode(value, encode_small)

    def _encode(self, value: Any, encode_small: Callable[[Any], bytes]) -> bytes:
        if id(value) not in self.large or type(value) not in (list, dict):
            return encode_small(value)
        is_array, parts = type(value) is list, []
        items = iter(value if is_array else value.items())
        count = 1
        while some := list(islice(items, count)):
            self.meter.add(1 + len(some) // 4)
            if self.large.keys().isdisjoint(map(id, some if is_array else [pair[1] for pair in some])):
                parts.append(encode_small(some if is_array else dict(some))[1:-1])
                count = min(_SLICE_ITEMS, 1 + count * _PIECE_BYTES // len(parts[-1]))
            elif is_array:
                parts += [self._encode(child, encode_small) for child in some]
            else:
                parts += [
                    enclose(
                        self.meter, b"", [encode_small(name), self._encode(child, encode_small)], b":", b""
                    )
                    for name, child in some
                ]
        brackets = b"[]" if is_array else b"{}"
        return enclose(self.meter, brackets[:1], parts, b",", brackets[1:])


def _overhead(run: bytes) -> int:
    """Estimate how much more memory the values of a text take than the text."""
    marks = run[: 2 * _PIECE_BYTES].translate(None, _UNMARKED)  # any more is within one string
    wide = 0 if run.isascii() else min(3 * len(run), WINDOW_BYTES)
    copies = 2 * len(run) if len(run) > WINDOW_BYTES else 0
    return wide + copies + sum([size * marks.count(mark) for mark, size in _MARK_BYTES.items()])


def _extend(container: Any, run: bytes, child: Any) -> None:
    """Add a run of items to an array or object. With a `child`, the run ends where that begins."""
    if type(container) is list:
        container += _decode(b"[%b]" % run)
        container += [] if child is None else [child]
    elif child is None:
        container.update(_decode(b"{%b}" % run))
    else:
        container.update(_decode(b"{%b0}" % run))
        end = run.rindex(b'"')
        start = run.rindex(b'"', 0, end)
        while run[start - 1 : start] == b"\\":
            start = run.rindex(b'"', 0, start)
        container[_decode(run[start : end + 1])] = child
