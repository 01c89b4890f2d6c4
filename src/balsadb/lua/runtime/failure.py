"""Script errors, and the source positions in their messages.

No position is tracked at run time. It is recovered from the Python stack: each generated line has a `Site`,
and library functions are recognized by their code objects.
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
"""The code objects of all library functions, by which their stack frames are recognized."""


class LuaError(Exception):
    """An error that a script can catch."""

    def __init__(self, value: Value) -> None:
        self.value = value


class LimitExceeded(Exception):
    """A script exceeded a resource limit. This ends the script: `pcall` cannot catch the error."""

    def __init__(self, text: bytes) -> None:
        self.text = text


class LuaSyntaxError(Exception):
    """Source that does not compile, or a library that does not load."""

    def __init__(self, text: bytes) -> None:
        super().__init__(text.decode(errors="replace"))
        self.text = text


class Site(NamedTuple):
    """Debug information for one line of generated code."""

    line: int
    """The line number in the Lua source."""
    kind: bytes = b""
    """How the call on this line names its function: `local`, `global`, `field`, `method` or `upvalue`. Empty
    if the function has no name."""
    name: bytes = b""
    called: str = ""
    """Name of the Python variable that this line calls; empty if the line has no call."""
    tail: bool = False
    """Whether the call on this line is a Lua tail call."""


class Level(NamedTuple):
    """One level of the Lua call stack."""

    chunk: bytes = b"[C]"
    site: Site | None = None
    frame: FrameType | None = None


_LIBRARY_LEVEL: Final = Level()
_TAIL_LEVEL: Final = Level(b"(tail call)")


def site_of(frame: FrameType) -> Site:
    """Return the debug information for the line that a frame of generated code is executing."""
    site: Site = frame.f_globals["sites"][frame.f_lineno]
    return site


def levels(frame: FrameType | None) -> Iterator[Level]:
    """Yield the levels of the Lua call stack, innermost first."""
    in_lua = False
    while frame is not None:
        code = frame.f_code
        if code.co_filename == GENERATED:
            site = site_of(frame)
            if in_lua and site.tail:
                yield _TAIL_LEVEL  # in Lua, the tail call replaced this frame
            else:
                yield Level(frame.f_globals["chunk"], site, frame)
            in_lua = True
        elif code in LIBRARY:
            yield _LIBRARY_LEVEL
            in_lua = False
        frame = frame.f_back


def where(level: int) -> bytes:
    """Return the `chunk:line: ` prefix for a stack level. Level 0 is the running library function."""
    for number, found in enumerate(levels(sys._getframe(1))):
        if number == level:
            return b"%b:%d: " % (found.chunk, found.site.line) if found.site else b""
    return b""


def error(message: bytes) -> LuaError:
    """Return an error for the running library function to raise, prefixed with its caller's position."""
    return LuaError(where(1) + message)


def runtime_error(message: bytes) -> LuaError:
    """Return the error for a failed Lua operation, prefixed with `chunk:line:` if Lua code is running."""
    around = next(levels(sys._getframe(1)), None)
    if around is not None and around.site is not None:
        message = b"%b:%d: %b" % (around.chunk, around.site.line, message)
    return LuaError(message)


def bad_argument(position: int, message: bytes) -> LuaError:
    """Return Lua's "bad argument" error for the running library function."""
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
    """Return the "bad argument" error for an argument of the wrong type."""
    return bad_argument(position, b"%b expected, got %b" % (expected, TYPE_NAMES[type(value)]))


def _failed_call(trace: TracebackType | None) -> TracebackType | None:
    """Return the innermost entry of a traceback, skipping the wrappers that only forward a call."""
    found = None
    while trace is not None:
        if trace.tb_frame.f_code.co_name not in ("call_table", "invoke"):
            found = trace
        trace = trace.tb_next
    return found


def _legacy_failed_call(trace: TracebackType | None) -> TracebackType | None:
    """Return the traceback entry of a failed call as release 0.3.0 chose it.

    That is the innermost frame, or the caller of the first `__call` metamethod if there is one. It decides
    the text of the error, which must be the same on nodes of both releases.
    """
    while trace and trace.tb_next and trace.tb_next.tb_frame.f_code.co_name != "call_table":
        trace = trace.tb_next
    return trace


def not_callable(found: TypeError, is_legacy: bool) -> LuaError | None:
    """Return Lua's "attempt to call" error if `found` came from calling a non-function; otherwise None."""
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
    """Describe a value for a type error, such as `local 'x' (a nil value)`."""
    if kind:
        return b"%b '%b' (a %b value)" % (kind, name, TYPE_NAMES[type(value)])
    return b"a %b value" % TYPE_NAMES[type(value)]


def last_place(trace: TracebackType | None) -> tuple[bytes, int] | None:
    """Return the chunk name and line of the innermost Lua function in a traceback."""
    place = None
    while trace is not None:
        frame = trace.tb_frame
        if frame.f_code.co_filename == GENERATED:
            place = frame.f_globals["source"], frame.f_globals["sites"][trace.tb_lineno].line
        trace = trace.tb_next
    return place and (place[0].partition(b"\0")[0], place[1])
