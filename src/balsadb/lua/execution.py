"""Runs a function of Lua for a client."""

from __future__ import annotations

import sys
from typing import Any, Final

from balsadb.lua.compiler.generated import Globals
from balsadb.lua.compiler.loader import Chunk
from balsadb.lua.runtime.failure import LimitExceeded, LuaError, last_place
from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.limits import ITEM_STEPS, LINE_STEPS, SOURCE_STEPS, STEPS_MAX
from balsadb.lua.runtime.numbers import to_string
from balsadb.lua.runtime.replies import to_reply
from balsadb.lua.runtime.run import FRAMES_MAX, Run
from balsadb.lua.runtime.values import TABLES, Function, GlobalTable, get
from balsadb.lua.stdlib import coroutines
from balsadb.lua.stdlib.base import caught, plain_text
from balsadb.lua.stdlib.environment import SCRIPT


class ScriptError(Exception):
    """A script that has ended with an error. Nothing that it has written may stay."""

    def __init__(self, text: bytes) -> None:
        super().__init__(text.decode(errors="replace"))
        self.text = text
        """Of the reply: code and message."""


MISTAKES: Final = ArithmeticError, AttributeError, LookupError, TypeError, ValueError
"""What a bug in the interpreter or in a command ends in. A legacy run makes an error reply of it. Others let
it pass: it may be this node's alone, and then the node must not decide by itself what the script did."""
_get_recursion_limit: Final = sys.getrecursionlimit
_set_recursion_limit: Final = sys.setrecursionlimit


def mistake_text(error: Exception) -> bytes:
    """Return the reply for one of `MISTAKES`."""
    return b"ERR the interpreter has failed with %b; nothing was done" % type(error).__name__.encode()


class Program:
    """What was read, and can run any number of times: a script, or a function of a library."""

    flags: frozenset[bytes] | None = None
    """What it says about itself; None for a script that says nothing."""
    steps = 0
    """What its last run has taken, with the items that its commands looked at,"""
    longest = 0
    """and the longest one in this process."""

    def __init__(self) -> None:
        self.commands: dict[bytes, Any] = {}
        """What the host has found under the names of the program's commands."""

    def run(self, host: Host, keys: list[bytes], arguments: list[bytes], steps: int = STEPS_MAX) -> Any:
        """Return its reply. Raises ScriptError."""
        run, limit = Run(host, steps), _get_recursion_limit()
        _set_recursion_limit(limit + FRAMES_MAX)  # however deep the caller is
        try:
            return self.execute(run, keys, arguments)
        except MISTAKES as error:
            if not run.is_legacy:
                raise
            raise ScriptError(mistake_text(error)) from error
        finally:
            _set_recursion_limit(limit)
            self.steps = steps - run.steps + ITEM_STEPS * run.looked
            if self.steps > self.longest:
                self.longest = self.steps

    def execute(self, run: Run, keys: list[bytes], arguments: list[bytes]) -> Any:
        """Return the reply of one run. Raises ScriptError."""
        raise NotImplementedError


def execute(run: Run, function: Function, name: bytes) -> Any:
    """Call a function and return its reply. Raises ScriptError, which gives the function this name."""
    # It is raised behind the others, or they would keep all that the script had.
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
    """Return code and message of an error that no script has caught."""
    value = caught(run, error)
    text = to_string(get(value, b"err")) if type(value) in TABLES else None
    if text is None:
        # Not what a metamethod says, which may raise an error again.
        text = b"ERR " + (value if type(value) is bytes else plain_text(run, value))
    return text.partition(b"\0")[0].strip(b"\r\n")


def give_globals(run: Run, known: Globals) -> None:
    """Let a script treat the global variables as a table."""
    run.load, run.suspend = _load, coroutines.yield_
    words = {name: getattr(run, place.removeprefix("run.")) for name, place in known.words.items()}
    run.environment = GlobalTable({**known.constants, **words})
    dict.__setitem__(run.environment, b"_G", run.environment)


def _load(run: Run, source: bytes, name: bytes) -> Function:
    """Return a text that a script has made as a function."""
    run.spend(len(source) * SOURCE_STEPS)
    chunk = Chunk(source, name, SCRIPT, is_loaded=True)
    run.spend(chunk.lines * LINE_STEPS)
    return chunk.main()
