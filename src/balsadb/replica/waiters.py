"""Commands that wait until one of their keys has something for them: BLPOP and the like.

Only this node knows of its waiting commands. A command gets into the log only when it may find something:
when it arrives, and when an entry has changed one of its keys. So a client that waits costs no entries, a new
leader has nothing to take over, and no element goes to a client that is not there any more.

Commands that wait for the same key are served in the order in which they came. One that is in the log again
keeps its place.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from heapq import heapify, heappop, heappush
from typing import Final

from balsadb.kv.apply.blocking import BlockedOn
from balsadb.kv.protocol.reply import Blocked
from balsadb.kv.state.change_feed import Change
from balsadb.kv.store.key_encoding import followed
from balsadb.replica.request import Request

FOR_EVER: Final = 2**62
"""The end of a wait without a limit."""
SPARE_TIMES: Final = 64
"""`_until` may hold this many entries more than twice the number of waiting commands before useless ones are
removed."""


class Waiter:
    """One command that waits."""

    __slots__ = ("awaited", "gone", "names", "number", "reply", "request", "under_way", "until_ms")

    def __init__(
        self, number: int, request: Request, awaited: BlockedOn, reply: Blocked, until_ms: int
    ) -> None:
        self.number = number
        """In the order of coming."""
        self.request = request
        self.awaited = awaited
        self.names: list[bytes] = []
        """Of the records that it waits for."""
        self.until_ms = until_ms
        self.reply = reply
        """What it got when it ran last."""
        self.under_way = False
        """True while the command runs again."""
        self.gone = False
        """True once it was answered, or its client is away."""


class Waiters:
    """All commands that wait at this node."""

    def __init__(self) -> None:
        self.by_name: dict[bytes, dict[int, Waiter]] = {}
        """By the name of a record, then by number, ascending. `SideEffects.awaited` looks into it."""
        self._by_request: dict[Request, Waiter] = {}
        self._until: list[tuple[int, int, Waiter]] = []
        """A heap of when their times are over."""
        self._number = 0
        self._prefixes: dict[int, dict[bytes, int]] = {}
        """How many clients follow the changes of keys with a prefix, by its length and then by the prefix."""
        self._needing = 0
        """How many wait for something that must stay there."""

    def __len__(self) -> int:
        """Return how many there are."""
        return len(self._by_request)

    @property
    def keys(self) -> tuple[int, int]:
        """For how many keys commands wait, and for how many of them one does that needs it to stay."""
        if not self._needing:
            return len(self.by_name), 0
        needed = [any(one.awaited.needed for one in waiters.values()) for waiters in self.by_name.values()]
        return len(self.by_name), sum(needed)

    @property
    def times(self) -> int:
        """How many times are kept: those of commands that wait, and some of others that are gone."""
        return len(self._until)

    def find(self, request: Request) -> Waiter | None:
        """Return what is known of a command that has waited before, or None."""
        return self._by_request.get(request)

    def park(
        self, request: Request, awaited: BlockedOn, names: list[bytes], reply: Blocked, now_ms: int
    ) -> Waiter:
        """Let a command wait that has found nothing for the first time."""
        self._number += 1
        until_ms = now_ms + reply.timeout_ms if reply.timeout_ms else FOR_EVER
        waiter = self._by_request[request] = Waiter(self._number, request, awaited, reply, until_ms)
        self._needing += awaited.needed
        if awaited.prefix is not None:
            counts = self._prefixes.setdefault(len(awaited.prefix), {})
            counts[awaited.prefix] = counts.get(awaited.prefix, 0) + 1
        self._enter(waiter, names)
        if reply.timeout_ms:
            self._keep_time(waiter)
        return waiter

    def park_again(self, waiter: Waiter, reply: Blocked) -> None:
        """Let a command wait on that has found nothing once more."""
        waiter.reply, waiter.under_way = reply, False

    def _enter(self, waiter: Waiter, names: list[bytes]) -> None:
        waiter.names = names
        for name in names:
            self.by_name.setdefault(name, {})[waiter.number] = waiter

    def following(self, changes: Sequence[Change]) -> list[bytes]:
        """Return the names under which clients may wait that follow the keys of these changes."""
        return [
            followed(change.generation, change.key[:length])
            for length, counts in self._prefixes.items()
            for change in changes
            if change.key is not None and change.key[:length] in counts
        ]

    def rename(self, names_of: Callable[[BlockedOn], list[bytes]]) -> None:
        """Have the records of the keys under their new names."""
        self.by_name.clear()
        for waiter in self._by_request.values():  # in the order of coming
            self._enter(waiter, names_of(waiter.awaited))

    def _keep_time(self, waiter: Waiter) -> None:
        """Remember when a command's time is over, and forget those that were answered before theirs."""
        if len(self._until) > 2 * len(self) + SPARE_TIMES:
            self._until = [time for time in self._until if not time[2].gone]
            heapify(self._until)
        heappush(self._until, (waiter.until_ms, waiter.number, waiter))

    def wake(self, name: bytes, kind: int, count: int) -> list[Request]:
        """Return the commands that are to run again, the oldest first, since a record was changed.

        They are up to `count` of those that wait for its kind, and all that need what may be gone.
        """
        found: list[Request] = []
        for waiter in self.by_name.get(name, {}).values():
            if not count and not self._needing:
                break
            if waiter.under_way or not (waiter.awaited.needed or (count and waiter.awaited.kind == kind)):
                continue
            count -= waiter.awaited.kind == kind and count > 0
            waiter.under_way = True
            found.append(waiter.request)
        return found

    def overdue(self, now_ms: int) -> list[tuple[Request, Blocked]]:
        """Take out the commands whose time is over, with their last replies; one that runs again is not."""
        found: list[tuple[Request, Blocked]] = []
        later: list[Waiter] = []
        while self._until and self._until[0][0] <= now_ms:
            waiter = heappop(self._until)[2]
            if waiter.gone:
                continue
            if waiter.under_way:
                later.append(waiter)
            else:
                found.append((waiter.request, waiter.reply))
                self.forget(waiter.request)
        for waiter in later:
            heappush(self._until, (waiter.until_ms, waiter.number, waiter))
        return found

    def forget(self, request: Request) -> Blocked | None:
        """Take out a command; return its last reply if it was waiting, and not under way again."""
        waiter = self._by_request.pop(request, None)
        if waiter is None:
            return None
        waiter.gone = True
        self._needing -= waiter.awaited.needed
        if (prefix := waiter.awaited.prefix) is not None:
            counts = self._prefixes[len(prefix)]
            counts[prefix] -= 1
            if not counts[prefix]:
                del counts[prefix]
            if not counts:
                del self._prefixes[len(prefix)]
        for name in waiter.names:
            others = self.by_name[name]
            del others[waiter.number]
            if not others:
                del self.by_name[name]
        return None if waiter.under_way else waiter.reply

    def everything(self) -> list[Request]:
        """Return all commands that wait and are not under way."""
        return [waiter.request for waiter in self._by_request.values() if not waiter.under_way]
