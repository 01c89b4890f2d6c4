"""Errors of a script, and the places that their texts name.

Where an operation stands in the script is not noted while it runs. The place follows from Python's stack: a
line of generated code has its `Site`, and a library function is known by its code.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from types import CodeType, FrameType, TracebackType
from typing import Final, NamedTuple

from balsadb.lua.runtime.values import TYPE_NAMES, Value

GENERATED: Final = "<lua>"
"""File name of generated code."""
LIBRARY: Final[set[CodeType]] = set()
"""The code of all library functions."""


class LuaError(Exception):
    """An error that a script can catch."""

    def __init__(self, value: Value) -> None:
        self.value = value


class LimitExceeded(Exception):
    """The run has used up something. It ends, and no `pcall` sees that."""

    def __init__(self, text: bytes) -> None:
        self.text = text


class LuaSyntaxError(Exception):
    """A text that is no script."""

    def __init__(self, text: bytes) -> None:
        super().__init__(text.decode(errors="replace"))
        self.text = text


class Site(NamedTuple):
    """What a line of generated code stands for."""

    line: int
    """Of the script."""
    kind: bytes = b""
    """What a call calls: `local`, `global`, `field`, `method`, `upvalue`, or nothing that has a name."""
    name: bytes = b""
    called: str = ""
    """The Python variable that is called."""
    tail: bool = False
    """Whether the caller returns what the call does."""


class Level(NamedTuple):
    """A function that is being called, as Lua would say it."""

    chunk: bytes = b"[C]"
    site: Site | None = None
    frame: FrameType | None = None


_LIBRARY_LEVEL: Final = Level()
_TAIL_LEVEL: Final = Level(b"(tail call)")


def site_of(frame: FrameType) -> Site:
    """Return what a frame of generated code is doing."""
    site: Site = frame.f_globals["sites"][frame.f_lineno]
    return site


def levels(frame: FrameType | None) -> Iterator[Level]:
    """Yield the functions of Lua that are being called, the innermost first."""
    in_lua = False
    while frame is not None:
        code = frame.f_code
        if code.co_filename == GENERATED:
            site = site_of(frame)
            if in_lua and site.tail:
                yield _TAIL_LEVEL  # the caller gave its place away
            else:
                yield Level(frame.f_globals["chunk"], site, frame)
            in_lua = True
        elif code in LIBRARY:
            yield _LIBRARY_LEVEL
            in_lua = False
        frame = frame.f_back


def where(level: int) -> bytes:
    """Return the place of a function as messages begin with it. The library function is level 0."""
    for number, found in enumerate(levels(sys._getframe(1))):
        if number == level:
            return b"%b:%d: " % (found.chunk, found.site.line) if found.site else b""
    return b""


def error(message: bytes) -> LuaError:
    """Return an error of the library function that calls this."""
    return LuaError(where(1) + message)


def runtime_error(message: bytes) -> LuaError:
    """Return the error of an operation. Only a function of Lua has a place, not one of the library."""
    around = next(levels(sys._getframe(1)), None)
    if around is not None and around.site is not None:
        message = b"%b:%d: %b" % (around.chunk, around.site.line, message)
    return LuaError(message)


def bad_argument(position: int, message: bytes) -> LuaError:
    """Return the error of a library function about one of its arguments."""
    around = levels(sys._getframe(1))
    next(around, None)
    caller = next(around, None)
    name = b"?"
    if caller is not None and caller.site is not None and caller.site.called:
        name = caller.site.name or b"?"
        if caller.site.kind == b"method":
            position -= 1
            if not position:
                return LuaError(where(1) + b"calling '%b' on bad self (%b)" % (name, message))
    return LuaError(where(1) + b"bad argument #%d to '%b' (%b)" % (position, name, message))


def wrong_type(position: int, expected: bytes, value: Value) -> LuaError:
    """Return the error of a library function about the type of an argument."""
    return bad_argument(position, b"%b expected, got %b" % (expected, TYPE_NAMES[type(value)]))


def _failed_call(trace: TracebackType | None) -> TracebackType | None:
    """Return the innermost step of a traceback, but for the functions that only pass a call on."""
    found = None
    while trace is not None:
        if trace.tb_frame.f_code.co_name not in ("call_table", "invoke"):
            found = trace
        trace = trace.tb_next
    return found


def _legacy_failed_call(trace: TracebackType | None) -> TracebackType | None:
    """Do the same as release 0.3.0, which blames the outermost table that is called, and no coroutine."""
    while trace and trace.tb_next and trace.tb_next.tb_frame.f_code.co_name != "call_table":
        trace = trace.tb_next
    return trace


def not_callable(found: TypeError, is_legacy: bool) -> LuaError | None:
    """Return the error of calling something that is no function, if Python's error was that."""
    trace = (_legacy_failed_call if is_legacy else _failed_call)(found.__traceback__)
    if trace is None or trace.tb_frame.f_code.co_filename != GENERATED:
        return None
    frame = trace.tb_frame
    site: Site = frame.f_globals["sites"][trace.tb_lineno]
    if not site.called:
        return None
    value = frame.f_locals[site.called] if site.called in frame.f_locals else frame.f_globals[site.called]
    place = b"%b:%d: " % (frame.f_globals["chunk"], site.line)
    return LuaError(place + b"attempt to call " + described(site.kind, site.name, value))


def described(kind: bytes, name: bytes, value: Value) -> bytes:
    """Say what has a wrong type: `local 'x' (a nil value)`."""
    if kind:
        return b"%b '%b' (a %b value)" % (kind, name, TYPE_NAMES[type(value)])
    return b"a %b value" % TYPE_NAMES[type(value)]


def last_place(trace: TracebackType | None) -> tuple[bytes, int] | None:
    """Return source and line of the innermost function of Lua that an error came through."""
    place = None
    while trace is not None:
        frame = trace.tb_frame
        if frame.f_code.co_filename == GENERATED:
            place = frame.f_globals["source"], frame.f_globals["sites"][trace.tb_lineno].line
        trace = trace.tb_next
    return place
