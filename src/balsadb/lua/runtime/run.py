"""What one run of a script has: the client's words, what it may still use, and its own random numbers."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from balsadb.lua.runtime.failure import LimitExceeded, runtime_error
from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.limits import BYTES_A_STEP, DEPTH_MAX, ITEM_STEPS, REPLY_BYTES_MAX, STEPS_MAX
from balsadb.lua.runtime.values import Function, Table, Value

if TYPE_CHECKING:
    from balsadb.lua.stdlib.base import Walk
    from balsadb.lua.stdlib.coroutines import Coroutine
    from balsadb.lua.stdlib.json import Settings
    from balsadb.lua.stdlib.registration import Registered

FRAMES_MAX: Final = 12 * DEPTH_MAX + 1_000
"""Python frames that a run may take: twelve for a call of Lua at most, and a pattern or a command on top."""


class Notes:
    """What library functions remember during a run."""

    def __init__(self) -> None:
        self.names: dict[Value, int] = {}
        """The numbers that stand for addresses in texts."""
        self.patterns: set[bytes] = set()
        """The patterns that the script has paid for."""
        self.walks: dict[Table, Walk] = {}
        """The tables that `next` goes through."""
        self.json: Settings | None = None


class Run:
    """The first argument of every function."""

    load: Callable[[Run, bytes, bytes], Function]
    """Reads a text that the script has made."""
    suspend: Function
    """`coroutine.yield`, for scripts that may have coroutines."""
    keys: Table | list[bytes | None]
    """What a script calls KEYS,"""
    arguments: Table | list[bytes | None]
    """and ARGV. The functions of a library get both as arguments."""
    environment: Table
    """The global variables, for a script that may treat them as a table."""

    def __init__(self, host: Host, steps: int = STEPS_MAX) -> None:
        self.steps = self.steps_max = steps
        """What is left of them."""
        self.host = host
        self.depth = 0
        """Calls inside one another."""
        self.is_legacy = host.is_legacy()
        self.looked = 0
        """Items that its commands have looked at, unless it has paid steps for them."""
        self.answered = 0
        """Bytes of the strings in the reply."""
        self.resp3 = False
        """Whether the script has asked for replies as RESP3 has them."""
        self.random: int | None = None
        """State of the random numbers, once there was one."""
        self.coroutine: Coroutine | None = None
        """What runs now, if that is one."""
        self.registered: dict[bytes, Registered] | None = None
        """Functions of the library that loads, if one does."""
        self._notes: Notes | None = None

    def spend(self, steps: int) -> None:
        """Count steps that a library function takes."""
        self.steps -= steps
        if self.steps < 0:
            self.exhaust()

    def spend_bytes(self, size: int) -> None:
        """Count new memory."""
        self.steps -= size // BYTES_A_STEP
        if self.steps < 0:
            self.exhaust()

    def look(self, items: int) -> None:
        """Count items that a command has looked at. Its words and its reply may tell nothing of them."""
        self.looked += items
        if self.looked * ITEM_STEPS > self.steps_max:
            text = b"ERR script ended because its commands looked at more than %d elements; nothing was done"
            raise LimitExceeded(text % (self.steps_max // ITEM_STEPS))

    def answer(self, size: int) -> None:
        """Count strings of the reply."""
        self.answered += size
        if self.answered > REPLY_BYTES_MAX:
            raise LimitExceeded(b"ERR reply would exceed %d bytes; nothing was done" % REPLY_BYTES_MAX)

    def exhaust(self) -> None:
        """End the run."""
        raise LimitExceeded(
            b"ERR script ended because it took more than %d steps; nothing was done" % self.steps_max
        )

    def enter(self, levels: int = 1) -> None:
        """Count a call, or something as deep."""
        self.depth += levels
        if self.depth > DEPTH_MAX:
            self.overflow()

    def overflow(self) -> None:
        """Refuse a call that is too deep."""
        raise runtime_error(b"stack overflow (more than %d calls inside one another)" % DEPTH_MAX)

    @property
    def notes(self) -> Notes:
        """What the library remembers; most runs need nothing of it."""
        if self._notes is None:
            self._notes = Notes()
        return self._notes

    @property
    def json(self) -> Settings:
        """What the script has set for `cjson`."""
        notes = self.notes
        if notes.json is None:
            from balsadb.lua.stdlib.json import Settings

            notes.json = Settings()
        return notes.json
