"""The registry of blocked commands, such as BLPOP, by key and by timeout.

Only this node knows its blocked commands. A command enters the log only when it may find data: on arrival,
and after an entry has changed one of its keys; XREADGROUP CLAIM also when a pending entry has become idle. So
a blocked client costs no entries, a new leader has nothing to take over, and no element is handed to a client
that has disconnected.

Commands blocked on the same key are served in arrival order. A command keeps its place in that order during a
retry. Only as many are in a retry as it takes to use up what the key has, so whenever one of them leaves, its
keys are *passed* on: the node looks at them again for those that remain.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from heapq import heapify, heappop, heappush
from typing import Final

from balsadb.kv.apply.blocking import AwaitedKeys, BlockedOn
from balsadb.kv.state.change_feed import Change
from balsadb.kv.store.key_encoding import followed
from balsadb.kv.store.pages import STREAM
from balsadb.protocol.reply import Blocked
from balsadb.replica.requests.request import Request

FOREVER: Final = 2**62
"""The deadline of a wait without a timeout."""
SPARE_TIMES: Final = 64
"""The timeout heap is purged of finished commands once its size exceeds twice the number of blocked commands
plus this."""


class Waiter:
    """One blocked command."""

    __slots__ = (
        "awaited",
        "gone",
        "names",
        "number",
        "renewal",
        "renewed_ms",
        "reply",
        "request",
        "retrying",
        "until_ms",
    )

    def __init__(
        self, number: int, request: Request, awaited: BlockedOn, reply: Blocked, until_ms: int
    ) -> None:
        self.number = number
        """A serial number that orders the blocked commands by arrival."""
        self.request = request
        self.awaited = awaited
        self.names: list[bytes] = []
        """The storage keys that the command is blocked on."""
        self.until_ms = until_ms
        self.reply = reply
        """The result of the command's latest attempt."""
        self.retrying = False
        """True while the command is being retried."""
        self.gone = False
        """True once the command was answered or its client disconnected."""
        self.renewed_ms = 0
        self.renewal: Request | None = None
        """For a command in a session: when this node last renewed the session, and by which request."""


def _arrival(waiter: Waiter) -> int:
    return waiter.number


def _wake_first(line: Iterable[Waiter], kind: int, count: int) -> list[Waiter]:
    """Mark and return the waiters that are needed for `count` elements, besides those already in a retry."""
    found: list[Waiter] = []
    for waiter in line:
        if count <= 0:
            break
        if waiter.awaited.kind != kind:
            continue
        if waiter.retrying:
            count -= waiter.awaited.takes
        else:
            count -= waiter.awaited.takes or 1
            waiter.retrying = True
            found.append(waiter)
    return found


class Consumers:
    """The XREADGROUP commands that are blocked on one consumer group of one stream."""

    __slots__ = ("_claimers", "line", "watcher")

    def __init__(self) -> None:
        self.line: dict[int, Waiter] = {}
        """All of them, by arrival order."""
        self._claimers: dict[int, dict[int, Waiter]] = {}
        """Those with CLAIM, by its idle time and then by arrival order."""
        self.watcher: Waiter | None = None
        """The command whose CLAIM is the first to apply to any pending entry. It is retried after each change
        of the stream, to learn when that will be; the others with CLAIM need not."""

    def add(self, waiter: Waiter) -> None:
        """Put a command at the end of the line."""
        self.line[waiter.number] = waiter
        if (idle_ms := waiter.awaited.idle_ms) >= 0:
            self._claimers.setdefault(idle_ms, {})[waiter.number] = waiter
            if self.watcher is None or idle_ms < self.watcher.awaited.idle_ms:
                self.watcher = waiter

    def remove(self, waiter: Waiter) -> None:
        """Take a command out of the line."""
        del self.line[waiter.number]
        claimers = self._claimers
        if (idle_ms := waiter.awaited.idle_ms) >= 0:
            del claimers[idle_ms][waiter.number]
            if not claimers[idle_ms]:
                del claimers[idle_ms]
        if waiter is self.watcher:
            self.watcher = next(iter(claimers[min(claimers)].values())) if claimers else None

    def wake(self, offer: tuple[int, int] | None) -> list[Waiter]:
        """Mark and return the commands to retry, given the result of `AwaitedKeys.offer_to_group`."""
        if offer is None:
            found = [waiter for waiter in self.line.values() if not waiter.retrying]
            for waiter in found:
                waiter.retrying = True
            return found
        unread, pending = offer
        found = _wake_first(self.line.values(), STREAM, unread)
        if pending and self.watcher is not None and not self.watcher.retrying:
            self.watcher.retrying = True
            found.append(self.watcher)
        return found


