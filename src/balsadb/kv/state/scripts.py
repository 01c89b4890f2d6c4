"""The scripts that the cluster knows by their SHA-1.

Scripts are replicated state, so EVALSHA works on every node once a script was loaded or run through any node.
FLUSHALL keeps the scripts. When the cache is full, the oldest script that EVAL added is evicted, or else the
oldest that SCRIPT LOAD added.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha1
from typing import Final

from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.limits import STEPS_MAX
from balsadb.lua.script import Script
from balsadb.protocol.errors import NOT_IN_SCRIPT, CommandFailed
from balsadb.protocol.limits import CURRENT, LEGACY, SCRIPTS_MAX
from balsadb.protocol.reply import ErrorReply

LINES_MAX: Final = 32
LINE_BYTES_MAX: Final = 1_024
"""Limits on `redis.log`: `LINES_MAX` lines are buffered, and each is truncated to this many bytes."""
COMPILED_LINES_MAX: Final = 1_000_000
"""Lines of generated Python that a process keeps for scripts, and again for libraries: about 150 MiB. The
limits on sources don't bound them, since dense Lua takes over 100 times its size when it is compiled."""
_TRIAL_BYTES_MAX: Final = 1_024
"""Size of the longest script that a dry run compiles. Compiling a longer one would exceed the dry run's work
limit, so every dry run of that script would start to compile it and never finish."""
_FULL: Final = ErrorReply(
    b"ERR the cluster keeps %d scripts of %d bytes together at most; use SCRIPT FLUSH"
    % (SCRIPTS_MAX, LEGACY.scripts_bytes)
)


