"""Compiles a chunk of Lua source into a Python function."""

from __future__ import annotations

import sys
import weakref
from typing import Any, Final

from balsadb.lua.compiler.generated import Globals, Module
from balsadb.lua.compiler.generator import write_module
from balsadb.lua.compiler.pacer import Pacer
from balsadb.lua.compiler.parser import Parser
from balsadb.lua.runtime.failure import GENERATED, LuaSyntaxError, Site
from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.limits import LEGACY_SOURCE_BYTES_MAX, SOURCE_BYTES_MAX
from balsadb.lua.runtime.support import NAMESPACE
from balsadb.lua.runtime.values import Function

_FRAMES_MAX: Final = 10_000
"""Added to the recursion limit while compiling: each nesting level of the source takes several frames."""
_CHANGING: Final = frozenset((b"_G", b"coroutine", b"getfenv", b"load", b"loadstring", b"setfenv"))
"""Globals through which a script can change its environment or use coroutines. If a script names one, its
globals are looked up at run time, and each of its functions also gets a generator version."""
_NAME_BYTES_MAX: Final = 60
"""Maximum length of a chunk name in error messages, as in Lua."""


class Chunk:
    """A compiled chunk of Lua source."""

    def __init__(
        self,
        source: bytes,
        full_name: bytes,
        known: Globals,
        host: Host,
        outermost: Globals | None = None,
        is_loaded: bool = False,
    ) -> None:
        """Compile `source`. Raises LuaSyntaxError.

        `host` may suspend the compilation, and tells which limits and step counts apply.
        `outermost` has the globals of the top level, if they differ from those inside functions. `is_loaded`
        marks a chunk from `load` or `loadstring`.
        """
        name = shown_name(full_name)
        most = LEGACY_SOURCE_BYTES_MAX if host.is_legacy() else SOURCE_BYTES_MAX
        if len(source) > most:
            raise LuaSyntaxError(b"%b:1: chunk has more than %d bytes" % (name, most))
        pacer = Pacer(host)
        sys.setrecursionlimit(sys.getrecursionlimit() + _FRAMES_MAX)
        try:
            parser = Parser(source, name, pacer)
            main = parser.parse()
            are_fixed = not is_loaded and not parser.globals.keys() & _CHANGING
            items = frozenset(
                name for name in known.words if are_fixed and parser.items[name] == parser.globals[name]
            )
            module = Module(known, are_fixed, items, pacer, host.is_legacy())
            write_module(module, main, outermost or known, name)
            self.lines = len(module.lines)
            """The number of generated Python lines."""
            self._codes = [compile(text, GENERATED, "exec", dont_inherit=True) for text in module.parts()]
        finally:
            # Subtract this compilation's increase from the recursion limit instead of restoring the old
            # value: other scripts may have changed the limit while this compilation was suspended.
            sys.setrecursionlimit(sys.getrecursionlimit() - _FRAMES_MAX)
        self.are_fixed = module.are_fixed
        self.items = {name: parser.longest[name] for name in items}
        """Maps KEYS and ARGV to the highest index used, if the script reads them only with constant
        indexes."""
        sites = (Site(0), *(site for _, _, site in module.lines))
        self._namespace: dict[str, Any] = {**NAMESPACE, **module.values, "chunk": name}
        self._namespace |= {"source": full_name, "sites": sites}
        self._main = None
        if self.are_fixed:
            self._main = self._make()
            # The functions and their namespace are a reference cycle, and a node never collects an old one.
            weakref.finalize(self, self._main.__globals__.clear).atexit = False

    def main(self) -> Function:
        """Return the chunk's top-level function; a new one each time if the chunk can change its globals.

        Otherwise the function works only as long as the chunk exists.
        """
        return self._main or self._make()

    def _make(self) -> Function:
        namespace = self._namespace.copy()
        for code in self._codes:
            exec(code, namespace)
        main: Function = namespace["main"]
        return main


def shown_name(name: bytes) -> bytes:
    """Return a chunk name as error messages show it. A loaded string appears as `[string "..."]`."""
    name = name.partition(b"\0")[0]
    if name.startswith((b"=", b"@")):
        is_long = len(name) > _NAME_BYTES_MAX - 8
        if name.startswith(b"="):
            return name[1:_NAME_BYTES_MAX]
        return b"..." + name[8 - _NAME_BYTES_MAX :] if is_long else name[1:]
    room = _NAME_BYTES_MAX - len(b' [string "..."] ') - 1
    line = name.splitlines()[0] if name else b""
    if line != name or len(line) > room:
        line = line[:room] + b"..."
    return b'[string "%b"]' % line
