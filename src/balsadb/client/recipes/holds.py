"""Which thread or task holds which lease of a lock, semaphore or election that several of them share."""

from __future__ import annotations

import itertools
import os
from collections.abc import Callable
from typing import Final, NamedTuple, Self
from weakref import WeakKeyDictionary, WeakSet

from balsadb.client.protocol.history import Pin
from balsadb.client.recipes.clock import now

_NUMBERS: Final = itertools.count()


class Hold:
    """One acquisition of a lock, semaphore or election: its fencing token, and when its lease ends."""

    __slots__ = (
        "caller",
        "ends_at",
        "id",
        "is_lost",
        "is_returned",
        "number",
        "pin",
        "process",
        "stop",
        "token",
    )

    def __init__(self, id: str, ends_at: float, caller: object) -> None:
        self.id = id
        self.token = 0
        self.pin = Pin(is_fixed=False)
        self.ends_at = ends_at
        """When the lease expires by the local clock, never later than on the servers."""
        self.is_lost = False
        """Set for good when the lease is given up, so that no late reply revives one that nothing renews."""
        self.is_returned = False
        """True once its release has begun, after which a refused renewal is no loss."""
        self.caller = caller
        """The task or thread that acquired the slot."""
        self.number = next(_NUMBERS)
        """Higher for later acquisitions."""
        self.process = os.getpid()
        self.stop: Callable[[], object] = lambda: None
        """Stops the background renewal."""

    @property
    def is_sure(self) -> bool:
        """Tell whether the lease is certainly still valid."""
        return not (self.is_lost or self.pin.is_broken) and now() < self.ends_at


class Block(NamedTuple):
    """A `with` block that has not ended. It covers what its caller has acquired since it began."""

    caller: object
    process: int
    first: int

    def covers(self, hold: Hold) -> bool:
        return hold.caller is self.caller and hold.number >= self.first


class Holds:
    """The unreleased holds and open blocks of one recipe object. A forked child sees none of its parent's."""

    def __init__(self) -> None:
        self._holds: list[Hold] = []
        self._blocks: list[Block] = []
        self._acquirers: WeakSet[object] = WeakSet()
        self._helping: WeakKeyDictionary[object, Block] = WeakKeyDictionary()
        """For a caller that has released the hold of another's block, that block."""

    def __reduce__(self) -> tuple[type[Self], tuple[()]]:
        """Pickle nothing: a lease stays with the process that acquired it."""
        return type(self), ()

    def add(self, hold: Hold, begins_block: bool) -> None:
        """Record an acquisition. A helper that has released a block's hold acquires for that block again."""
        helped = None if hold.caller is None else self._helping.pop(hold.caller, None)
        if helped is not None and helped in self._blocks and not begins_block:
            hold.caller = helped.caller
        self._holds.append(hold)
        if hold.caller is not None:
            self._acquirers.add(hold.caller)
        if begins_block:
            self._blocks.append(Block(hold.caller, hold.process, hold.number))

    def remove(self, hold: Hold) -> bool:
        """Forget an acquisition. Return False if another thread has just done so."""
        try:
            self._holds.remove(hold)
        except ValueError:
            return False
        return True

    def note_release(self, hold: Hold, caller: object) -> None:
        """Record who has released a hold."""
        block = next((block for block in reversed(self._here()[1]) if block.covers(hold)), None)
        if block is not None and caller is not None and caller is not block.caller:
            self._helping[caller] = block

    def find(self, caller: object, to_release: bool = False) -> Hold | None:
        """Return the caller's latest hold, or else the latest that it may handle for another caller.

        A caller that has released its own hold must not take the next holder's for it. So inside a block it
        gets no other hold, and outside it can't release one that a block covers.
        """
        holds, blocks = self._here()
        found = [hold for hold in holds if hold.caller is caller]
        if not found and not any(block.caller is caller for block in blocks):
            barred = blocks if to_release and caller in self._acquirers else []
            found = [hold for hold in holds if not any(block.covers(hold) for block in barred)]
        return found[-1] if found else None

    def end_block(self, caller: object) -> Hold | None:
        """End the caller's innermost block, and return the hold to release, if any is left.

        Exit stacks and fixtures may end a block that another caller began, or that `acquire` began. Which
        one they mean is unknown, so one without a valid lease goes first: no block at work loses its lease.
        """
        holds, blocks = self._here()
        own = [block for block in blocks if block.caller is caller]
        if not own and (not blocks or any(hold.caller is caller for hold in holds)):
            return self.find(caller, to_release=True)
        idle = [one for one in blocks if not any(one.covers(hold) and hold.is_sure for hold in holds)]
        block = (own or idle[:1] or blocks)[-1]
        self._blocks.remove(block)
        return next((hold for hold in reversed(holds) if block.covers(hold)), None)

    def _here(self) -> tuple[list[Hold], list[Block]]:
        process = os.getpid()
        holds = [hold for hold in self._holds.copy() if hold.process == process]
        return holds, [block for block in self._blocks.copy() if block.process == process]
