"""Function libraries (FUNCTION LOAD) and their functions (FCALL).

A library's top-level code runs again for every call, and registers its functions again. So changes to
upvalues don't outlive a call, on any node. Redis, in contrast, keeps such changes in the memory of one
server.
"""

from __future__ import annotations

import re
import sys
from typing import Any, Final

from balsadb.lua.compiler.loader import Chunk
from balsadb.lua.execution import (
    INTERNAL_ERRORS,
    Program,
    error_text,
    execute,
    give_globals,
    internal_error_text,
)
from balsadb.lua.runtime.arrays import array
from balsadb.lua.runtime.failure import LimitExceeded, LuaError, LuaSyntaxError
from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.limits import STEPS_MAX
from balsadb.lua.runtime.records import Described, Kept
from balsadb.lua.runtime.replies import error_table
from balsadb.lua.runtime.run import FRAMES_MAX, Run
from balsadb.lua.runtime.values import Value
from balsadb.lua.script import shebang
from balsadb.lua.stdlib.environment import FUNCTION, LOADING
from balsadb.lua.stdlib.registration import FLAGS, NAME, NAME_ERROR, Registered

_TIMEOUT: Final = b"ERR FUNCTION LOAD timeout: the library took more than %d steps to load" % STEPS_MAX
_QUOTED: Final = re.compile(rb"""(["'])([^"'\\]*)\1(?=\s|$)""")


class Library:
    """A compiled function library."""

    def __init__(self, source: bytes, host: Host | None = None, kept: Kept | None = None) -> None:
        """Compile a library. Unless its stored form `kept` is given, also run it to find its functions.

        `host` may suspend the compilation and the run. Raises LuaSyntaxError with the error reply's text.
        """
        host = host or Host()
        self.is_legacy = host.is_legacy()
        """Whether the library was compiled for a feature level below 4. Must match the host that runs it."""
        name, text = split_library(source)
        try:
            self._chunk = Chunk(text, b"@user_function", FUNCTION, host, LOADING)
        except LuaSyntaxError as error:
            raise LuaSyntaxError(b"ERR Error compiling function: " + error.text) from None
        self.lines = self._chunk.lines
        self.kept = kept or Kept(name, source, self._describe(host))
        self.functions = {each.name: LibraryFunction(self._chunk, each) for each in self.kept.functions}

    def _describe(self, host: Host) -> tuple[Described, ...]:
        """Run the library's top-level code, and return its functions' metadata. Raises LuaSyntaxError."""
        run = Run(host)
        sys.setrecursionlimit(sys.getrecursionlimit() + FRAMES_MAX)
        try:
            found = _register(self._chunk, run)
        except LimitExceeded:
            raise LuaSyntaxError(_TIMEOUT) from None
        except (LuaError, TypeError) as error:
            raise LuaSyntaxError(b"ERR Error registering functions: " + error_text(run, error)) from None
        except INTERNAL_ERRORS as error:
            if not run.is_legacy:
                raise
            raise LuaSyntaxError(internal_error_text(error)) from error
        finally:
            sys.setrecursionlimit(sys.getrecursionlimit() - FRAMES_MAX)
        if not found:
            raise LuaSyntaxError(b"ERR No functions registered")
        described = [
            Described(name, one.description, tuple(flag for flag in FLAGS if flag in one.flags))
            for name, one in found.items()
        ]
        return tuple(described)


def _register(chunk: Chunk, run: Run) -> dict[bytes, Registered]:
    """Run a library's top-level code, and return the functions that it registers, by name.

    Raises the same exceptions as a running script.
    """
    found: dict[bytes, Registered] = {}
    run.registered = found
    if not chunk.are_fixed:
        give_globals(run, LOADING)
    chunk.main()(run)
    run.registered = None
    run.functions = found
    if not chunk.are_fixed:
        give_globals(run, FUNCTION)
    return found


class LibraryFunction(Program):
    """A function of a library, as FCALL runs it."""

    def __init__(self, chunk: Chunk, described: Described) -> None:
        super().__init__()
        self.flags = frozenset(described.flags)
        self.described = described
        self._chunk = chunk

    def execute(self, run: Run, keys: list[bytes], arguments: list[bytes]) -> Any:
        name = self.described.name

        def call(run: Run) -> Value:
            found = _register(self._chunk, run)
            # The library's top-level code may register different functions than it did at FUNCTION LOAD.
            if name not in found and not run.is_legacy:
                raise LuaError(error_table(b"ERR Function not found"))
            return found[name].function(run, array(run, [*keys]), array(run, [*arguments]))

        return execute(run, call, name)


def split_library(source: bytes) -> tuple[bytes, bytes]:
    """Split a library's source into the name in its `#!lua name=mylib` line and the code after that line.

    Raises LuaSyntaxError.
    """
    if not source.startswith(b"#!"):
        raise LuaSyntaxError(b"ERR Missing library metadata")
    found = shebang(source)
    if found is None:
        raise LuaSyntaxError(b"ERR Invalid library metadata")
    (engine, *words), text = found
    name = None
    for word in words:
        if not word.lower().startswith(b"name="):
            raise LuaSyntaxError(b"ERR Invalid metadata value given: " + word)
        if name is not None:
            raise LuaSyntaxError(b"ERR Invalid metadata value, name argument was given multiple times")
        name = _QUOTED.sub(rb"\2", word[5:])
    if name is None:
        raise LuaSyntaxError(b"ERR Library name was not given")
    if NAME.fullmatch(name) is None:
        raise LuaSyntaxError(NAME_ERROR)
    if engine.lower() != b"#!lua":
        raise LuaSyntaxError(b"ERR Engine '%b' not found" % engine[2:])
    return name, text
