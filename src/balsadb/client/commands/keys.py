"""Commands for keys of any type: scanning, expiry, type and renaming."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import Generic

from balsadb.client.commands.conversions import done, duration, flag, options
from balsadb.client.commands.methods import Method, Scan
from balsadb.client.commands.scan_at import ScanAt
from balsadb.client.front import Text
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask
from balsadb.client.protocol.revisions import Revisions


class Keys(Generic[Text]):
    """Methods for keys of any type."""

    _revisions: Revisions

    @Scan
    def scan(
        self, match: Word | None = None, count: int = 100, at: int | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Text]]]]:
        """Iterate over all keys, or those matching a pattern such as `user:*`, in pages of about `count`.

        Keys that exist throughout the scan are always yielded; others may or may not be, and a key may appear
        twice.

        `at` takes a revision from `revision()`. Then only keys unchanged since that revision are yielded, and
        `watch(since=at)` reports all others. If those changes are no longer retained, a `CommandError` with
        the code COMPACTED is raised.
        """
        if at is not None:
            return ScanAt(match, count, at, self._revisions.pin_for(at))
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
        """Set a time to live of `time` seconds on key `name`. Return whether the expiry was set."""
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
        """Set a time to live of `time` milliseconds on key `name`. Return whether the expiry was set."""
        return ask(flag, b"PEXPIRE", name, duration(time, 1000), *options(NX=nx, XX=xx, GT=gt, LT=lt))

    @Method
    def persist(self, name: Word) -> Operation[bool]:
        """Remove the expiry of key `name`. Return whether it had one."""
        return ask(flag, b"PERSIST", name)

    @Method
    def ttl(self, name: Word) -> Operation[int]:
        """Return the time to live in seconds: -1 if the key has no expiry, -2 if it does not exist."""
        return ask(as_it_is, b"TTL", name)

    @Method
    def pttl(self, name: Word) -> Operation[int]:
        """Like `ttl`, in milliseconds."""
        return ask(as_it_is, b"PTTL", name)

    @Method
    def type(self, name: Word) -> Operation[Text]:
        """Return the type of key `name`: string, hash, list, set, zset, stream, ReJSON-RL, or none."""
        return ask(as_it_is, b"TYPE", name)

    @Method
    def rename(self, src: Word, dst: Word) -> Operation[bool]:
        """Rename key `src` to `dst`."""
        return ask(done, b"RENAME", src, dst)
