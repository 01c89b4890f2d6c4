"""Keys of any type: how long they live, and what they are."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import Generic

from balsadb.client import operations
from balsadb.client.commands.conversions import done, duration, flag, options
from balsadb.client.encoding import Word
from balsadb.client.front import Text
from balsadb.client.methods import Method, Scan
from balsadb.client.operations import Operation, as_it_is, ask
from balsadb.client.scan_at import ScanAt


class Keys(Generic[Text]):
    """See the module's text."""

    @Scan
    def scan(
        self, match: Word | None = None, count: int = 100, at: int | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Text]]]]:
        """Go through all keys, or those that fit a pattern such as `user:*`, about `count` at a time.

        Keys that exist all the while are given; others may or may not be, and some may be given twice.

        With `at`, a `revision`, only keys are given that have not changed since; `watch(since=at)` has all
        others. When it would not have them, a `CommandError` with the code COMPACTED is raised.
        """
        if at is not None:
            return ScanAt(match, count, at)
        return lambda cursor: operations.scan(cursor, match, count)

    @Method
    def expire(
        self,
        name: Word,
        time: int | timedelta,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Operation[bool]:
        """Let a key be gone after `time` seconds; return whether it will."""
        return ask(flag, b"EXPIRE", name, duration(time), *options(NX=nx, XX=xx, GT=gt, LT=lt))

    @Method
    def pexpire(
        self,
        name: Word,
        time: int | timedelta,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Operation[bool]:
        """Let a key be gone after `time` milliseconds; return whether it will."""
        return ask(flag, b"PEXPIRE", name, duration(time, 1000), *options(NX=nx, XX=xx, GT=gt, LT=lt))

    @Method
    def persist(self, name: Word) -> Operation[bool]:
        """Let a key stay for ever; return whether it would have expired."""
        return ask(flag, b"PERSIST", name)

    @Method
    def ttl(self, name: Word) -> Operation[int]:
        """Return how many seconds a key has left; -1: it does not expire, -2: there is none."""
        return ask(as_it_is, b"TTL", name)

    @Method
    def pttl(self, name: Word) -> Operation[int]:
        """Return how many milliseconds a key has left, as `ttl` does."""
        return ask(as_it_is, b"PTTL", name)

    @Method
    def type(self, name: Word) -> Operation[Text]:
        """Return what a key holds: string, hash, list, set, zset, stream, or none."""
        return ask(as_it_is, b"TYPE", name)

    @Method
    def rename(self, src: Word, dst: Word) -> Operation[bool]:
        """Give a key another name."""
        return ask(done, b"RENAME", src, dst)
