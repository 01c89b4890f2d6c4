"""Runs a compiled script or library function, and turns its result or error into a reply."""

from __future__ import annotations

import sys
from typing import Any, Final

from balsadb.lua.compiler.generated import Globals
from balsadb.lua.compiler.loader import Chunk
from balsadb.lua.memory.limit import check_held
from balsadb.lua.runtime.failure import LimitExceeded, LuaError, last_place
from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.limits import (
    CHUNK_NAME_BYTES_MAX,
    ITEM_STEPS,
    LINE_STEPS,
    SOURCE_STEPS,
    STEPS_MAX,
    UNLIMITED_MEMORY,
)
from balsadb.lua.runtime.numbers import to_string
from balsadb.lua.runtime.replies import to_reply
from balsadb.lua.runtime.run import FRAMES_MAX, Run
from balsadb.lua.runtime.values import TABLES, Function, GlobalTable, get
from balsadb.lua.stdlib import coroutines
from balsadb.lua.stdlib.base import caught, plain_text
from balsadb.lua.stdlib.environment import SCRIPT


class ScriptError(Exception):
    """A script ended with an error. The caller must roll back the script's writes."""

    def __init__(self, text: bytes) -> None:
        super().__init__(text.decode(errors="replace"))
        self.text = text
        """The error reply: code and message."""


INTERNAL_ERRORS: Final = ArithmeticError, AttributeError, LookupError, TypeError, ValueError
"""Exceptions that indicate a bug in the interpreter or in a command. They normally propagate, because the bug
may affect only this node, which must not decide the script's result alone. Below feature level 4
(`Host.is_legacy`) they become an error reply instead."""
_check_held: Final = check_held
_get_recursion_limit: Final = sys.getrecursionlimit
_set_recursion_limit: Final = sys.setrecursionlimit


def internal_error_text(error: Exception) -> bytes:
    """Return the error reply for one of `INTERNAL_ERRORS`."""
    return b"ERR the interpreter has failed with %b; nothing was done" % type(error).__name__.encode()


class Program:
    """Compiled code that can run any number of times: a script, or a function of a library."""

    flags: frozenset[bytes] | None = None
    """The declared flags, such as `no-writes`; None for a script without a shebang line."""
    steps = 0
    """The steps that the last run used, plus `ITEM_STEPS` for each element that its commands read. Read it
    at once: several runs may be under way."""
    longest = 0
    """The highest step count of any run of this program that this process has finished."""

    def __init__(self) -> None:
        self.commands: dict[bytes, Any] = {}
        """The host's cache of command lookups for this program, keyed by command name."""

    def run(
        self,
        host: Host,
        keys: list[bytes],
        arguments: list[bytes],
        steps: int = STEPS_MAX,
        memory: int = UNLIMITED_MEMORY,
    ) -> Any:
        """Run the program and return its reply. Raises ScriptError."""
        run = Run(host, steps, memory, _check_held)
        # Raise the recursion limit, so that the script's result never depends on the caller's stack depth.
        _set_recursion_limit(_get_recursion_limit() + FRAMES_MAX)
        is_aborted = False
        try:
            return self.execute(run, keys, arguments)
        except INTERNAL_ERRORS as error:
            if not run.is_legacy:
                raise
            raise ScriptError(internal_error_text(error)) from error
        except BaseException as stop:
            is_aborted = not isinstance(stop, Exception)
            raise
        finally:
            # Subtract this run's increase from the recursion limit instead of restoring the old value: in the
            # simulator, other nodes' scripts may have changed the limit while this run was suspended.
            _set_recursion_limit(_get_recursion_limit() - FRAMES_MAX)
            self.steps = run.steps_used + ITEM_STEPS * run.looked
            if self.steps > self.longest and not is_aborted:
                self.longest = self.steps

    def execute(self, run: Run, keys: list[bytes], arguments: list[bytes]) -> Any:
        """Return the reply of one run. Raises ScriptError."""
        raise NotImplementedError


def execute(run: Run, function: Function, name: bytes) -> Any:
    """Call a Lua function and return its reply. Raises ScriptError, whose text cites the script as `name`."""
    # ScriptError is raised outside the `except` clauses: a chained exception would keep the script's data
    # alive.
    try:
        value = function(run)
        if type(value) is tuple:
            value = value[0] if value else None
        return value if type(value) is bytes else to_reply(run, value)
    except LimitExceeded as error:
        text = error.text + b" script: " + name
    except (LuaError, TypeError) as error:
        place = last_place(error.__traceback__)
        text = error_text(run, error)
        if place is not None:
            text += b" script: %b, on %b:%d." % (name, *place)
    raise ScriptError(text)


def error_text(run: Run, error: LuaError | TypeError) -> bytes:
    """Return the code and message of the reply for an uncaught error."""
    value = caught(run, error)
    text = to_string(get(value, b"err")) if type(value) in TABLES else None
    if text is None:
        # Don't call `__tostring`, which could raise another error.
        text = b"ERR " + (value if type(value) is bytes else plain_text(run, value))
    return text.partition(b"\0")[0].strip(b"\r\n")


def give_globals(run: Run, known: Globals) -> None:
    """Build the table of global variables, for a script that accesses its environment dynamically."""
    run.load, run.suspend = _load, coroutines.yield_
    words = {name: getattr(run, place.removeprefix("run.")) for name, place in known.words.items()}
    run.environment = GlobalTable({**known.constants, **words})
    dict.__setitem__(run.environment, b"_G", run.environment)


def _load(run: Run, source: bytes, name: bytes) -> Function:
    """Compile source that a script passes to `load` or `loadstring`, and charge steps for it."""
    run.spend(len(source) * SOURCE_STEPS)
    if not run.host.counts_garbage():
        name = name[:CHUNK_NAME_BYTES_MAX]  # the chunk keeps it, and that counts as no memory
    chunk = Chunk(source, name, SCRIPT, run.host, is_loaded=True)
    run.spend(chunk.lines * LINE_STEPS)
    return chunk.main()
