"""The scripts that the cluster knows by their SHA-1.

They are part of the replicated state, so EVALSHA works on every node once a script was loaded or run on
one. FLUSHALL leaves them. Those that EVAL has brought make room for others when there are too many; those
of SCRIPT LOAD stay.
"""

from __future__ import annotations

from hashlib import sha1
from typing import Final

from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.limits import SCRIPTS_BYTES_MAX, SCRIPTS_MAX
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.lua.runtime.limits import STEPS_MAX
from balsadb.lua.script import Script

LINES_MAX: Final = 32
LINE_BYTES_MAX: Final = 1_024
"""Of `redis.log`: how many lines of an entry are kept, and how much of each."""
_FULL: Final = ErrorReply(
    b"ERR the cluster keeps %d scripts of %d bytes together at most; use SCRIPT FLUSH"
    % (SCRIPTS_MAX, SCRIPTS_BYTES_MAX)
)


class Scripts:
    """Sources by name, the oldest first."""

    def __init__(self) -> None:
        self._sources: dict[bytes, tuple[bytes, bool]] = {}
        """By SHA-1: the source, and whether SCRIPT LOAD has brought it."""
        self._size = 0
        self._compiled: dict[bytes, Script] = {}
        """Those that this process has run. No part of the state."""
        self._read: dict[bytes, Script] = {}
        """Those that clients have sent lately, by their text, which is found sooner than its SHA-1. No part
        of the state."""
        self._read_size = 0
        self.steps = 0
        """What scripts and functions have taken since a node has looked. No part of the state, either."""
        self.lines: list[tuple[int, bytes]] = []
        """Nor is what they have given to `redis.log` since then, each with its level."""

    def log(self, level: int, text: bytes) -> None:
        """Keep a line for the node's event log, unless there are many."""
        if len(self.lines) < LINES_MAX:
            self.lines.append((level, text[:LINE_BYTES_MAX]))

    def for_trial(self) -> Scripts:
        """Return the same scripts for a command that is only tried out. What was compiled is shared."""
        other = Scripts()
        other._sources, other._size = self._sources.copy(), self._size
        other._compiled, other._read = self._compiled, self._read
        return other

    def __len__(self) -> int:
        """Return how many there are."""
        return len(self._sources)

    def __contains__(self, sha: bytes) -> bool:
        """Tell whether a script is known."""
        return sha in self._sources

    def longest(self, word: bytes) -> int:
        """Return how many steps a script has taken at most, given by its text or SHA-1; one that has not run
        may take all."""
        script = self._read.get(word) or self._compiled.get(word)
        return STEPS_MAX if script is None or not script.longest else script.longest

    def read(self, source: bytes) -> Script:
        """Return a script that a client has sent, ready to run. Raises LuaSyntaxError."""
        script = self._read.get(source)
        if script is None:
            sha = sha1(source, usedforsecurity=False).hexdigest().encode()
            script = self._compiled.get(sha) or Script(source)
            self._read_size += len(source)
            if len(self._read) >= SCRIPTS_MAX or self._read_size > SCRIPTS_BYTES_MAX:
                self._read, self._read_size = {}, len(source)
            self._read[source] = script
        return script

    def find(self, sha: bytes) -> Script | None:
        """Return a script that is known, ready to run. Raises LuaSyntaxError."""
        if sha not in self._sources:
            return None  # it may be compiled all the same: `for_trial`
        script = self._compiled.get(sha)
        if script is None:
            script = self._compiled[sha] = Script(self._sources[sha][0])
        return script

    def add(self, source: bytes, loaded: bool) -> Script:
        """Take a script, which must be one. Raises LuaSyntaxError, or CommandFailed when there is no room."""
        script = self.read(source)
        sha = script.sha
        former = self._sources.get(sha)
        if former is None:
            self._make_room(len(source), loaded)
            self._size += len(source)
        if former is None or (loaded and not former[1]):
            self._sources[sha] = source, loaded
        self._compiled[sha] = script
        return script

    def _make_room(self, size: int, loaded: bool) -> None:
        while len(self._sources) >= SCRIPTS_MAX or self._size + size > SCRIPTS_BYTES_MAX:
            oldest = next((sha for sha, (_, stays) in self._sources.items() if not stays), None)
            if oldest is None:
                raise CommandFailed(_FULL)
            self._size -= len(self._sources.pop(oldest)[0])
            self._compiled.pop(oldest, None)

    def clear(self) -> None:
        """Forget all."""
        self._sources, self._compiled, self._size = {}, {}, 0

    def plain(self) -> tuple[tuple[bytes, bool], ...]:
        """Return what `load` takes."""
        return tuple(self._sources.values())

    def load(self, plain: tuple[tuple[bytes, bool], ...]) -> None:
        """Be as `plain` says."""
        self.clear()
        for source, loaded in plain:
            self._sources[sha1(source, usedforsecurity=False).hexdigest().encode()] = source, loaded
            self._size += len(source)
