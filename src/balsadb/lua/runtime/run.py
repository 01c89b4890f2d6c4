"""The state of one run of a script: KEYS and ARGV, its budgets, and the random generator."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from balsadb.lua.runtime.failure import LimitExceeded, runtime_error
from balsadb.lua.runtime.host import Host
from balsadb.lua.runtime.limits import (
    BYTES_A_STEP,
    DEPTH_MAX,
    ELEMENT_BYTES,
    ITEM_STEPS,
    REPLY_BYTES_MAX,
    STEPS_MAX,
    STRING_BYTES_MAX,
    TABLE_BYTES,
    UNLIMITED_MEMORY,
)
from balsadb.lua.runtime.values import Function, Table, Value

if TYPE_CHECKING:
    from balsadb.lua.stdlib.base import Traversal
    from balsadb.lua.stdlib.coroutines import Coroutine
    from balsadb.lua.stdlib.json_settings import Settings
    from balsadb.lua.stdlib.registration import Registered

FRAMES_MAX: Final = 12 * DEPTH_MAX + 1_000
"""Python stack frames that a run may need: at most twelve per Lua call, plus a pattern match or a command."""
PORTION_STEPS: Final = 4_096
"""A run calls `Host.worked` about once per this many steps, so that the host can suspend a long script."""
_PORTION_BYTES: Final = 256 * 1024
"""A run calls `Host.allocating` whenever it has allocated this much."""


class LibraryState:
    """State that the standard library keeps during one run of a script."""

    def __init__(self) -> None:
        self.names: dict[Value, int] = {}
        """The serial numbers that `tostring` prints instead of addresses."""
        self.forgotten = 0
        """How many serial numbers belong to garbage, and are no longer in `names`."""
        self.patterns: set[bytes] = set()
        """The patterns whose compilation has been charged in this run."""
        self.traversals: dict[Table, Traversal] = {}
        """The iteration state of each table that `next` is traversing."""
        self.json: Settings | None = None


class Run:
    """The state of one run, passed as the first argument to every Lua and library function."""

    load: Callable[[Run, bytes, bytes], Function]
    """Compiles source for `load` and `loadstring`."""
    suspend: Function
    """`coroutine.yield`, for scripts that may have coroutines."""
    keys: Table | list[bytes | None]
    """The script's KEYS."""
    arguments: Table | list[bytes | None]
    """The script's ARGV. Unset for FCALL, which passes keys and arguments as parameters."""
    environment: Table
    """The globals table. It is set only for scripts that access their environment dynamically."""
    functions: dict[bytes, Registered]
    """The functions of the library. Set only for FCALL."""
    result: Value
    """The table that the script has returned. Set only while that is converted to a reply."""
    converting: int = -1
    """While a reply is converted from or to a Lua value, `allocated` at the start; otherwise -1."""

    def __init__(
        self,
        host: Host,
        steps: int = STEPS_MAX,
        memory: int = UNLIMITED_MEMORY,
        check_held: Callable[[Run, int], bool] | None = None,
    ) -> None:
        """`check_held` decides whether a script goes on beyond `allowed`. Without it, none does."""
        self.memory_max = memory
        self.allocated = 0
        """The bytes allocated so far, garbage included."""
        self.allowed = memory
        """The highest value of `allocated` that needs no check."""
        self._announced = 0
        """The value of `allocated` at the last call of `Host.allocating`."""
        self._unnoticed = min(memory, _PORTION_BYTES)
        """The highest value of `allocated` that needs neither a check nor such a call."""
        self._check_held = check_held
        self.steps_max = steps
        self.steps = min(steps, PORTION_STEPS)
        """The steps left until `refill` must be called; negative if that is overdue."""
        self._reserve = steps - self.steps
        """The rest of the step budget."""
        self._ticks = 0
        self.host = host
        self.depth = 0
        """The current call depth."""
        self.is_legacy = host.is_legacy()
        self.looked = 0
        """Number of elements that the script's commands have read. Stays 0 below feature level 4, where each
        element is charged steps instead."""
        self.answered = 0
        """Total size of the strings in the reply, in bytes."""
        self.resp3 = False
        """Whether the script has called `redis.setresp(3)`."""
        self.random: int | None = None
        """The state of `math.random`; None until it is first used or seeded."""
        self.coroutine: Coroutine | None = None
        """The running coroutine, or None in the main function."""
        self.registered: dict[bytes, Registered] | None = None
        """The functions registered so far while a library loads; None at other times."""
        self._notes: LibraryState | None = None

    def spend(self, steps: int) -> None:
        """Charge steps to the budget. Raises LimitExceeded when it is used up."""
        self.steps -= steps
        if self.steps < 0:
            self.refill()

    def allocate(self, size: int) -> None:
        """Count `size` bytes towards the limit on memory. Raises LimitExceeded beyond it."""
        self.allocated += size
        if self.allocated > self._unnoticed:
            self._announce(size)

    def _announce(self, size: int) -> None:
        if self.allocated > self.allowed:
            self._check_memory(size)
        self.host.allocating(self.allocated - self._announced)
        self._announced = self.allocated
        self._unnoticed = min(self.allowed, self.allocated + _PORTION_BYTES)

    def _check_memory(self, size: int) -> None:
        check_held = self._check_held
        if check_held is None or self.host.counts_garbage() or not check_held(self, size):
            text = b"ERR script ended because it allocated more than %d bytes; nothing was done"
            raise LimitExceeded(text % self.memory_max + b" (the limit is script-max-memory)")

    def allocate_table(self, elements: int) -> None:
        """Count a new table towards the limit on memory."""
        self.allocate(TABLE_BYTES + ELEMENT_BYTES * elements)

    def spend_scan(self, size: int) -> None:
        """Charge steps for reading `size` bytes."""
        self.spend(size // BYTES_A_STEP)

    def spend_bytes(self, size: int) -> None:
        """Charge steps and memory for allocating `size` bytes."""
        self.steps -= size // BYTES_A_STEP
        if self.steps < 0:
            self.refill()
        self.allocate(size)

    def spend_string(self, size: int) -> None:
        """Charge for a new string of `size` bytes. Raises LimitExceeded if it is too long."""
        self.check_string(size)
        self.spend_bytes(size)

    def check_string(self, size: int) -> None:
        """Raise LimitExceeded if a string of `size` bytes is too long.

        Below feature level 4 there is no check: the step budget is too small to build such a string.
        """
        if size > STRING_BYTES_MAX and not self.is_legacy:
            text = b"ERR script ended because it made a string of more than %d bytes; nothing was done"
            raise LimitExceeded(text % STRING_BYTES_MAX)

    def surcharge(self, steps: int) -> None:
        """Charge steps from feature level 4 on; below it, step counts must match release 0.3.0."""
        if not self.is_legacy:
            self.spend(steps)

    def pause(self) -> None:
        """Let the host suspend the script, during long work whose steps were charged in advance."""
        self.host.worked(PORTION_STEPS)

    def tick(self) -> None:
        """Count one iteration of a loop that was charged in advance.

        Every `PORTION_STEPS` iterations, the host may suspend the script.
        """
        self._ticks += 1
        if self._ticks >= PORTION_STEPS:
            self._ticks = 0
            self.pause()

    def paced(self, items: Iterable[Value], count: int) -> Iterable[Value]:
        """Wrap `items` (at most `count`) so that the host can suspend the script while they are iterated.

        Unlike `tick`, this also works for loops that run in C.
        """
        return items if count <= PORTION_STEPS else chain.from_iterable(self._portions(iter(items), count))

    def _portions(self, items: Iterator[Value], count: int) -> Iterator[Iterable[Value]]:
        for _ in range(0, count, PORTION_STEPS):
            yield islice(items, PORTION_STEPS)
            self.pause()

    def look(self, items: int) -> None:
        """Count elements that a command has read. Raises LimitExceeded if the script has read too many."""
        self.looked += items
        if self.looked * ITEM_STEPS > self.steps_max:
            text = b"ERR script ended because its commands looked at more than %d elements; nothing was done"
            raise LimitExceeded(text % (self.steps_max // ITEM_STEPS))

    def answer(self, size: int) -> None:
        """Count `size` bytes of strings towards the size limit of the script's reply."""
        self.answered += size
        if self.answered > REPLY_BYTES_MAX and self.answered > (most := self.host.reply_bytes_max()):
            raise LimitExceeded(b"ERR reply would exceed %d bytes; nothing was done" % most)

    def refill(self) -> None:
        """Top up the counter `steps` from the script's step budget. Raises LimitExceeded if none is left."""
        portion = min(self._reserve, PORTION_STEPS - self.steps)
        self._reserve -= portion
        self.steps += portion
        if self.steps < 0:
            raise LimitExceeded(
                b"ERR script ended because it took more than %d steps; nothing was done" % self.steps_max
            )
        self.host.worked(portion)

    @property
    def steps_used(self) -> int:
        """The steps charged so far."""
        return self.steps_max - self._reserve - self.steps

    def enter(self, levels: int = 1) -> None:
        """Increase the call depth, for a call or for other recursion such as nested JSON."""
        self.depth += levels
        if self.depth > DEPTH_MAX:
            self.overflow()

    def overflow(self) -> None:
        """Raise Lua's stack overflow error."""
        raise runtime_error(b"stack overflow (more than %d calls inside one another)" % DEPTH_MAX)

    @property
    def notes(self) -> LibraryState:
        """The standard library's state for this run, created lazily because most runs don't need it."""
        if self._notes is None:
            self._notes = LibraryState()
        return self._notes

    @property
    def json(self) -> Settings:
        """The run's `cjson` settings."""
        notes = self.notes
        if notes.json is None:
            from balsadb.lua.stdlib.json_settings import Settings

            notes.json = Settings()
        return notes.json
