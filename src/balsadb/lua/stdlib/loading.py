"""`loadstring` and `load`."""

from __future__ import annotations

from balsadb.lua.runtime.failure import LuaSyntaxError, error
from balsadb.lua.runtime.holders import holding
from balsadb.lua.runtime.operations import call, first
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import ABSENT, Value
from balsadb.lua.stdlib import arguments


def _load(run: Run, source: bytes, name: bytes) -> Value:
    try:
        return run.load(run, source, name)
    except LuaSyntaxError as failed:
        return None, failed.text


def loadstring(run: Run, source: Value = ABSENT, name: Value = ABSENT, *_: Value) -> Value:
    text = arguments.string(1, source)
    return _load(run, text, arguments.string(2, name, text))


@holding("parts")
def load(run: Run, reader: Value = ABSENT, name: Value = ABSENT, *_: Value) -> Value:
    chunk = arguments.string(2, name, b"=(load)")
    arguments.function(1, reader)
    parts: list[bytes] = []
    while True:
        part = first(call(run, reader))
        if part is None or part == b"":
            return _load(run, b"".join(parts), chunk)
        if type(part) not in (bytes, float):
            return None, error(b"reader function must return a string").value
        parts.append(arguments.string(1, part))