class Scripts:
    """The script cache: sources by SHA-1, oldest first."""

    def __init__(self) -> None:
        self._sources: dict[bytes, tuple[bytes, bool]] = {}
        """By SHA-1: the source, and whether it was added by SCRIPT LOAD."""
        self._size = 0
        self._compiled: dict[bytes, Script] = {}
        """Scripts that this process has compiled, by SHA-1. Not replicated."""
        self._read: dict[bytes, Script] = {}
        """Recently sent scripts, compiled, by source text. A lookup here is faster than computing the SHA-1.
        Not replicated."""
        self._read_size = 0
        self._compiled_lines = 0
        """Lines that were generated since both caches of compiled scripts were last emptied."""
        self.is_trial = False
        """True for the copy that a dry run uses."""
        self.origin: Scripts | None = None
        """In the copy for a read view, the node's own cache, which compiles, counts and logs for it."""
        self.steps = 0
        """Lua steps run by scripts and functions since the node last collected this count. Not replicated."""
        self.last_steps = 0
        """The steps of the last script that ran with this cache, and not with a copy. Not replicated."""
        self.lines: list[tuple[int, bytes]] = []
        """(level, text) of the `redis.log` lines that the node has not collected yet. Not replicated."""

    def log(self, level: int, text: bytes) -> None:
        """Buffer a `redis.log` line for the node's event log, unless the buffer is full."""
        if self.origin is not None:
            self.origin.log(level, text)
        elif len(self.lines) < LINES_MAX:
            self.lines.append((level, text[:LINE_BYTES_MAX]))

    def count_steps(self, steps: int) -> None:
        """Add the steps of a script that has ended to the node's count."""
        self.last_steps = steps
        counter = self if self.origin is None else self.origin
        counter.steps += steps

    def take_steps(self) -> int:
        """Return how many Lua interpreter steps scripts have run since the last call."""
        steps, self.steps = self.steps, 0
        return steps

    def take_lines(self) -> Sequence[tuple[int, bytes]]:
        """Return the `redis.log` lines that scripts have written since the last call, as (level, text)."""
        if not self.lines:
            return ()
        lines, self.lines = self.lines, []
        return lines

    def for_trial(self) -> Scripts:
        """Return a copy for the dry run of a command during prefetching. Compiled scripts are shared."""
        other = Scripts()
        other._sources, other._size = self._sources.copy(), self._size
        other._compiled, other._read = self._compiled, self._read
        other.is_trial = True
        return other

    def for_view(self) -> Scripts:
        """Return a copy for a read view, which keeps the scripts that the cluster knows now."""
        other = Scripts()
        other._sources = self._sources.copy()
        other._size = self._size
        other.origin = self
        return other

    def __len__(self) -> int:
        """Return the number of scripts."""
        return len(self._sources)

    def __contains__(self, sha: bytes) -> bool:
        """Tell whether the script with a SHA-1 is in the cache."""
        return sha in self._sources

    def longest(self, word: bytes) -> int:
        """Return the most Lua steps that a script, given by source or SHA-1, has taken in one run on this
        node.

        A script that has not run yet counts as `STEPS_MAX`.
        """
        script = self._read.get(word) or self._compiled.get(word)
        return STEPS_MAX if script is None or not script.longest else script.longest

    def read(self, source: bytes, host: Host) -> Script:
        """Return the compiled script for a source. Raises LuaSyntaxError."""
        if self.origin is not None:
            return self.origin.read(source, host)
        script = self._read.get(source)
        if script is None or script.is_legacy != host.is_legacy():
            sha = sha1(source, usedforsecurity=False).hexdigest().encode()
            script = self._compiled.get(sha)
            if script is None or script.is_legacy != host.is_legacy():
                script = self._compile(source, host)
            self._read_size += len(source)
            if len(self._read) >= SCRIPTS_MAX or self._read_size > CURRENT.scripts_bytes:
                self._read, self._read_size = {}, len(source)
            self._read[source] = script
        return script

    def find(self, sha: bytes, host: Host) -> Script | None:
        """Return the compiled script for a SHA-1, or None. Raises LuaSyntaxError."""
        if sha not in self._sources:
            # Only the replicated script cache (`_sources`) decides whether a script exists. This node's cache
            # of compiled scripts (`_compiled`) may also hold a script that only a dry run added. Finding the
            # script there would make EVALSHA succeed on this node and fail on the others.
            return None
        script = self._compiled.get(sha)
        if script is None or script.is_legacy != host.is_legacy():
            source = self._sources[sha][0]
            if self.origin is not None:
                return self.origin.find(sha, host) or self.origin.read(source, host)
            script = self._compile(source, host)
            if sha in self._sources:  # it may have been evicted while a long read compiled it
                self._compiled[sha] = script
        return script

    def _compile(self, source: bytes, host: Host) -> Script:
        if self.is_trial and len(source) > _TRIAL_BYTES_MAX:
            raise CommandFailed(NOT_IN_SCRIPT)  # too long to compile in a dry run; any error ends that run
        script = Script(source, host)
        self._compiled_lines += script.lines
        if self._compiled_lines > COMPILED_LINES_MAX:
            self._compiled, self._read, self._read_size, self._compiled_lines = {}, {}, 0, script.lines
        return script

    def add(self, source: bytes, loaded: bool, host: Host) -> Script:
        """Compile and cache a script. Raises LuaSyntaxError.

        Below feature level 4, loaded scripts are not evicted, and a full cache raises CommandFailed.
        """
        script = self.read(source, host)
        sha = script.sha
        former = self._sources.get(sha)
        if former is None:
            self._make_room(len(source), host.is_legacy())
            self._size += len(source)
        if former is None or (loaded and not former[1]):
            self._sources[sha] = source, loaded
        self._compiled[sha] = script
        return script

    def _make_room(self, size: int, is_legacy: bool) -> None:
        bytes_max = (LEGACY if is_legacy else CURRENT).scripts_bytes
        while len(self._sources) >= SCRIPTS_MAX or self._size + size > bytes_max:
            oldest = next((sha for sha, (_, stays) in self._sources.items() if not stays), None)
            if oldest is None:
                if is_legacy:
                    raise CommandFailed(_FULL)
                oldest = next(iter(self._sources))
            self._size -= len(self._sources.pop(oldest)[0])
            self._compiled.pop(oldest, None)

    def clear(self) -> None:
        """Remove all scripts."""
        self._sources, self._compiled, self._size = {}, {}, 0

    def plain(self) -> tuple[tuple[bytes, bool], ...]:
        """Return each cached script's source and whether SCRIPT LOAD added it, as input for `load`."""
        return tuple(self._sources.values())

    def load(self, plain: tuple[tuple[bytes, bool], ...]) -> None:
        """Replace the script cache with scripts that were saved earlier with the method `plain`."""
        self.clear()
        for source, loaded in plain:
            self._sources[sha1(source, usedforsecurity=False).hexdigest().encode()] = source, loaded
            self._size += len(source)
