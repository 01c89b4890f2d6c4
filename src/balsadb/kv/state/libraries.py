"""The libraries of functions that FCALL runs.

Libraries are replicated state, so one that is loaded through any node is known to all. FLUSHALL keeps them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.state.scripts import COMPILED_LINES_MAX
from balsadb.lua import Host, Kept, Library
from balsadb.lua.execution import Program
from balsadb.lua.functions import split_library
from balsadb.lua.runtime.limits import STEPS_MAX
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import LIBRARIES_MAX
from balsadb.protocol.reply import ErrorReply

_FUNCTION_BYTES: Final = 32
"""Bytes that a function counts towards `Limits.libraries_bytes`, besides its name and description."""


def libraries_full(bytes_max: int) -> ErrorReply:
    """Return the error reply for exceeding the limit on the number or total size of function libraries."""
    text = b"ERR the cluster keeps %d libraries of %d bytes together at most; use FUNCTION DELETE"
    return ErrorReply(text % (LIBRARIES_MAX, bytes_max))


class Libraries:
    """An immutable set of libraries. A transaction builds a new set, which is adopted only if it commits."""

    def __init__(self, kept: tuple[Kept, ...] = (), read: dict[bytes, Library] | None = None) -> None:
        """`kept` are the stored libraries; `read` is this process's cache of compiled ones, by source."""
        self.kept = kept
        self._read = {one.source: read[one.source] for one in kept if one.source in read} if read else {}
        self._trim()
        self._owners = {function.name.lower(): one for one in kept for function in one.functions}
        """The library of each function, by lowercase function name."""

    def __contains__(self, name: bytes) -> bool:
        """Tell whether a library with this name exists."""
        return any(one.name == name for one in self.kept)

    @property
    def size(self) -> int:
        """What all libraries count towards `Limits.libraries_bytes`."""
        return sum([_size(one) for one in self.kept])

    def longest(self, function: bytes) -> int:
        """Return the most Lua steps that a function has taken in one run on this node. Compiles nothing.

        A function that has not run yet counts as `STEPS_MAX`, and one that does not exist as 0.
        """
        kept = self._owners.get(function.lower())
        if kept is None:
            return 0
        library = self._read.get(kept.source)
        return (0 if library is None else _function_of(library, function.lower()).longest) or STEPS_MAX

    def find(self, function: bytes, host: Host, compiles: bool = True) -> Program | None:
        """Return the named function; None if it is unknown, or needs compiling and `compiles` is False."""
        function = function.lower()
        kept = self._owners.get(function)
        if kept is None:
            return None
        library = self._read.get(kept.source)
        if library is None or library.is_legacy != host.is_legacy():
            if not compiles:
                return None
            library = self._read[kept.source] = Library(kept.source, host, kept)
            self._trim()
        return _function_of(library, function)

    def _trim(self) -> None:
        """Drop the oldest compiled libraries, if they take too much memory."""
        lines = sum([library.lines for library in self._read.values()])
        while lines > COMPILED_LINES_MAX:
            lines -= self._read.pop(next(iter(self._read))).lines

    def load(self, source: bytes, replace: bool, host: Host, bytes_max: int) -> tuple[bytes, Libraries]:
        """Compile a library; return its name and a new `Libraries` that includes it. Raises CommandFailed or
        LuaSyntaxError."""
        name, _ = split_library(source)
        if not replace and name in self:
            raise CommandFailed(ErrorReply(b"ERR Library '%b' already exists" % name))
        return name, self.join([Library(source, host)], True, bytes_max)

    def join(self, new: Sequence[Library], replace: bool, bytes_max: int) -> Libraries:
        """Return these libraries plus the `new` ones. Raises CommandFailed on a name conflict, unless
        `replace` allows it, or if a limit is exceeded."""
        known = set() if replace else {one.name for one in self.kept}
        for library in new:
            if library.kept.name in known:
                raise CommandFailed(ErrorReply(b"ERR Library %b already exists" % library.kept.name))
            known.add(library.kept.name)
        names = {library.kept.name for library in new}
        stay = [one for one in self.kept if one.name not in names]
        taken = {function.name.lower() for one in stay for function in one.functions}
        for library in new:
            for name in library.functions:
                if name.lower() in taken:
                    raise CommandFailed(ErrorReply(b"ERR Function %b already exists" % name))
                taken.add(name.lower())
        kept = (*stay, *(library.kept for library in new))
        if len(kept) > LIBRARIES_MAX or sum(map(_size, kept)) > bytes_max:
            raise CommandFailed(libraries_full(bytes_max))
        return Libraries(kept, {**self._read, **{library.kept.source: library for library in new}})

    def without(self, name: bytes) -> Libraries:
        """Return a copy of these libraries without the named one."""
        return Libraries(tuple(one for one in self.kept if one.name != name), self._read)


def _function_of(library: Library, function: bytes) -> Program:
    return next(found for name, found in library.functions.items() if name.lower() == function)


def _size(kept: Kept) -> int:
    texts = sum(len(function.name) + len(function.description or b"") for function in kept.functions)
    return len(kept.source) + texts + _FUNCTION_BYTES * len(kept.functions)