class Waiters:
    """All commands blocked on this node."""

    def __init__(self) -> None:
        self.by_name: dict[bytes, dict[int, Waiter]] = {}
        """Every storage key that has waiters, with those that are in no consumer group, by arrival order.
        Shared with `Observations.awaited`."""
        self._groups: dict[bytes, dict[bytes, Consumers]] = {}
        """The other waiters, by storage key and then by group."""
        self.passed: dict[bytes, None] = {}
        """Storage keys that may have something for a waiter that is not in a retry."""
        self._by_request: dict[Request, Waiter] = {}
        self._until: list[tuple[int, int, Waiter]] = []
        """A min-heap of timeouts."""
        self._timed: dict[Waiter, int] = {}
        """When to retry the waiters that may find data by the mere passing of time (`Blocked.retry_ms`)."""
        self._number = 0
        self._prefixes: dict[int, dict[bytes, int]] = {}
        """Number of blocked CHANGES commands, by prefix length and then by prefix."""

    def __len__(self) -> int:
        """Return the number of blocked commands."""
        return len(self._by_request)

    @property
    def keys(self) -> tuple[int, int]:
        """Two counts: the keys that commands are blocked on, and those whose deletion would unblock one."""
        return len(self.by_name), len(self._groups)

    @property
    def times(self) -> int:
        """The size of the timeout heap, including stale items of finished commands."""
        return len(self._until)

    def find(self, request: Request) -> Waiter | None:
        """Return the waiter of a request that has blocked before, or None."""
        return self._by_request.get(request)

    def park(
        self, request: Request, awaited: BlockedOn, names: list[bytes], reply: Blocked, now_ms: int
    ) -> Waiter:
        """Block a command whose first attempt found nothing."""
        self._number += 1
        until_ms = now_ms + reply.timeout_ms if reply.timeout_ms else FOREVER
        waiter = self._by_request[request] = Waiter(self._number, request, awaited, reply, until_ms)
        waiter.renewed_ms = now_ms
        if awaited.prefix is not None:
            counts = self._prefixes.setdefault(len(awaited.prefix), {})
            counts[awaited.prefix] = counts.get(awaited.prefix, 0) + 1
        self._enter(waiter, names)
        if reply.timeout_ms:
            self._keep_time(waiter)
        self.park_again(waiter, reply, now_ms)
        return waiter

    def park_again(self, waiter: Waiter, reply: Blocked, now_ms: int) -> None:
        """Keep a command blocked after an attempt found nothing."""
        waiter.reply, waiter.retrying = reply, False
        if reply.retry_ms:
            self._timed[waiter] = now_ms + reply.retry_ms
        elif self._timed:
            self._timed.pop(waiter, None)

    def _enter(self, waiter: Waiter, names: list[bytes]) -> None:
        waiter.names = names
        for name in names:
            line = self.by_name.setdefault(name, {})
            if waiter.awaited.needed:
                groups = self._groups.setdefault(name, {})
                groups.setdefault(waiter.awaited.group, Consumers()).add(waiter)
            else:
                line[waiter.number] = waiter

    def _leave(self, waiter: Waiter, name: bytes) -> None:
        """Take a waiter out of a key's line. Pass the key on if those that remain have relied on it."""
        passes = waiter.retrying
        if waiter.awaited.needed:
            groups = self._groups[name]
            consumers = groups[waiter.awaited.group]
            passes = passes or waiter is consumers.watcher
            consumers.remove(waiter)
            if not consumers.line:
                del groups[waiter.awaited.group]
            if not groups:
                del self._groups[name]
        else:
            del self.by_name[name][waiter.number]
        if not self.by_name[name] and name not in self._groups:
            del self.by_name[name]
        elif passes:
            self.passed[name] = None

    def following(self, changes: Sequence[Change]) -> list[bytes]:
        """Find the blocked CHANGES commands whose prefix matches a change; return their `by_name` keys."""
        return [
            followed(change.generation, change.key[:length])
            for length, counts in self._prefixes.items()
            for change in changes
            if change.key is not None and change.key[:length] in counts
        ]

    def rename(self, names_of: Callable[[BlockedOn], list[bytes]]) -> None:
        """Rebuild `by_name` after the mapping from keys to storage keys has changed, as by FLUSHDB."""
        self.by_name.clear()
        self._groups.clear()
        for waiter in self._by_request.values():  # the dict holds the waiters in arrival order
            self._enter(waiter, names_of(waiter.awaited))

    def _keep_time(self, waiter: Waiter) -> None:
        """Add a waiter's timeout to the heap, purging stale items if there are too many."""
        if len(self._until) > 2 * len(self) + SPARE_TIMES:
            self._until = [time for time in self._until if not time[2].gone]
            heapify(self._until)
        heappush(self._until, (waiter.until_ms, waiter.number, waiter))

    def wake(self, name: bytes, keys: AwaitedKeys) -> list[Request]:
        """Return the commands to retry for what the record at storage key `name` has."""
        found: list[Waiter] = []
        if line := self.by_name.get(name):
            kind, count = keys.offer(name)
            found = _wake_first(line.values(), kind, count)
        if name in self._groups:
            for group, consumers in self._groups[name].items():
                found += consumers.wake(keys.offer_to_group(name, group))
        return [waiter.request for waiter in found]

    def _watches(self, waiter: Waiter) -> bool:
        return any(self._groups[name][waiter.awaited.group].watcher is waiter for name in waiter.names)

    def wake_timed(self, now_ms: int) -> list[Request]:
        """Return the watchers to retry because their `Blocked.retry_ms` has passed, oldest first."""
        due = [one for one, at_ms in self._timed.items() if at_ms <= now_ms and not one.retrying]
        for waiter in due:
            del self._timed[waiter]
        due = [one for one in due if self._watches(one)]
        due.sort(key=_arrival)
        for waiter in due:
            waiter.retrying = True
        return [waiter.request for waiter in due]

    @property
    def due_ms(self) -> int:
        """A lower bound of the time at which `overdue` or `wake_timed` returns a command."""
        due_ms = self._until[0][0] if self._until else FOREVER
        return min(due_ms, min(self._timed.values())) if self._timed else due_ms

    def overdue(self, now_ms: int) -> list[tuple[Request, Blocked]]:
        """Remove and return the timed-out commands with their `Blocked` results, except those in a retry."""
        found: list[tuple[Request, Blocked]] = []
        later: list[Waiter] = []
        while self._until and self._until[0][0] <= now_ms:
            waiter = heappop(self._until)[2]
            if waiter.gone:
                continue
            if waiter.retrying:
                later.append(waiter)
            else:
                found.append((waiter.request, waiter.reply))
                self.forget(waiter.request)
        for waiter in later:
            heappush(self._until, (waiter.until_ms, waiter.number, waiter))
        return found

    def forget(self, request: Request) -> Blocked | None:
        """Remove a blocked command and return its `Blocked` result; None if it is unknown or in a retry."""
        waiter = self._by_request.pop(request, None)
        if waiter is None:
            return None
        waiter.gone = True
        self._timed.pop(waiter, None)
        if (prefix := waiter.awaited.prefix) is not None:
            counts = self._prefixes[len(prefix)]
            counts[prefix] -= 1
            if not counts[prefix]:
                del counts[prefix]
            if not counts:
                del self._prefixes[len(prefix)]
        for name in waiter.names:
            self._leave(waiter, name)
        return None if waiter.retrying else waiter.reply

    def in_sessions(self) -> list[Waiter]:
        """Return the blocked commands that are wrapped in ONCE and not being retried."""
        return [one for one in self._by_request.values() if one.awaited.once and not one.retrying]

    def everything(self) -> list[Request]:
        """Return all blocked commands that are not being retried."""
        return [waiter.request for waiter in self._by_request.values() if not waiter.retrying]
