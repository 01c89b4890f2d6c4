"""Scripts as EVAL runs them."""

from __future__ import annotations

from hashlib import sha1
from typing import Any, Final

from balsadb.lua.compiler.loader import Chunk
from balsadb.lua.execution import Program, execute, give_globals
from balsadb.lua.runtime.arrays import array
from balsadb.lua.runtime.failure import LuaSyntaxError
from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.run import Run
from balsadb.lua.stdlib.environment import SCRIPT
from balsadb.lua.stdlib.registration import FLAGS

_WHOLE: Final = -1


class Script(Program):
    """A compiled script, which can run any number of times."""

    def __init__(self, source: bytes, host: Host | None = None) -> None:
        """Compile the script, pausing when `host` says so. Raises LuaSyntaxError with the reply's text."""
        super().__init__()
        self.sha = sha1(source, usedforsecurity=False).hexdigest().encode()
        host = host or Host()
        self.is_legacy = host.is_legacy()
        """Whether the script was compiled for a feature level below 4. Must match the host that runs it."""
        self.flags, text = _flags(source)
        try:
            self._chunk = Chunk(text, b"@user_script", SCRIPT, host)
        except LuaSyntaxError as error:
            raise LuaSyntaxError(b"ERR Error compiling script (new function): " + error.text) from None
        self.lines = self._chunk.lines
        items = self._chunk.items
        self._keys_taken, self._arguments_taken = items.get(b"KEYS", _WHOLE), items.get(b"ARGV", _WHOLE)
        self._main = self._chunk.main() if self._chunk.are_fixed else None

    def execute(self, run: Run, keys: list[bytes], arguments: list[bytes]) -> Any:
        run.keys, run.arguments = (
            _words(run, keys, self._keys_taken),
            _words(run, arguments, self._arguments_taken),
        )
        if self._main is not None:
            return execute(run, self._main, self.sha)
        give_globals(run, SCRIPT)
        return execute(run, self._chunk.main(), self.sha)


def _words(run: Run, words: list[Any], taken: int) -> Any:
    """Return KEYS or ARGV in the form that the compiled script expects.

    That is a Lua table if `taken` is `_WHOLE`, and otherwise a Python list padded with nil to `taken` items.
    """
    if taken == _WHOLE:
        return array(run, words)
    return words if len(words) >= taken else words + [None] * (taken - len(words))


def shebang(source: bytes) -> tuple[list[bytes], bytes] | None:
    """Split a script into the words of its leading `#!` line and the Lua code after that line.

    The code starts with the `#!` line's newline, so that error messages have the script's line numbers.
    If there is no `#!` line, return an empty list and the whole script. If the `#!` line does not end with a
    newline, return None.
    """
    if not source.startswith(b"#!"):
        return [], source
    end = source.find(b"\n")
    return None if end < 0 else (source[:end].split(), source[end:])


def _flags(source: bytes) -> tuple[frozenset[bytes] | None, bytes]:
    """Return the flags of a first line like `#!lua flags=no-writes`, and the rest of the script."""
    found = shebang(source)
    if found is None:
        raise LuaSyntaxError(b"ERR Invalid script shebang")
    words, text = found
    if not words:
        return None, text
    if words[0] != b"#!lua":
        raise LuaSyntaxError(b"ERR Unexpected engine in script shebang: " + words[0])
    flags: set[bytes] = set()
    for word in words[1:]:
        if not word.startswith(b"flags="):
            raise LuaSyntaxError(b"ERR Unknown lua shebang option: " + word)
        for flag in word[6:].split(b","):
            if flag not in FLAGS:
                raise LuaSyntaxError(b"ERR Unexpected flag in script shebang: " + flag)
            flags.add(flag)
    return frozenset(flags), text
